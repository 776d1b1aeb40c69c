"""`pyvrrp install`: writes the files that the system needs, such as the systemd unit, and removes them."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from pyvrrp.kernel import selinux
from pyvrrp.kernel.obstacles import is_script
from pyvrrp.program_paths import KEEPALIVED, RENAMED_PROGRAM
from pyvrrp.tools.installation import diversions, drop_ins, unit_rename
from pyvrrp.tools.installation.installed import Action, Installed, Step, file_error
from pyvrrp.tools.installation.system_files import (
    ALIAS,
    DEBIAN,
    EARLIER_IN_PATH,
    EMPTY_CONFIGURATION,
    FILES,
    GENHASH,
    KEEPALIVED_INIT,
    KEEPALIVED_UNIT,
    LOCAL,
    MODES,
    NAME_FILE,
    OWN_UNIT,
    PACKAGE,
    PROGRAM_DROP_IN,
    RENAMED_UNIT,
    InstallError,
    SystemFile,
    confined_programs,
    files,
    has_init_scripts,
    leads_to_pyvrrp,
    name_files,
    program_directory,
)

REFUSED: Final = 1
"""Exit status if the files cannot be written or removed."""
_LINKS: Final = "/usr/local/bin"
_ERRORS: Final = (InstallError, OSError, unit_rename.SystemdError, diversions.DiversionError)
_CHANGES: Final = (Action.WRITE, Action.UPDATE, Action.REPLACE, Action.REMOVE)
_DONE: Final = {
    Action.WRITE: "wrote",
    Action.UPDATE: "updated",
    Action.REPLACE: "replaced",
    Action.KEEP: "kept",
    Action.REMOVE: "removed",
    Action.LEAVE: "left",
}


def install(*, write: bool, as_keepalived: bool, root: str) -> int:
    """List the files, and write them if `write`. Returns the exit status."""
    try:
        installed = _find_installed(root)
        programs = program_directory()
        wanted = _needed_files(programs)
        had_name = installed.has_name
        names = _files_for_name(programs, root) if as_keepalived or had_name else []
        steps = installed.additions([*(file for file in wanted if not (names and file.path == OWN_UNIT)), *names])
        # With a package, other recorded files belong to an installation by pip.
        if wanted:
            former = set(installed.paths)
        elif names:
            former = set(_name_paths(installed))
        else:
            former = set()
        steps += installed.removals(former - {step.file.path for step in steps})
        # A link replaces the directory that has these files.
        steps.sort(key=lambda step: not step.file.path.startswith(f"{drop_ins.BESIDE_UNIT}/"))
        confined = confined_programs(programs) if root == "/" and selinux.is_enabled() else {}
        if names:
            _check_names(steps, installed, root)
        if write and names:
            with unit_rename.to_keepalived(root, RENAMED_UNIT):
                installed.carry_out(steps)
        elif write:
            installed.carry_out(steps)
        if write:
            for program in confined:
                selinux.label_as_program(program)
    except _ERRORS as error:
        return _refuse(error)
    if not wanted:
        _print("The package pyvrrp has installed the system files.")
    _list(steps, done=write)
    for program in confined:
        _print(f"{'labeled' if write else 'label':9} {program} as {selinux.PROGRAM_TYPE}, for SELinux")
    if any(step.action is Action.KEEP for step in steps):
        _print("", "Kept files were changed, or not written by this command. To replace one, move it away first.")
    saved = [installed.saved_as(step.file.path) for step in steps if step.action is Action.REPLACE]
    if write and saved:
        _print("", f"The files of the package keepalived are saved as {', '.join(saved)}.")
    if names:
        _print_name_cautions(names, root)
    else:
        _print_unused_settings(root)
    if not confined and not any(step.action in _CHANGES for step in steps):
        return 0
    if not write:
        options = " --as-keepalived" if as_keepalived else ""
        if root != "/":
            options += f" --root {shlex.quote(root)}"
        _print("", "Nothing was written. To write these files, run as root:")
        _print(f"    {programs}/pyvrrp install{options} --yes")
    elif root == "/":
        _print_next_steps(programs, renamed=bool(names) and not had_name)
    return 0


def remove(*, as_keepalived: bool, root: str) -> int:
    """Remove the written files; with `as_keepalived`, only those for the name keepalived. Returns the exit status."""
    try:
        installed = _find_installed(root)
        steps = _name_removals(installed) if as_keepalived else installed.removals(installed.paths)
        paths = {step.file.path for step in steps}
        had_name = installed.has_name
        if not as_keepalived and sys.prefix != PACKAGE and paths & {OWN_UNIT, RENAMED_UNIT}:
            _check_service(root, renamed=RENAMED_UNIT in paths)
        installed.carry_out(steps)
        if had_name:
            unit_rename.from_keepalived(root, FILES["pyvrrp.service"].format_map(_places()))
    except _ERRORS as error:
        return _refuse(error)
    _list(steps, done=True)
    if any(step.action is Action.LEAVE for step in steps):
        _print("", "Files that are left were changed, or belong to the package pyvrrp.")
    if as_keepalived and steps:
        _print_unused_settings(root)
    if not steps:
        _print("There is nothing to remove.")
    elif root == "/":
        _print("", "To let systemd notice it:", "    systemctl daemon-reload")
        if as_keepalived:
            _print("    systemctl try-restart pyvrrp")
    return 0


def _find_installed(root: str) -> Installed:
    """Read the record. The name keepalived counts without it too, or its diversions would stay for ever."""
    installed, link = Installed(root), Path(root, RENAMED_PROGRAM[1:])
    if not installed.has_name and link.is_symlink():
        programs = program_directory()
        if link.readlink() == programs / "pyvrrpd":  # and not that of another installation
            installed.adopt(_files_for_name(programs, root))
    return installed


def _name_removals(installed: Installed) -> list[Step]:
    """Return the steps that release the name keepalived."""
    if not installed.has_name:
        return []
    unit = [file for file in _needed_files(program_directory()) if file.path == OWN_UNIT]  # none with a package
    return [*installed.additions(unit), *installed.removals(_name_paths(installed) - {file.path for file in unit})]


def _name_paths(installed: Installed) -> set[str]:
    """Return the paths that this version or an earlier one writes for the name keepalived."""
    links = filter(drop_ins.is_link_path, installed.paths)
    units = (OWN_UNIT, KEEPALIVED_UNIT, NAME_FILE, drop_ins.PROGRAM_FILE)
    return {*(file.path for file in name_files(LOCAL, "")), *EARLIER_IN_PATH, *links, *units}


def _files_for_name(programs: Path, root: str) -> list[SystemFile]:
    daemon = f"{programs}/pyvrrpd"
    names = name_files(_places(), daemon)
    if not has_init_scripts(root):
        names = [file for file in names if file.path != KEEPALIVED_INIT]
    if not diversions.are_available(root):
        names += [SystemFile(path, link=daemon) for path in EARLIER_IN_PATH]
        names = [file for file in names if not _is_other_program(root, file.path)]
    names += [SystemFile(path, link=target) for path, target in drop_ins.links(root).items()]
    own_programs = {file.path for file in names if file.link == daemon}
    command = drop_ins.start_command(root, KEEPALIVED_UNIT)
    program = drop_ins.program_in(command)
    # A script is an operator's wrapper, because the real keepalived is compiled.
    if program is not None and program not in own_programs and not is_script(f"{root}{program}"):
        text = PROGRAM_DROP_IN.format(command=command.replace(program, RENAMED_PROGRAM))
        names.append(SystemFile(drop_ins.PROGRAM_FILE, text))
    return names


def _is_other_program(root: str, path: str) -> bool:
    """Return whether a package or a build of keepalived has one of its programs at this path."""
    is_program = path in (KEEPALIVED, GENHASH, *EARLIER_IN_PATH)
    return is_program and os.path.lexists(f"{root}{path}") and not leads_to_pyvrrp(f"{root}{path}")


def _places() -> dict[str, str]:
    return DEBIAN if sys.prefix == PACKAGE else LOCAL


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


def _print_name_cautions(names: Iterable[SystemFile], root: str) -> None:
    paths = {file.path for file in names}
    if KEEPALIVED not in paths:
        _print("", f"CAUTION: {KEEPALIVED} is still the real keepalived. Scripts must call it without its directory.")
    if Path(root, KEEPALIVED_UNIT[1:]).is_file() and not leads_to_pyvrrp(f"{root}{KEEPALIVED_UNIT}"):
        _print("", f"CAUTION: pyvrrpd runs with the settings of {KEEPALIVED_UNIT}, which hides the unit of pyvrrp.")
        _print("systemd then has no watchdog for it, and does not notice a refused reload.")
    if drop_ins.PROGRAM_FILE in paths:
        _print("", f"CAUTION: {drop_ins.PROGRAM_FILE} overrides your ExecStart=, which would start keepalived.")
        _print("After you change that line, run: pyvrrp install --yes")


def _print_unused_settings(root: str) -> None:
    paths = [f"{drop_ins.KEEPALIVED}/{name}" for name in drop_ins.names(root, drop_ins.KEEPALIVED)]
    if Path(root, KEEPALIVED_UNIT[1:]).is_file():
        paths.insert(0, KEEPALIVED_UNIT)
    for path in paths:
        _print("", f"CAUTION: {path} changes the service of keepalived only.")
        _print("If pyvrrp needs its settings, write them with: systemctl edit pyvrrp")


def _print_next_steps(programs: Path, *, renamed: bool) -> None:
    _print("", "No service was started or stopped. To use the files:")
    _print("    systemctl daemon-reload")
    if renamed:
        _print("    pyvrrp doctor --before-start && systemctl try-restart pyvrrp && systemctl enable --now pyvrrp")
        _print("", "If a daemon is running, the other director takes over during that restart.")
        _print("A running keepalived continues until then, but systemctl cannot reload it.")
    else:
        _print("    pyvrrp doctor --before-start && systemctl enable --now pyvrrp    # start it now and at each boot")
        _print(
            "    pyvrrp restart                   # if it was running: with the installed version, without a failover"
        )
    if (programs / "pyvrrpd").stat().st_uid:
        _print("", f"CAUTION: the service runs as root, but another user owns {programs} and can change the program.")


def _list(steps: Sequence[Step], *, done: bool) -> None:
    for step in steps:
        word = _DONE.get(step.action, step.action) if done else step.action
        target = f" -> {step.file.link}" if step.file.link else ""
        _print(f"{word:9} {step.file.path}{target}")


def _refuse(error: Exception) -> int:
    print(f"pyvrrp install: {file_error(error) if isinstance(error, OSError) else error}", file=sys.stderr)  # noqa: T201
    return REFUSED


def _print(*lines: str) -> None:
    for line in lines:
        print(line)  # noqa: T201
