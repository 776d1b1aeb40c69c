"""Lets the programs of tests load the methods of dataclasses from files, instead of compiling them at each start.

Half of the daemon's import time is `dataclasses`, and the tests start some thousand daemons and commands. The key is
the source text of a method, so an old file is never wrong: what it lacks is compiled as usual. Each module has its own
file, because to read all methods costs a short command as much time as they save.

    python -m tests.dataclass_cache FOLDER    write the files, and let this virtual environment read them

Only pyvrrp's programs with PYVRRP_DATACLASS_CACHE=FOLDER use them. tests/run sets that for some layers, and never for
measurements.
"""

import functools
import marshal
import sys

HOOK = """import os; (folder := os.environ.get("PYVRRP_DATACLASS_CACHE")) and \
__import__("importlib").import_module("tests.dataclass_cache").use(folder)
"""
"""The line of a .pth file, which Python runs at each start."""


def path_of(folder, module):
    return f"{folder}/{module}.{sys.hexversion:x}"


def use(folder):
    if not any("pyvrrp" in word.rpartition("/")[2] for word in sys.orig_argv):
        return  # the servers and clients of tests would only lose time
    import dataclasses

    @functools.lru_cache(maxsize=8)
    def methods_of(module):
        try:
            with open(path_of(folder, module), "rb", buffering=0) as stored:
                return marshal.loads(stored.read())
        except OSError:  # it is not one of our modules, or a test has changed the user or has hidden the folder
            return {}

    def run(text, module_globals, namespace):
        methods = methods_of(module_globals.get("__name__"))
        exec(methods.get(text, text), module_globals, namespace)

    dataclasses.exec = run  # hides the built-in function in that module only


def write(folder):
    import collections
    import dataclasses
    import importlib
    import os
    import pkgutil
    import sysconfig
    from pathlib import Path

    import pyvrrp

    modules = collections.defaultdict(dict)

    def run_and_keep(text, module_globals, namespace):
        code = compile(text, "<string>", "exec")
        modules[module_globals.get("__name__")][text] = code
        exec(code, module_globals, namespace)

    dataclasses.exec = run_and_keep
    for module in pkgutil.walk_packages(pyvrrp.__path__, "pyvrrp."):
        if not module.name.endswith(".__main__"):
            importlib.import_module(module.name)
    Path(folder).mkdir(exist_ok=True)
    for module, methods in modules.items():
        new = Path(folder, f"new.{os.getpid()}")
        new.write_bytes(marshal.dumps(methods))
        new.replace(path_of(folder, module))  # the daemons of another run may be reading it
    # Python reads these files in the order of their names, and pyvrrp.pth puts the checkout into its path.
    Path(sysconfig.get_path("purelib"), "pyvrrp_tests.pth").write_text(HOOK)


if __name__ == "__main__":
    write(sys.argv[1])
