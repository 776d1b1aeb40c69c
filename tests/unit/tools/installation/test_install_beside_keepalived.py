"""`pyvrrp install --as-keepalived` where the package keepalived, or a role for it, has files too."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from pyvrrp.cli import shown_command_line
from pyvrrp.tools.installation import command, drop_ins
from pyvrrp.tools.installation.command import REFUSED
from pyvrrp.tools.installation.installed import RECORD, Installed
from pyvrrp.tools.installation.system_files import (
    KEEPALIVED,
    KEEPALIVED_INIT,
    KEEPALIVED_UNIT,
    RENAMED_PROGRAM,
    RENAMED_UNIT,
    SystemFile,
)

DAEMON = "/opt/pyvrrp/bin/pyvrrpd"
GENHASH = "/usr/bin/genhash"


class System:
    """A root directory without dpkg."""

    def __init__(self, root: Path) -> None:
        self.root = root

    def __truediv__(self, path: str) -> Path:
        return self.root / path[1:]

    def put(self, path: str, text: str) -> None:
        """Replace a file, as a package manager does."""
        file = self / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.unlink(missing_ok=True)
        file.write_text(text)
        file.chmod(0o755)

    def add_package(self) -> None:
        self.put(KEEPALIVED, "the real program")
        self.put(KEEPALIVED_INIT, "the real script")
        (self / GENHASH).parent.mkdir(exist_ok=True)
        (self / GENHASH).unlink(missing_ok=True)
        (self / GENHASH).symlink_to("../sbin/keepalived")

    def take_name(self) -> int:
        return command.install(write=True, as_keepalived=True, root=str(self.root))

    def upgrade(self) -> int:
        return command.install(write=True, as_keepalived=False, root=str(self.root))

    def remove(self, *, only_name: bool = False) -> int:
        return command.remove(as_keepalived=only_name, root=str(self.root))

    def contents(self) -> dict[Path, object]:
        """All files and links, except those of dpkg."""
        paths = [path for path in self.root.rglob("*") if path.parent.name != "dpkg"]
        files = {path: (path.read_text(), path.stat().st_mode) for path in paths if path.is_file()}
        return files | {path: os.readlink(path) for path in paths if path.is_symlink()}

    def dpkg_divert(self, *arguments: str) -> str:
        return subprocess.check_output(["dpkg-divert", "--admindir", self / "/var/lib/dpkg", *arguments], text=True)


@pytest.fixture
def system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> System:
    monkeypatch.setattr(command, "program_directory", lambda: Path(DAEMON).parent)
    return System(tmp_path)


@pytest.fixture
def debian(system: System) -> System:
    if shutil.which("dpkg-divert") is None:
        pytest.skip("needs dpkg-divert")
    system.put("/etc/debian_version", "12")
    system.put("/var/lib/dpkg/status", "")
    return system


@pytest.mark.parametrize("has_package", [False, True])
def test_the_files_of_the_debian_package_are_diverted_and_return(debian: System, has_package: bool) -> None:
    if has_package:
        debian.add_package()
    before = debian.contents()
    for _ in range(2):
        assert debian.take_name() == 0
        assert os.readlink(debian / KEEPALIVED) == os.readlink(debian / GENHASH) == DAEMON
        assert len(debian.dpkg_divert("--list").splitlines()) == 3
    assert (debian / f"{KEEPALIVED}.distrib").exists() == has_package
    assert debian.remove() == 0
    assert debian.contents() == before
    assert debian.dpkg_divert("--list") == ""


@pytest.mark.parametrize("takes_name_again", [False, True])
def test_the_name_is_given_back_after_the_record_was_deleted(debian: System, takes_name_again: bool) -> None:
    """Otherwise the diversions would stay, and even a new installation of keepalived would not bring it back."""
    debian.add_package()
    before = debian.contents()
    assert debian.take_name() == 0
    (debian / RECORD).unlink()
    if takes_name_again:
        assert debian.take_name() == 0
    assert debian.remove(only_name=True) == 0
    assert debian.dpkg_divert("--list") == ""
    assert before.items() <= debian.contents().items()
    assert not (debian / RENAMED_UNIT).exists()


def test_a_changed_unit_stays_after_the_record_was_deleted(debian: System, capsys: pytest.CaptureFixture[str]) -> None:
    assert debian.take_name() == 0
    (debian / RECORD).unlink()
    changed = (debian / RENAMED_UNIT).read_text() + "Nice=-5\n"
    debian.put(RENAMED_UNIT, changed)
    assert debian.remove(only_name=True) == 0
    assert f"left      {RENAMED_UNIT}" in capsys.readouterr().out
    assert (debian / RENAMED_UNIT).read_text() == changed


def test_the_list_changes_nothing(debian: System, capsys: pytest.CaptureFixture[str]) -> None:
    debian.add_package()
    before = debian.contents()
    assert command.install(write=False, as_keepalived=True, root=str(debian.root)) == 0
    assert f"replace   {KEEPALIVED} -> {DAEMON}\n" in capsys.readouterr().out
    assert debian.contents() == before
    assert debian.dpkg_divert("--list") == ""


def take_name_as_version_0_10(debian: System) -> None:
    """It had no diversions. The package keepalived was removed, which leaves its init script without permissions."""
    debian.put(f"{KEEPALIVED_INIT}.orig", "the real script")
    (debian / f"{KEEPALIVED_INIT}.orig").chmod(0o644)
    files = [SystemFile(path, link=DAEMON) for path in (KEEPALIVED, GENHASH)]
    files += [SystemFile(path, "former") for path in (RENAMED_UNIT, KEEPALIVED_INIT)]
    installed = Installed(str(debian.root))
    installed.carry_out(installed.additions(files))
    for path in (KEEPALIVED, GENHASH, KEEPALIVED_INIT):
        debian.dpkg_divert("--local", "--no-rename", "--remove", path)


def test_an_upgrade_adds_the_diversions(debian: System) -> None:
    take_name_as_version_0_10(debian)
    assert debian.upgrade() == 0
    assert len(debian.dpkg_divert("--list").splitlines()) == 3
    assert f"ExecStart={RENAMED_PROGRAM} " in (debian / RENAMED_UNIT).read_text()


def test_an_upgrade_repairs_a_link_that_the_package_has_replaced(debian: System) -> None:
    take_name_as_version_0_10(debian)
    debian.put(KEEPALIVED, "the real program")
    assert debian.upgrade() == 0
    assert os.readlink(debian / KEEPALIVED) == DAEMON
    assert debian.remove(only_name=True) == 0
    assert (debian / KEEPALIVED).read_text() == "the real program"
    assert (debian / KEEPALIVED_INIT).read_text() == "the real script"
    assert (debian / KEEPALIVED_INIT).stat().st_mode & 0o777 == 0o755


REMOVED_PACKAGE = f"""Package: keepalived
Status: deinstall ok config-files
Version: 1
Architecture: all
Conffiles:
 {KEEPALIVED_INIT} {"0" * 32}
