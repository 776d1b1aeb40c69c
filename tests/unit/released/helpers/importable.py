"""Lists the modules of all releases after 0.2.0, and the public names that they define.

For a new release: `python -m tests.unit.released.helpers.importable | xz > tests/unit/released/importable.txt.xz`.
A line has a module and its names. `names.txt.xz` describes 0.2.0 and earlier builds, and in more detail.
"""

import ast
from collections import defaultdict
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.releases import VERSIONS, unpack
from tests.unit.released.helpers.names import bound_names

NEVER_TRUE = ("TYPE_CHECKING", "__name__ == '__main__'")
"""What is defined under these conditions cannot be imported."""


def public_names(path: Path) -> set[str]:
    statements = ast.parse(path.read_bytes()).body
    executed = [node for node in statements if not (isinstance(node, ast.If) and ast.unparse(node.test) in NEVER_TRUE)]
    return {name for name in bound_names(executed) if not name.startswith("_") and name != "TYPE_CHECKING"}


def names_by_module() -> dict[str, set[str]]:
    found = defaultdict(set)
    for commit, version in VERSIONS.items():
        if version in ("0.1.0", "0.2.0"):
            continue
        with TemporaryDirectory() as directory:
            root = unpack(commit, Path(directory))
            for path in root.rglob("*.py"):
                parts = path.relative_to(root).with_suffix("").parts
                # `pyvrrp.released` only holds the names of other modules.
                if "__main__" not in parts and "released" not in parts:
                    found[".".join(parts).removesuffix(".__init__")] |= public_names(path)
    return found


if __name__ == "__main__":
    for module, names in sorted(names_by_module().items()):
        print(module, *sorted(names))  # noqa: T201
