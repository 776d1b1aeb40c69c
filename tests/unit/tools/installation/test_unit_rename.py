"""What systemd finds at each daemon-reload while the service gets another name."""

from __future__ import annotations

import subprocess
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from pyvrrp.tools.installation import unit_rename
from pyvrrp.tools.installation.unit_rename import KEEPALIVED, OWN, from_keepalived, to_keepalived


@dataclass
class Systemd:
    """Answers in place of systemctl."""

    overrides: Path
    running: str = ""
    has_alias: bool = False
    version: str = "252.39-1~deb12u1"
    watchdog: str = "0"
    aliases_at_reloads: list[dict[str, str]] = field(default_factory=list)
    without_watchdog: list[str] = field(default_factory=list)
    """The units whose watchdog was off at the first daemon-reload."""

    def run(self, command: list[str], **_: object) -> subprocess.CompletedProcess[str]:
        if command[1] == "daemon-reload":
            self._reload()
        unit = KEEPALIVED if self.has_alias else command[-1]
        state = "active" if unit == self.running else "inactive"
        answer = f"Id={unit}\nActiveState={state}\nVersion={self.version}\n"
        answer += f"WatchdogUSec={self.watchdog if unit == self.running else 'infinity'}\n"
        return subprocess.CompletedProcess(command, 0, answer, "")

    def _reload(self) -> None:
        if not self.aliases_at_reloads:
            drop_ins = self.overrides.glob("*.d/*.conf")
            self.without_watchdog = [file.parent.stem for file in drop_ins if "\nWatchdogSec=0\n" in file.read_text()]
        links = filter(Path.is_symlink, self.overrides.iterdir())
        self.aliases_at_reloads.append({link.name: link.readlink().name for link in links})


@pytest.fixture
def systemd(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Systemd:
    systemd = Systemd(tmp_path / "system.control")
    monkeypatch.setattr(unit_rename, "_BOOTED", tmp_path)
    monkeypatch.setattr(unit_rename, "_OVERRIDES", systemd.overrides)
    monkeypatch.setattr(unit_rename, "boot_links", lambda *_: [])
    monkeypatch.setattr(subprocess, "run", systemd.run)
    return systemd


@pytest.mark.parametrize(("running", "idle"), [(KEEPALIVED, OWN), (OWN, KEEPALIVED)])
def test_the_name_without_a_daemon_goes_to_a_placeholder_first(systemd: Systemd, running: str, idle: str) -> None:
    """Otherwise systemd merges two units, and can forget the daemon."""
    systemd.running = running
    with to_keepalived("/", KEEPALIVED):
        assert systemd.aliases_at_reloads == [{idle: "pyvrrp-rename.service"}]
    assert systemd.aliases_at_reloads[1:] == [{}]
    assert list(systemd.overrides.iterdir()) == []


@pytest.mark.parametrize(
    ("version", "watchdog", "is_protected"),
    [("239 (239-82.el8)", "0", True), ("239-82.el8", "1min", False), ("240", "0", False), ("v257.4", "0", False)],
)
@pytest.mark.parametrize(("running", "has_alias"), [(KEEPALIVED, False), (OWN, False), (KEEPALIVED, True)])
def test_systemd_239_gives_a_running_daemon_no_new_watchdog(
    systemd: Systemd, running: str, has_alias: bool, version: str, watchdog: str, is_protected: bool
) -> None:
    systemd.running = running
    systemd.has_alias = has_alias
    systemd.version = version
    systemd.watchdog = watchdog
    if has_alias:
        from_keepalived("/", OWN)
    else:
        with to_keepalived("/", KEEPALIVED):
            pass
    new_name = OWN if has_alias else KEEPALIVED
    assert systemd.without_watchdog == ([new_name] if is_protected else [])
