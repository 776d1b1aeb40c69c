"""Rename the systemd unit of the daemon from pyvrrp.service to keepalived.service, or back.

The start at boot and a running daemon move to the new name.

At a daemon-reload, systemd saves the state of each unit under its name, and restores it into the unit that has this
name afterwards. So a unit keeps its processes if its old name becomes an alias. But if both names were separate units
before, both states are restored in random order, and systemd can forget the daemon. Any unit that mentions
a name keeps it loaded, even if it has no file. So the name under which no daemon runs first goes to a placeholder.
"""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path
from typing import Final

OWN: Final = "pyvrrp.service"
KEEPALIVED: Final = "keepalived.service"
_BOOTED: Final = Path("/run/systemd/system")
"""It exists if systemd has booted this machine."""
_OVERRIDES: Final = Path("/run/systemd/system.control")
"""Its files hide those in /etc, and a reboot removes them."""
_PLACEHOLDER: Final = "pyvrrp-rename.service"
# In version 0.2.0, keepalived.service is a shell that would forward SIGTERM to the daemon.
_PLACEHOLDER_TEXT: Final = """\
[Unit]
Description=Placeholder while pyvrrp install renames the service
[Service]
ExecStart=/bin/true
KillSignal=SIGKILL
SuccessExitStatus=SIGKILL
"""
_KEEPS_WATCHDOG_SINCE: Final = 240
"""From this version of systemd on, a running service keeps the WatchdogSec= of its start."""
_NO_WATCHDOG_TEXT: Final = """\
# Written by pyvrrp install. This systemd would end the daemon that was started without a watchdog. A reboot removes it.
[Service]
WatchdogSec=0
"""


class SystemdError(Exception):
    """systemctl has failed. The message has the command and its output."""


def running_unit(root: str, name: str = OWN) -> str | None:
    """Return the real name of the unit that this name stands for. None if it does not run."""
    if root != "/" or not _BOOTED.is_dir():
        return None
    shown = _show("--property=Id,ActiveState", name)
    return None if shown.get("ActiveState", "inactive") in ("inactive", "failed") else shown["Id"]


def boot_links(root: str, name: str) -> list[Path]:
    """Return the links that `systemctl enable` and `systemctl add-wants` have made for a unit."""
    directories = (Path(root, "etc/systemd/system").glob(f"*.{kind}") for kind in ("wants", "requires", "upholds"))
    return [path / name for paths in directories for path in paths if (path / name).is_symlink()]


@contextmanager
def to_keepalived(root: str, unit: str) -> Iterator[None]:
    """The body writes keepalived.service to the file `unit`, and makes pyvrrp.service its alias."""
    preparation: AbstractContextManager[None] = nullcontext()
    running = running_unit(root)
    if running == OWN:
        _keep_watchdog_off(OWN, KEEPALIVED)
        preparation = _free_name(KEEPALIVED)
    elif running is None and running_unit(root, KEEPALIVED) == KEEPALIVED:  # the real keepalived
        _keep_watchdog_off(KEEPALIVED, KEEPALIVED)
        preparation = _free_name(OWN)
    with preparation:
        yield
        _move_boot_links(root, unit)


def from_keepalived(root: str, unit: str) -> None:
    """Go back to pyvrrp.service, which is in the file `unit` again."""
    _move_boot_links(root, unit)
    if running_unit(root) == KEEPALIVED:
        _keep_watchdog_off(KEEPALIVED, OWN)
        with _alias(KEEPALIVED, Path(unit)):
            pass


def _keep_watchdog_off(running: str, new_name: str) -> None:
    """Protect a daemon that was started without a watchdog from that of our unit, until the next boot.

    systemd 239 (RHEL 8) applies a new WatchdogSec= to a running service, and then stops it.
    """
    version = re.search(r"\d+", _show("--property=Version").get("Version", ""))
    if version is None or int(version[0]) >= _KEEPS_WATCHDOG_SINCE:
        return
    if _show("--property=WatchdogUSec", running).get("WatchdogUSec") == "0":
        folder = _OVERRIDES / f"{new_name}.d"
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "zz-pyvrrp-watchdog.conf").write_text(_NO_WATCHDOG_TEXT)


def _move_boot_links(root: str, unit: str) -> None:
    for link in (*boot_links(root, OWN), *boot_links(root, KEEPALIVED)):
        new = link.with_name(Path(unit).name)
        if not new.is_symlink() or os.readlink(new) != unit:
            new.unlink(missing_ok=True)
            new.symlink_to(unit)
        if link != new:
            link.unlink()


@contextmanager
def _free_name(name: str) -> Iterator[None]:
    """Let systemd have no unit with this name until it reads the files that the body writes."""
    if _show("--property=Id", KEEPALIVED).get("Id") == OWN:  # an alias already, as in version 0.1.0
        yield
        _systemctl("daemon-reload")
        return
    placeholder = _OVERRIDES / _PLACEHOLDER
    _OVERRIDES.mkdir(exist_ok=True)
    placeholder.write_text(_PLACEHOLDER_TEXT)
    try:
        with _alias(name, placeholder):
            yield
    finally:
        _systemctl("stop", _PLACEHOLDER)
        placeholder.unlink()


@contextmanager
def _alias(name: str, unit: Path) -> Iterator[None]:
    """Make a name an alias of another unit for the time of the body."""
    link = _OVERRIDES / name
    _OVERRIDES.mkdir(exist_ok=True)
    link.unlink(missing_ok=True)
    link.symlink_to(unit)
    try:
        _systemctl("daemon-reload")
        yield
    finally:
        link.unlink()
        _systemctl("daemon-reload")


def _show(*arguments: str) -> dict[str, str]:
    """Return properties of a unit or of systemd itself; nothing if systemd does not answer, as in a chroot."""
    command = ["systemctl", "show", *arguments]
    lines = subprocess.run(command, capture_output=True, text=True, check=False).stdout.splitlines()
    return dict(line.split("=", 1) for line in lines if "=" in line)


def _systemctl(*arguments: str) -> None:
    done = subprocess.run(["systemctl", *arguments], capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemdError(f"systemctl {' '.join(arguments)} failed: {done.stderr.strip()}")