"""


@pytest.mark.parametrize("gives_name_back", [False, True])
@pytest.mark.parametrize(
    ("status", "program", "has_program", "stays"),
    [
        ("", KEEPALIVED, False, False),
        (REMOVED_PACKAGE, KEEPALIVED, False, True),
        ("", KEEPALIVED, True, True),
        ("", "/usr/local/sbin/keepalived", False, True),
    ],
    ids=["purged", "removed", "built for /usr", "built for /usr/local"],
)
def test_the_saved_init_script_goes_after_a_purge(
    debian: System, status: str, program: str, has_program: bool, stays: bool, gives_name_back: bool
) -> None:
    """Otherwise dpkg asks about it at the installation of a later version."""
    debian.add_package()
    script = f"#!/bin/sh\nDAEMON={program}\n"
    debian.put(KEEPALIVED_INIT, script)
    assert debian.take_name() == 0
    debian.put("/var/lib/dpkg/status", status)
    if not has_program:
        (debian / f"{KEEPALIVED}.distrib").unlink()
    assert (debian.remove(only_name=True) if gives_name_back else debian.upgrade()) == 0
    assert (script in [file.read_text() for file in (debian / "/etc/init.d").iterdir()]) == stays


def test_a_diversion_of_the_operator_is_used(debian: System, capsys: pytest.CaptureFixture[str]) -> None:
    debian.dpkg_divert("--local", "--no-rename", "--divert", f"{KEEPALIVED}.real", "--add", KEEPALIVED)
    debian.put(f"{KEEPALIVED}.real", "the real program")
    debian.put(KEEPALIVED, "a wrapper")
    before = debian.contents()
    assert debian.take_name() == REFUSED
    assert f"{KEEPALIVED} exists already" in capsys.readouterr().err
    assert debian.contents() == before
    (debian / KEEPALIVED).unlink()
    assert debian.take_name() == 0
    assert debian.remove() == 0
    assert (debian / KEEPALIVED).read_text() == "the real program"


@pytest.mark.parametrize("path", [KEEPALIVED, KEEPALIVED_INIT])
def test_a_diversion_of_another_package_stays(debian: System, path: str) -> None:
    """dpkg-divert refuses to remove it, which must not stop the way back."""
    debian.dpkg_divert("--package", "site", "--no-rename", "--divert", f"{path}.site", "--add", path)
    debian.put(f"{path}.site", "the real file")
    before = debian.contents(), debian.dpkg_divert("--list")
    assert debian.take_name() == 0
    assert debian.remove() == 0
    assert (debian.contents(), debian.dpkg_divert("--list")) == before


def test_a_diverted_init_script_is_not_overwritten(debian: System) -> None:
    debian.dpkg_divert("--local", "--no-rename", "--divert", f"{KEEPALIVED_INIT}.real", "--add", KEEPALIVED_INIT)
    debian.put(f"{KEEPALIVED_INIT}.real", "the real script")
    debian.put(KEEPALIVED_INIT, "the script of the operator")
    before = debian.contents(), debian.dpkg_divert("--list")
    assert debian.take_name() == 0
    assert debian.remove() == 0
    assert (debian.contents(), debian.dpkg_divert("--list")) == before


@pytest.mark.parametrize("package_comes_later", [False, True])
def test_without_dpkg_the_programs_of_the_package_stay(
    system: System, package_comes_later: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    (system / "/etc/rc.d").mkdir(parents=True)
    if package_comes_later:
        assert system.take_name() == 0
    system.add_package()
    assert system.take_name() == 0
    assert f"CAUTION: {KEEPALIVED} is still the real keepalived" in capsys.readouterr().out
    for link in (RENAMED_PROGRAM, "/usr/local/sbin/keepalived", "/usr/local/bin/genhash"):
        assert os.readlink(system / link) == DAEMON
    assert (system / KEEPALIVED).read_text() == (system / GENHASH).read_text() == "the real program"
    assert system.remove() == 0
    assert set(system.contents()) == {system / path for path in (KEEPALIVED, GENHASH, KEEPALIVED_INIT)}


def added_settings(system: System) -> list[str]:
    file = system / drop_ins.PROGRAM_FILE
    return file.read_text().partition("[Service]\n")[2].splitlines() if file.exists() else []


def overrides_start(system: System) -> bool:
    return "ExecStart=" in added_settings(system)


def test_the_unit_of_a_role_is_accepted(debian: System, capsys: pytest.CaptureFixture[str]) -> None:
    debian.put(KEEPALIVED_UNIT, f"[Service]\nExecStart={KEEPALIVED} -D\n")
    assert debian.take_name() == 0
    assert f"CAUTION: pyvrrpd runs with the settings of {KEEPALIVED_UNIT}" in capsys.readouterr().out
    assert not overrides_start(debian), "the diversion is enough, and the role can change options"


@pytest.mark.parametrize(
    ("path", "lines", "expected"),
    [
        (KEEPALIVED_UNIT, "ExecStart=/usr/sbin/keepalived $OPTIONS", "{} $OPTIONS"),
        (KEEPALIVED_UNIT, "ExecStart = /usr/local/sbin/keepalived \\\n-D\n#ExecStart=/sbin/keepalived", "{}  -D"),
        (f"{drop_ins.KEEPALIVED}/a.conf", "ExecStart=\nExecStart=-/bin/nice /sbin/keepalived -n", "-/bin/nice {} -n"),
    ],
)
def test_a_line_that_would_start_keepalived_is_overridden(system: System, path: str, lines: str, expected: str) -> None:
    system.add_package()
    system.put("/usr/local/sbin/keepalived", "a build from source")
    system.put(path, f"[Service]\n{lines}\n")
    before = system.contents()
    assert system.take_name() == 0
    first = system.contents()
    assert system.upgrade() == 0
    assert system.contents() == first
    line = expected.format(RENAMED_PROGRAM)
    assert (system / drop_ins.PROGRAM_FILE).read_text().endswith(f"\nExecStart=\nExecStart={line}\n")
    assert system.remove(only_name=True) == 0
    assert not (system / drop_ins.PROGRAM_FILE).exists()
    assert system.remove() == 0
    assert system.contents() == before


def test_a_line_with_our_link_is_overridden_only_after_the_package_has_replaced_it(system: System) -> None:
    """An override would hide later changes of the options."""
    system.put(KEEPALIVED_UNIT, f"[Service]\nExecStart={KEEPALIVED} -D\n")
    assert system.take_name() == 0
    assert not overrides_start(system)
    system.add_package()
    assert system.upgrade() == 0
    assert overrides_start(system)


def test_the_last_drop_in_decides_what_the_service_starts(system: System) -> None:
    system.add_package()
    system.put(KEEPALIVED_UNIT, f"[Service]\nExecStart={KEEPALIVED} -n -f /unit\n")
    for folder, name in ((drop_ins.OWN, "b"), (drop_ins.KEEPALIVED, "a")):
        system.put(f"{folder}/{name}.conf", f"[Service]\nExecStart=\nExecStart={KEEPALIVED} -n -f /{name}\n")
    assert system.take_name() == 0
    assert added_settings(system)[-1] == f"ExecStart={RENAMED_PROGRAM} -n -f /b"


NOTIFY = "NotifyAccess=main"
STOP = "ExecStop=/bin/sh -c 'kill $MAINPID; while kill -0 $MAINPID 2>/dev/null; do sleep 0.05; done'"
RELEASE = f"ExecStopPost=-{DAEMON} --release"


@pytest.mark.parametrize(
    ("unit", "expected"),
    [
        ("Type=forking; ExecStart={} $OPTIONS", [NOTIFY, STOP, f"{RELEASE} $OPTIONS"]),
        ("KillMode=process; ExecStart=-{} -Dn -f /a.conf", [NOTIFY, STOP, f"{RELEASE} -Dn -f /a.conf"]),
        ("Type=simple; ExecStart={} $OPTIONS", [NOTIFY, STOP, f"{RELEASE} $OPTIONS"]),
        ("Type=notify; ExecStart={} --dont-fork", [STOP, f"{RELEASE} --dont-fork"]),
        ("Type=notify; Environment=OPTIONS=-n; ExecStart={} $OPTIONS", [STOP, f"{RELEASE} $OPTIONS"]),
        ("Type=forking; NotifyAccess=all; ExecStart={}; ExecStop=/stop; ExecStopPost=/log", [RELEASE]),
        (
            "ExecStart=/bin/ip netns exec a {} -n",
            [NOTIFY, STOP, f"ExecStopPost=-/bin/ip netns exec a {DAEMON} --release -n"],
        ),
        # The service ends at the fork, and the daemon continues.
        ("KillMode=process; ExecStart=/bin/nice -n 5 {} -D", [NOTIFY]),
        # With --release, the first one would start a daemon, and the second one would repeat a step of the start.
        ("ExecStart=@{} keepalived -n", [NOTIFY]),
        ("ExecStart=/bin/sh -c '/prepare && exec {} -n'", [NOTIFY]),
    ],
)
def test_the_unit_of_a_role_gets_what_it_lacks_and_keeps_its_type(
    system: System, unit: str, expected: list[str]
) -> None:
    system.put(KEEPALIVED_UNIT, "[Service]\n" + unit.format(KEEPALIVED).replace("; ", "\n"))
    before = system.contents()
    for _ in range(2):
        assert system.take_name() == 0
        assert added_settings(system) == expected
    assert system.remove() == 0
    assert system.contents() == before


@pytest.mark.parametrize(
    ("unit", "expected"),
    [
        ("ExecStart={} --dont-fork", [STOP]),
        ("Type=forking; ExecStart={}", [STOP, "ExecStart=", f"ExecStart={RENAMED_PROGRAM} --dont-fork"]),
    ],
)
def test_the_drop_in_of_the_former_guide_is_harmless(system: System, unit: str, expected: list[str]) -> None:
    system.put(KEEPALIVED_UNIT, "[Service]\n" + unit.format(KEEPALIVED).replace("; ", "\n"))
    system.put(f"{drop_ins.OWN}/role.conf", "[Service]\nType=notify\nExecStopPost=-/usr/bin/pyvrrpd --release\n")
    assert system.take_name() == 0
    assert added_settings(system) == expected


@pytest.mark.parametrize(
    ("drop_in", "expected"),
    [
        ("ExecStart=; ExecStart={} -D", ["ExecStart=", f"ExecStart={RENAMED_PROGRAM} -D --dont-fork"]),
        ("Type=forking; ExecStart=; ExecStart={} -D", ["WatchdogSec=0", NOTIFY]),
        ("Type=forking; ExecStart=; ExecStart=/opt/wrapper", ["WatchdogSec=0"]),
        ("Type=forking", ["Type=notify", NOTIFY]),
        ("ExecStart=; ExecStart={} -n -D", []),
        ("Restart=always", []),
    ],
)
def test_a_drop_in_for_a_forking_unit_works_with_ours(system: System, drop_in: str, expected: list[str]) -> None:
    """The package of RHEL 8 has such a unit. With ours, the start would fail, or the watchdog would end the daemon."""
    system.put(f"{drop_ins.KEEPALIVED}/override.conf", "[Service]\n" + drop_in.format(KEEPALIVED).replace("; ", "\n"))
    assert system.take_name() == 0
    assert added_settings(system) == expected


def test_a_wrapper_script_is_not_overridden(system: System) -> None:
    system.put("/usr/local/bin/keepalived", f'#!/bin/sh\nexec {KEEPALIVED} "$@"\n')
    system.put(KEEPALIVED_UNIT, "[Service]\nExecStart=/usr/local/bin/keepalived -D\n")
    assert system.take_name() == 0
    assert not (system / drop_ins.PROGRAM_FILE).exists()


def test_the_override_goes_when_its_cause_is_gone(system: System) -> None:
    system.add_package()
    system.put(KEEPALIVED_UNIT, f"[Service]\nExecStart={KEEPALIVED}\n")
    system.take_name()
    assert (system / drop_ins.PROGRAM_FILE).exists()
    (system / KEEPALIVED_UNIT).unlink()
    assert system.upgrade() == 0
    assert not (system / drop_ins.PROGRAM_FILE).exists()


def test_a_masked_service_is_refused(system: System, capsys: pytest.CaptureFixture[str]) -> None:
    (system / KEEPALIVED_UNIT).parent.mkdir(parents=True)
    (system / KEEPALIVED_UNIT).symlink_to("/dev/null")
    assert system.take_name() == REFUSED
    assert "Run this first: systemctl unmask keepalived\n" in capsys.readouterr().err
    assert list(system.contents()) == [system / KEEPALIVED_UNIT]


def test_the_unit_of_a_build_from_source_is_not_overwritten(system: System, capsys: pytest.CaptureFixture[str]) -> None:
    system.put(RENAMED_UNIT, "of make install")
    assert system.take_name() == REFUSED
    assert f"{RENAMED_UNIT} exists already" in capsys.readouterr().err
    assert list(system.contents()) == [system / RENAMED_UNIT]


def test_ps_shows_the_path_of_keepalived(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", [RENAMED_PROGRAM, "--dont-fork"])
    assert shown_command_line() == (KEEPALIVED, "--dont-fork")
