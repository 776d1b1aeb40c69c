"""What `pyvrrp install` prints: the changes, cautions, and the steps that remain."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from pyvrrp.kernel.process import selinux
from pyvrrp.program_paths import KEEPALIVED
from pyvrrp.tools.installation import drop_ins, unit_rename
from pyvrrp.tools.installation.installed import Action, Installed, Step, file_error
from pyvrrp.tools.installation.other_unit import hides_our_unit
from pyvrrp.tools.installation.system_files import KEEPALIVED_UNIT, SystemFile

_DONE: Final = {
    Action.WRITE: "wrote",
    Action.UPDATE: "updated",
    Action.REPLACE: "replaced",
    Action.KEEP: "kept",
    Action.REMOVE: "removed",
    Action.LEAVE: "left",
}
_RESTART: Final = "Unless your command line continues with a restart, run this. On the master, it causes a failover:"


def additions(steps: Sequence[Step], labeled: Iterable[str], installed: Installed, *, done: bool) -> None:
    """List the steps of an installation, and the programs that get another label."""
    if not steps:
        _print("The package pyvrrp has installed the system files.")
    unchanged = [step for step in steps if done and step.action is Action.UNCHANGED]
    _list([step for step in steps if step not in unchanged], done=done)
    if unchanged:
        _print(f"{Action.UNCHANGED:9} {len(unchanged)} of {len(steps)} files")
    for program in labeled:
        _print(f"{'labeled' if done else 'label':9} {program} as {selinux.PROGRAM_TYPE}, for SELinux")
    if any(step.action is Action.KEEP for step in steps):
        _print("", "Kept files were changed, or not written by this command. To replace one, move it away first.")
    saved = [installed.saved_as(step.file.path) for step in steps if step.action is Action.REPLACE]
    if done and saved:
        _print("", f"The files of the package keepalived are saved as {', '.join(saved)}.")


def removals(steps: Sequence[Step], root: str, *, only_name: bool) -> None:
    if not steps:
        _print("There is nothing to remove.")
        return
    _list(steps, done=True)
    if any(step.action is Action.LEAVE for step in steps):
        _print("", "Files that are left were changed, or belong to the package pyvrrp.")
    if only_name:
        _unused_settings(root)
    if root != "/":
        return
    # With systemd 239, the daemon can stay in keepalived.service.
    if only_name and (unit_rename.running_unit(root) or unit_rename.running_unit(root, unit_rename.KEEPALIVED)):
        _print("", _RESTART, "    systemctl daemon-reload && systemctl restart pyvrrp")
    else:
        _print("", "To let systemd notice it:", "    systemctl daemon-reload")


def cautions(names: Iterable[SystemFile], root: str) -> None:
    """`names`: the files for the name keepalived, if pyvrrpd has it."""
    paths = {file.path for file in names}
    if not paths:
        _unused_settings(root)
        return
    if KEEPALIVED not in paths:
        _print("", f"CAUTION: {KEEPALIVED} is still the real keepalived. Scripts must call it without its directory.")
    if hides_our_unit(root):
        _print("", f"CAUTION: pyvrrpd runs with the settings of {KEEPALIVED_UNIT}, which hides the unit of pyvrrp.")
        _print("systemd then has no watchdog for it, and does not notice a refused reload.")
    if drop_ins.PROGRAM_FILE in paths:
        _print("", f"CAUTION: {drop_ins.PROGRAM_FILE} adapts your settings to pyvrrpd.")
        _print("Repeat this command whenever you change Type= or ExecStart=.")


def how_to_write(programs: Path, root: str, *, as_keepalived: bool) -> None:
    options = " --as-keepalived" if as_keepalived else ""
    if root != "/":
        options += f" --root {shlex.quote(root)}"
    _print("", "Nothing was written. To write these files, run as root:")
    _print(f"    {programs}/pyvrrp install{options} --yes")


def refusal(error: Exception) -> None:
    print(f"pyvrrp install: {file_error(error) if isinstance(error, OSError) else error}", file=sys.stderr)  # noqa: T201


def next_steps(programs: Path, *, renamed: bool) -> None:
    """Print the steps that remain on this machine. `renamed`: pyvrrpd has just got the name keepalived."""
    if renamed:
        enable = "" if unit_rename.boot_links("/", unit_rename.KEEPALIVED) else "systemctl enable keepalived && "
        _print("", _RESTART)
        _print(f"    systemctl daemon-reload && pyvrrp doctor --before-start && {enable}systemctl restart keepalived")
    elif unit_rename.running_unit("/"):
        _print("", "To let the running daemon use the files, without a failover:")
        _print("    systemctl daemon-reload && pyvrrp restart")
    else:
        _print("", "To start the daemon now and at each boot:")
        _print("    systemctl daemon-reload && pyvrrp doctor --before-start && systemctl enable --now pyvrrp")
    if (programs / "pyvrrpd").stat().st_uid:
        _print("", f"CAUTION: the service runs as root, but another user owns {programs} and can change the program.")


def _unused_settings(root: str) -> None:
    paths = [f"{drop_ins.KEEPALIVED}/{name}" for name in drop_ins.names(root, drop_ins.KEEPALIVED)]
    if Path(root, KEEPALIVED_UNIT[1:]).is_file():
        paths.insert(0, KEEPALIVED_UNIT)
    for path in paths:
        _print("", f"CAUTION: {path} changes the service of keepalived only.")
        _print("If pyvrrp needs its settings, write them with: systemctl edit pyvrrp")


def _list(steps: Sequence[Step], *, done: bool) -> None:
    for step in steps:
        word = _DONE.get(step.action, step.action) if done else step.action
        target = f" -> {step.file.link}" if step.file.link else ""
        _print(f"{word:9} {step.file.path}{target}")


def _print(*lines: str) -> None:
    for line in lines:
        print(line)  # noqa: T201
