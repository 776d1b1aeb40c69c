"""The files that this system needs for the name keepalived."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from pyvrrp.program_paths import KEEPALIVED
from pyvrrp.tools.installation import diversions, drop_ins
from pyvrrp.tools.installation.other_unit import missing_settings
from pyvrrp.tools.installation.system_files import (
    EARLIER_IN_PATH,
    GENHASH,
    KEEPALIVED_INIT,
    KEEPALIVED_UNIT,
    LOCAL,
    NAME_FILE,
    OWN_UNIT,
    PROGRAM_DROP_IN,
    RENAMED_UNIT,
    SystemFile,
    has_init_scripts,
    leads_to_pyvrrp,
    name_files,
    own_places,
)


def name_paths(recorded: Iterable[str]) -> set[str]:
    """Return the paths that this version or an earlier one writes for the name. `recorded`: all written paths."""
    links = filter(drop_ins.is_link_path, recorded)
    units = (OWN_UNIT, KEEPALIVED_UNIT, NAME_FILE, drop_ins.PROGRAM_FILE)
    return {*(file.path for file in name_files(LOCAL, "")), *EARLIER_IN_PATH, *links, *units}


def files_for_name(programs: Path, root: str) -> list[SystemFile]:
    daemon = f"{programs}/pyvrrpd"
    names = name_files(own_places(), daemon)
    if not has_init_scripts(root):
        names = [file for file in names if file.path != KEEPALIVED_INIT]
    if not diversions.are_available(root):
        names += [SystemFile(path, link=daemon) for path in EARLIER_IN_PATH]
        names = [file for file in names if not _is_other_program(root, file.path)]
    names += [SystemFile(path, link=target) for path, target in drop_ins.links(root).items()]
    own_programs = {file.path for file in names if file.link == daemon}
    own_unit = next(file.text for file in names if file.path == RENAMED_UNIT)
    if lines := missing_settings(root, own_unit, daemon, own_programs):
        names.append(SystemFile(drop_ins.PROGRAM_FILE, PROGRAM_DROP_IN.format(settings="\n".join(lines))))
    return names


def _is_other_program(root: str, path: str) -> bool:
    """Return whether a package or a build of keepalived has one of its programs at this path."""
    is_program = path in (KEEPALIVED, GENHASH, *EARLIER_IN_PATH)
    return is_program and os.path.lexists(f"{root}{path}") and not leads_to_pyvrrp(f"{root}{path}")
