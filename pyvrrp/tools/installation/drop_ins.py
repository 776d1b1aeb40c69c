"""Keeps the drop-ins of pyvrrp.service in effect while the unit has the name keepalived.

systemd 239 (RHEL 8) reads only the drop-ins of the real name. Newer versions read those of an alias too. All read only
one of two files with the same name, such as override.conf.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

OWN: Final = "/etc/systemd/system/pyvrrp.service.d"
KEEPALIVED: Final = "/etc/systemd/system/keepalived.service.d"
"""What `systemctl edit keepalived` writes."""
BESIDE_UNIT: Final = "/usr/local/lib/systemd/system/keepalived.service.d"
"""A link to OWN, through which systemd also finds the files that are written later."""
PROGRAM_FILE: Final = f"{OWN}/zz-pyvrrp-program.conf"
"""Has what the files of others lack (`other_unit`). systemd reads drop-ins in the order of their names."""
_OUR_NAMES: Final = (Path(PROGRAM_FILE).name, "keepalived-name.conf")
"""Versions before 0.3.0 wrote the second one, and an upgrade removes it."""


def links(root: str) -> dict[str, str]:
    """Return the targets of the needed links, by their paths."""
    own, other = Path(root, OWN[1:]), Path(root, KEEPALIVED[1:])
    target = os.path.relpath(own.parent.resolve() / own.name, Path(root, BESIDE_UNIT[1:]).parent.resolve())
    found = {BESIDE_UNIT: target}
    files = [name for name in names(root, OWN) if name not in _OUR_NAMES]
    if other.exists() and other.resolve() != own.resolve():
        for name in files:
            if (other / name).exists():
                found[f"{KEEPALIVED}/{name.removesuffix('.conf')}.pyvrrp.conf"] = f"../{own.name}/{name}"
    elif files:  # otherwise a later `systemctl edit keepalived` could hide one of them
        found[KEEPALIVED] = own.name
    return found


def texts(root: str) -> list[str]:
    """Return the drop-ins of both names in the order in which systemd reads them, without ours."""
    files = {name: Path(root, folder[1:], name) for folder in (OWN, KEEPALIVED) for name in names(root, folder)}
    others = [file for name, file in sorted(files.items()) if name not in _OUR_NAMES and file.is_file()]
    return [file.read_text(errors="replace") for file in others]


def program_in(command: str) -> str | None:
    """Return the path of the program named keepalived in a command line, also after a program such as nice."""
    found = re.search(r"/[\w./+-]*(bin|pyvrrp)/keepalived(?![\w./+-])", command)
    return None if found is None else found[0]


def is_link_path(path: str) -> bool:
    """Return whether this version or an earlier one may have written a link at this path."""
    return any(Path(path).is_relative_to(directory) for directory in (KEEPALIVED, BESIDE_UNIT))


def names(root: str, directory: str) -> list[str]:
    """Return the names of the drop-ins in a directory."""
    return sorted(path.name for path in Path(root, directory[1:]).glob("*.conf"))
