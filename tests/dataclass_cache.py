"""Lets the programs of tests load the methods of dataclasses from a file, instead of compiling them at each start.

Half of the daemon's import time is `dataclasses`, and the tests start some thousand daemons and commands. The key is
the source text of a method, so an old file is never wrong: what it lacks is compiled as usual.

    python -m tests.dataclass_cache FILE    write the file, and let this virtual environment read it

Only processes with PYVRRP_DATACLASS_CACHE=FILE use it. tests/run sets that for some layers, and never for measurements.
"""

import dataclasses
import marshal
import sys

HOOK = """import os; (file := os.environ.get("PYVRRP_DATACLASS_CACHE")) and \
__import__("importlib").import_module("tests.dataclass_cache").use(file)
"""
"""The line of a .pth file, which Python runs at each start."""


def use(file):
    try:
        with open(file, "rb") as stored:
            methods = marshal.loads(stored.read()).get(sys.version, {})
    except OSError:  # a test has changed the user, or has hidden the directory
        return

    def run(text, *namespaces):
        exec(marshal.loads(methods[text]) if text in methods else text, *namespaces)

    dataclasses.exec = run  # hides the built-in function in that module only


def write(file):
    import importlib
    import pkgutil
    import sysconfig
    from pathlib import Path

    import pyvrrp

    methods = {}

    def run_and_keep(text, *namespaces):
        code = compile(text, "<string>", "exec")
        methods[text] = marshal.dumps(code)
        exec(code, *namespaces)

    dataclasses.exec = run_and_keep
    for module in pkgutil.walk_packages(pyvrrp.__path__, "pyvrrp."):
        if not module.name.startswith("pyvrrp.released") and not module.name.endswith(".__main__"):
            importlib.import_module(module.name)
    Path(file).write_bytes(marshal.dumps({sys.version: methods}))
    # Python reads these files in the order of their names, and pyvrrp.pth puts the checkout into its path.
    Path(sysconfig.get_path("purelib"), "pyvrrp_tests.pth").write_text(HOOK)


if __name__ == "__main__":
    write(sys.argv[1])
