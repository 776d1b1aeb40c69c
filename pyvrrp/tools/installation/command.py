"""`pyvrrp install`: decides which files to write or to remove, and refuses if that would harm the service."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterable
from contextlib import nullcontext
from pathlib import Path
from shutil import which
from typing import Final

from pyvrrp.kernel.process import selinux
from pyvrrp.program_paths import KEEPALIVED, RENAMED_PROGRAM
from pyvrrp.tools.installation import diversions, drop_ins, report, unit_rename
from pyvrrp.tools.installation.installed import Action, Installed, Step
from pyvrrp.tools.installation.name import files_for_name, name_paths
from pyvrrp.tools.installation.system_files import (
    ALIAS,
    EMPTY_CONFIGURATION,
    FILES,
    KEEPALIVED_UNIT,
    LOCAL,
    MODES,
    OWN_UNIT,
    PACKAGE,
    RENAMED_UNIT,
    InstallError,
    SystemFile,
    confined_programs,
    files,
    own_places,
    program_directory,
)

REFUSED: Final = 1
"""Exit status if the files cannot be written or removed."""
_LINKS: Final = "/usr/local/bin"
_ERRORS: Final = (InstallError, OSError, unit_rename.SystemdError, diversions.DiversionError)
_CHANGES: Final = (Action.WRITE, Action.UPDATE, Action.REPLACE, Action.REMOVE)


def install(*, write: bool, as_keepalived: bool, root: str) -> int:
    """List the files, and write them if `write`. Returns the exit status."""
    try:
        installed = Installed(root, program_directory)
        programs = program_directory()
        is_new_name = as_keepalived and not installed.has_name
        names = files_for_name(programs, root) if as_keepalived or installed.has_name else []
        steps = _plan(installed, _needed_files(programs), names)
        confined = confined_programs(programs) if _has_selinux(root) else {}
        if names:
            _check_names(steps, installed, root)
        if write:
            _write(steps, installed, root, with_name=bool(names))
            for program in confined:
                selinux.label_as_program(program)
    except _ERRORS as error:
        report.refusal(error)
        return REFUSED
    report.additions(steps, confined, installed, done=write)
    report.cautions(names, root)
    if not confined and not any(step.action in _CHANGES for step in steps):
        return 0
    if not write:
        report.how_to_write(programs, root, as_keepalived=as_keepalived)
    elif root == "/":
        report.next_steps(programs, renamed=is_new_name)
    return 0


def remove(*, as_keepalived: bool, root: str) -> int:
    """Remove the written files; with `as_keepalived`, only those for the name keepalived. Returns the exit status."""
    try:
        installed = Installed(root, program_directory)
        steps = _name_removals(installed) if as_keepalived else installed.removals(installed.paths)
        paths = {step.file.path for step in steps}
        had_name = installed.has_name
        if had_name:
            steps = installed.leftovers() + steps
        if not as_keepalived and sys.prefix != PACKAGE and paths & {OWN_UNIT, RENAMED_UNIT}:
            _check_service(root, renamed=RENAMED_UNIT in paths)
        installed.carry_out(steps)
        if had_name:
            unit_rename.from_keepalived(root, FILES["pyvrrp.service"].format_map(own_places()))
    except _ERRORS as error:
        report.refusal(error)
        return REFUSED
    report.removals(steps, root, only_name=as_keepalived)
    return 0


def _plan(installed: Installed, needed: list[SystemFile], names: list[SystemFile]) -> list[Step]:
    """Return the steps that write these files, and that remove those which are no longer needed."""
    wanted = needed
    if names:
        wanted = [*(file for file in needed if file.path != OWN_UNIT), *names]
    # A package needs no files. Except those for the name, recorded files then belong to an installation by pip.
    if needed:
        former = set(installed.paths)
    elif names:
        former = name_paths(installed.paths)
    else:
        former = set()
    steps = installed.additions(wanted) + installed.removals(former - {file.path for file in wanted})
    if names:
        steps = installed.leftovers() + steps
    # A link replaces the directory that has these files.
    return sorted(steps, key=lambda step: not step.file.path.startswith(f"{drop_ins.BESIDE_UNIT}/"))


def _write(steps: list[Step], installed: Installed, root: str, *, with_name: bool) -> None:
    with unit_rename.to_keepalived(root, RENAMED_UNIT) if with_name else nullcontext():
        installed.carry_out(steps)
    # A new directory inherits the type lib_t, and confined users and programs may not control such a unit.
    if with_name and _has_selinux(root) and which("restorecon"):
        subprocess.run(["restorecon", "-R", Path(RENAMED_UNIT).parent.parent], check=False)


def _has_selinux(root: str) -> bool:
    return root == "/" and selinux.is_enabled()


def _name_removals(installed: Installed) -> list[Step]:
    """Return the steps that release the name keepalived."""
    if not installed.has_name:
        return []
    unit = [file for file in _needed_files(program_directory()) if file.path == OWN_UNIT]  # none with a package
    former = name_paths(installed.paths) - {file.path for file in unit}
    return installed.additions(unit) + installed.removals(former)


def _needed_files(programs: Path) -> list[SystemFile]:
    """Return the files that this installation needs, without those for the name keepalived."""
    if sys.prefix == PACKAGE:
        return []
    links = [SystemFile(f"{_LINKS}/{name}", link=f"{programs}/{name}") for name in ("pyvrrp", "pyvrrpd")]
    if str(programs) in (_LINKS, "/usr/bin"):
        links = []
    configuration = SystemFile(EMPTY_CONFIGURATION, mode=MODES["keepalived.conf"])
    return [*links, configuration, *files(LOCAL, f"{programs}/pyvrrpd")]


def _check_names(steps: Iterable[Step], installed: Installed, root: str) -> None:
    """Refuse to take the name if somebody else's file is in the way, or if a former unit in /etc would hide ours."""
    actions = {step.file.path: step.action for step in steps}
    # A keepalived.service that the operator or a role has written can run pyvrrpd. A link masks it, or is an alias.
    is_new_link = RENAMED_UNIT not in installed.paths and os.path.islink(f"{root}{KEEPALIVED_UNIT}")
    units = [OWN_UNIT, KEEPALIVED_UNIT] if is_new_link or KEEPALIVED_UNIT in installed.paths else [OWN_UNIT]
    staying = [path for path in units if os.path.lexists(f"{root}{path}") and actions.get(path) is not Action.REMOVE]
    kept = [path for path in (RENAMED_PROGRAM, KEEPALIVED, RENAMED_UNIT, ALIAS) if actions.get(path) is Action.KEEP]
    for path in (*kept, *staying):
        if os.path.realpath(f"{root}{path}") == os.devnull:
            raise InstallError(f"{Path(path).name} is masked. Run this first: systemctl unmask {Path(path).stem}")
        if path not in (OWN_UNIT, ALIAS, *installed.paths):
            raise InstallError(f"{path} exists already, and this command has not written it. Move it away first")
        if path in (*staying, ALIAS):
            raise InstallError(
                f"{path} was changed, and does not work under the name keepalived. Copy your changes to a file in "
                f"{drop_ins.OWN}, delete {path}, and run: pyvrrp install --as-keepalived --yes"
            )


def _check_service(root: str, *, renamed: bool) -> None:
    """Refuse to remove the unit of a service that is in use."""
    running = unit_rename.running_unit(root) is not None
    if running or unit_rename.boot_links(root, unit_rename.KEEPALIVED if renamed else unit_rename.OWN):
        state = "running" if running else "enabled"
        raise InstallError(f"pyvrrp.service is {state}. Run this first: systemctl disable --now pyvrrp")
