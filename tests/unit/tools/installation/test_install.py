"""`pyvrrp install`, with a root directory that is empty at first."""

from __future__ import annotations

import json
import os
import tomllib
from collections.abc import Callable
from pathlib import Path

import pytest

from pyvrrp.tools.installation import command, system_files
from pyvrrp.tools.installation.command import REFUSED, install, remove
from pyvrrp.tools.installation.installed import RECORD, Installed
from pyvrrp.tools.installation.system_files import (
    KEEPALIVED,
    KEEPALIVED_UNIT,
    LOCAL,
    NAME_FILE,
    NAME_FILES,
    RENAMED_PROGRAM,
    RENAMED_UNIT,
    InstallError,
    SystemFile,
    program_directory,
)

CONF = Path(__file__).parents[4] / "conf"
UNIT = "etc/systemd/system/pyvrrp.service"
ALIAS = "usr/local/lib/systemd/system/pyvrrp.service"
GENHASH = "/usr/bin/genhash"
IN_PATH = ("/usr/local/sbin/keepalived", "/usr/local/bin/genhash")
Run = Callable[..., str]


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    use_program(monkeypatch, "/opt/pyvrrp/bin")
    directory = tmp_path / "root"
    directory.mkdir()
    return directory


def use_program(monkeypatch: pytest.MonkeyPatch, directory: str) -> None:
    monkeypatch.setattr(command, "program_directory", lambda: Path(directory))


def write(root: Path, *, as_keepalived: bool = False) -> int:
    return install(write=True, as_keepalived=as_keepalived, root=str(root))


def files(root: Path) -> set[str]:
    return {str(path.relative_to(root)) for path in root.rglob("*") if path.is_symlink() or not path.is_dir()}


def test_lists_and_writes_nothing_without_yes(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert install(write=False, as_keepalived=True, root=str(root)) == 0
    listed = capsys.readouterr().out
    assert f"write     {RENAMED_UNIT}\n" in listed
    assert f"/opt/pyvrrp/bin/pyvrrp install --as-keepalived --root {root} --yes" in listed
    assert list(root.iterdir()) == []


def test_writes_each_file_once(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert write(root) == 0
    assert "ExecStart=/opt/pyvrrp/bin/pyvrrpd --dont-fork" in (root / UNIT).read_text()
    assert os.readlink(root / "usr/local/bin/pyvrrp") == "/opt/pyvrrp/bin/pyvrrp"
    rules = (root / "usr/local/share/pyvrrp/firewall/pyvrrp.rules.v4").read_text()
    assert "< /usr/local/share/pyvrrp/firewall/pyvrrp.rules.v4" in rules
    capsys.readouterr()
    assert write(root) == 0
    assert {line.split()[0] for line in capsys.readouterr().out.splitlines()} == {"unchanged"}


def test_every_file_in_conf_is_installed() -> None:
    """If this fails, add the new file to `system_files.FILES`, to pyproject.toml and to docs/install.md."""
    sources = {str(path.relative_to(CONF)) for path in CONF.rglob("*") if path.is_file()}
    ours = {
        source
        for source in sources
        if "__pycache__" not in source
        and source not in ("constraints.txt", "make.py", "hatch_build.py")
        and not source.startswith(("container/", "deb/", "rpm/", "release/", "package/", "pages/"))
    }
    assert ours == {*system_files.FILES, *NAME_FILES}
    project = tomllib.loads((CONF.parent / "pyproject.toml").read_text())
    included = project["tool"]["hatch"]["build"]["targets"]["wheel"]["force-include"]
    assert {f"conf/{source.partition('/')[0]}" for source in ours} == included.keys()


def test_updates_its_own_files(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write(root, as_keepalived=True)
    use_program(monkeypatch, "/usr/local/bin")
    assert write(root) == 0
    assert "ExecReload=/usr/local/bin/pyvrrp " in (root / RENAMED_UNIT[1:]).read_text()
    assert os.readlink(root / KEEPALIVED[1:]) == "/usr/local/bin/pyvrrpd"
    assert not (root / "usr/local/bin/pyvrrp").is_symlink(), "pip has put the program there"


def test_an_upgrade_moves_the_policy_for_d_bus_away_from_the_path_of_keepalived(root: Path) -> None:
    installed = Installed(str(root))
    former = SystemFile("/etc/dbus-1/system.d/org.keepalived.Vrrp1.conf", "of version 0.10.0")
    installed.carry_out(installed.additions([former]))
    assert write(root) == 0
    (policy,) = (root / "etc/dbus-1/system.d").iterdir()
    assert policy.name == "pyvrrp.conf"
    assert '<allow own="org.keepalived.Vrrp1"/>' in policy.read_text()


def test_the_sample_is_not_the_configuration(root: Path) -> None:
    """keepalived.service starts if the file is not empty, and waits for ever if it has only comments."""
    assert write(root) == 0
    configuration = root / "etc/keepalived/keepalived.conf"
    assert (configuration.read_text(), configuration.stat().st_mode & 0o777) == ("", 0o640)
    sample = root / "usr/local/share/pyvrrp/keepalived.conf"
    assert "#vrrp_instance" in sample.read_text()
    assert sample.stat().st_mode & 0o777 == 0o644


def test_an_upgrade_keeps_the_former_sample(root: Path) -> None:
    """A site that starts the daemon with -f has never changed it. Its copy of the unit needs a file with content."""
    installed = Installed(str(root))
    former = SystemFile("/etc/keepalived/keepalived.conf", "# the sample of version 0.10.0\n")
    installed.carry_out(installed.additions([former]))
    assert write(root) == 0
    assert (root / former.path[1:]).read_text() == former.text
    assert remove(as_keepalived=False, root=str(root)) == 0
    assert files(root) == set()


def test_keeps_what_an_operator_changed(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    configuration = root / "etc/keepalived/keepalived.conf"
    configuration.parent.mkdir(parents=True)
    configuration.write_text("mine")
    write(root)
    (root / UNIT).write_text("mine too")
    modules = root / "etc/modules-load.d/pyvrrp.conf"
    modules.unlink()
    modules.symlink_to("/srv/modules.conf")
    capsys.readouterr()
    assert write(root) == 0
    said = capsys.readouterr().out
    for path in ("keepalived/keepalived.conf", "systemd/system/pyvrrp.service", "modules-load.d/pyvrrp.conf"):
        assert f"kept      /etc/{path}\n" in said
    assert remove(as_keepalived=False, root=str(root)) == 0
    assert files(root) == {"etc/keepalived/keepalived.conf", UNIT, "etc/modules-load.d/pyvrrp.conf"}
    assert "left      /etc/systemd/system/pyvrrp.service\n" in capsys.readouterr().out
    assert configuration.read_text() == "mine"


def test_the_init_script_of_the_keepalived_package_is_replaced_and_restored(root: Path) -> None:
    """It reports success, but does not find a Python program."""
    script = root / "etc/init.d/keepalived"
    script.parent.mkdir(parents=True)
    script.write_text("of the package")
    write(root)
    assert not system_files.leads_to_pyvrrp(str(script))
    for _ in range(2):
        write(root, as_keepalived=True)
        assert "/opt/pyvrrp/bin/pyvrrp reload" in script.read_text()
        assert script.stat().st_mode & 0o777 == 0o755
    remove(as_keepalived=True, root=str(root))
    assert [path.read_text() for path in script.parent.iterdir()] == ["of the package"]


def test_settings_of_the_keepalived_service_are_named(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(root)
    assert "CAUTION" not in capsys.readouterr().out
    drop_in = root / "etc/systemd/system/keepalived.service.d/override.conf"
    drop_in.parent.mkdir()
    drop_in.write_text("[Service]\nEnvironment=A=1\n")
    write(root)
    said = capsys.readouterr().out
    assert "/etc/systemd/system/keepalived.service.d/override.conf changes the service of keepalived only" in said


def test_the_service_reads_the_options_of_keepalived(root: Path) -> None:
    """keepalived's own unit has KEEPALIVED_OPTIONS and /etc/sysconfig, that of Debian DAEMON_ARGS and /etc/default."""
    write(root)
    unit = (root / UNIT).read_text().splitlines()
    files = [line.partition("=-")[2] for line in unit if line.startswith("EnvironmentFile=")]
    assert files == ["/etc/sysconfig/keepalived", "/etc/default/keepalived", "/etc/default/pyvrrp"]
    assert "ExecStart=/opt/pyvrrp/bin/pyvrrpd --dont-fork $KEEPALIVED_OPTIONS $DAEMON_ARGS" in unit
    assert "Environment=KEEPALIVED_OPTIONS= DAEMON_ARGS=" in unit, "systemd 257 warns about a variable that is not set"


def test_removal_leaves_nothing_behind(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (root / "etc").mkdir()
    write(root, as_keepalived=True)
    assert remove(as_keepalived=False, root=str(root)) == 0
    assert list(root.rglob("*")) == [root / "etc"]
    capsys.readouterr()
    assert remove(as_keepalived=False, root=str(root)) == 0
    assert capsys.readouterr().out == "There is nothing to remove.\n"


def test_takes_the_name_keepalived_and_gives_it_back(root: Path) -> None:
    write(root)
    before, entries = files(root), set(root.rglob("*"))
    assert write(root, as_keepalived=True) == 0
    added = (
        RENAMED_PROGRAM,
        KEEPALIVED,
        GENHASH,
        *IN_PATH,
        RENAMED_UNIT,
        f"/{ALIAS}",
        *NAME_FILES.values(),
    )
    assert files(root) ^ before == {UNIT, f"{RENAMED_UNIT[1:]}.d", *(path[1:] for path in added)}
    assert os.readlink(root / ALIAS) == "keepalived.service"
    settings = [line for line in (root / ALIAS).read_text().splitlines() if not line.startswith("#")]
    assert not [line for line in settings if "keepalived.service" in line]
    assert "After=network-online.target systemd-modules-load.service" in settings
    assert f"ExecStart={RENAMED_PROGRAM} --dont-fork $KEEPALIVED_OPTIONS $DAEMON_ARGS" in settings
    assert all(system_files.leads_to_pyvrrp(f"{root}{path}") for path in added)
    assert os.readlink(root / KEEPALIVED[1:]) == "/opt/pyvrrp/bin/pyvrrpd"
    assert remove(as_keepalived=True, root=str(root)) == 0
    assert set(root.rglob("*")) == entries
    assert "\nConflicts=keepalived.service\n" in (root / UNIT).read_text()


def write_as_version_0_2(root: Path) -> None:
    write(root)
    installed = Installed(str(root))
    shell, link = SystemFile(KEEPALIVED_UNIT, "shell"), SystemFile(KEEPALIVED, link="/opt/old/pyvrrpd")
    installed.carry_out(installed.additions([link, shell, SystemFile(NAME_FILE, "drop-in")]))


@pytest.mark.parametrize("kind", ["multi-user.target.wants", "web.service.requires"])
def test_the_start_at_boot_moves_with_the_name(root: Path, kind: str) -> None:
    write(root)
    directory = (root / UNIT).with_name(kind)
    directory.mkdir()
    (directory / "pyvrrp.service").symlink_to(f"/{UNIT}")
    write(root, as_keepalived=True)
    assert {link.name: os.readlink(link) for link in directory.iterdir()} == {"keepalived.service": RENAMED_UNIT}
    assert remove(as_keepalived=False, root=str(root)) == REFUSED
    remove(as_keepalived=True, root=str(root))
    assert {link.name: os.readlink(link) for link in directory.iterdir()} == {"pyvrrp.service": f"/{UNIT}"}


def test_the_name_of_an_earlier_version_is_given_back(root: Path) -> None:
    write(root)
    before = files(root)
    write_as_version_0_2(root)
    assert remove(as_keepalived=True, root=str(root)) == 0
    assert files(root) == before


@pytest.mark.parametrize("path", [f"/{UNIT}", KEEPALIVED_UNIT])
def test_an_upgrade_changes_nothing_if_a_changed_unit_would_hide_the_new_one(
    root: Path, path: str, capsys: pytest.CaptureFixture[str]
) -> None:
    write_as_version_0_2(root)
    (root / path[1:]).write_text("mine")
    before = files(root)
    assert write(root) == REFUSED
    assert f"delete {path}, and run: pyvrrp install --as-keepalived --yes" in capsys.readouterr().err
    assert files(root) == before
    (root / path[1:]).unlink()
    assert write(root) == 0
    assert not [name for name in files(root) if name.startswith("etc/systemd/system/")]


def test_a_copy_of_the_renamed_unit_is_accepted(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """As `systemctl edit --full keepalived` writes it."""
    write(root, as_keepalived=True)
    (root / KEEPALIVED_UNIT[1:]).parent.mkdir()
    (root / KEEPALIVED_UNIT[1:]).write_text("mine")
    assert write(root) == 0
    assert remove(as_keepalived=True, root=str(root)) == 0
    assert f"CAUTION: {KEEPALIVED_UNIT} changes the service of keepalived only" in capsys.readouterr().out


def read_by_systemd_239(root: Path) -> list[str]:
    """Return the texts of the drop-ins of the real name. A file in /etc hides one with the same name."""
    paths = [path for unit in (RENAMED_UNIT, KEEPALIVED_UNIT) for path in Path(f"{root}{unit}.d").glob("*.conf")]
    return sorted(path.read_text() for path in {path.name: path for path in paths}.values())


def write_drop_in(root: Path, unit: str, name: str) -> None:
    path = root / f"etc/systemd/system/{unit}.service.d/{name}.conf"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"{unit} {name}")


@pytest.mark.parametrize("before", [(), ("pyvrrp",), ("keepalived",), ("pyvrrp", "keepalived")])
def test_systemd_239_reads_earlier_and_later_drop_ins(root: Path, before: tuple[str, ...]) -> None:
    for unit in before:
        write_drop_in(root, unit, "override")
    write(root)
    entries = files(root)
    for _ in range(2):
        assert write(root, as_keepalived=True) == 0
    write_drop_in(root, "pyvrrp", "hardened")
    assert read_by_systemd_239(root) == sorted(["pyvrrp hardened", *(f"{unit} override" for unit in before)])
    remove(as_keepalived=True, root=str(root))
    assert files(root) == {*entries, f"{UNIT}.d/hardened.conf"}


@pytest.mark.parametrize("has_foreign_file", [False, True])
def test_an_upgrade_replaces_the_former_directory_of_links(root: Path, has_foreign_file: bool) -> None:
    for unit in ("pyvrrp", "keepalived"):
        write_drop_in(root, unit, "override")
    installed = Installed(str(root))
    link = SystemFile(f"{RENAMED_UNIT}.d/override.pyvrrp.conf", link=f"/{UNIT}.d/override.conf")
    installed.carry_out(installed.additions([*system_files.name_files(LOCAL, "/opt/pyvrrp/bin/pyvrrpd"), link]))
    if has_foreign_file:
        Path(f"{root}{RENAMED_UNIT}.d/mine.conf").write_text("mine")
    assert write(root) == 0
    write_drop_in(root, "pyvrrp", "hardened")
    further = "mine" if has_foreign_file else "pyvrrp hardened"
    assert read_by_systemd_239(root) == ["keepalived override", further, "pyvrrp override"]


@pytest.mark.parametrize(
    ("system", "mode"),
    [("debian", "control-group"), ("ubuntu", "control-group"), ("rhel", "process"), ("suse", "process")],
)
def test_the_kill_mode_is_that_of_keepalived_on_this_system(
    root: Path, system: str, mode: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("platform.freedesktop_os_release", lambda: {"ID": "derived", "ID_LIKE": system})
    write(root)
    assert f"\nKillMode={mode}\n" in (root / UNIT).read_text()
    write(root, as_keepalived=True)
    assert f"\nKillMode={mode}\n" in (root / ALIAS).read_text()


def test_both_names_share_the_drop_ins_of_pyvrrp(root: Path) -> None:
    """Otherwise, a later `systemctl edit` would write an override.conf that hides the existing one."""
    drop_in = root / f"{UNIT}.d/override.conf"
    drop_in.parent.mkdir(parents=True)
    drop_in.write_text("mine")
    write(root)
    before = files(root)
    for _ in range(2):
        write(root, as_keepalived=True)
        assert drop_in.samefile(f"{root}{KEEPALIVED_UNIT}.d/override.conf")
        assert read_by_systemd_239(root) == ["mine"]
    remove(as_keepalived=True, root=str(root))
    assert files(root) == before


def test_rhel_without_chkconfig_gets_no_init_script(root: Path) -> None:
    (root / "etc/rc.d").mkdir(parents=True)
    assert write(root, as_keepalived=True) == 0
    assert not (root / "etc/init.d").exists()


def test_does_not_remove_the_unit_of_an_enabled_service(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(root)
    wants = (root / UNIT).with_name("multi-user.target.wants")
    wants.mkdir()
    (wants / "pyvrrp.service").symlink_to(f"/{UNIT}")
    assert remove(as_keepalived=False, root=str(root)) == REFUSED
    assert "Run this first: systemctl disable --now pyvrrp" in capsys.readouterr().err
    assert (root / UNIT).exists()


def test_remembers_the_files_that_were_written_before_an_error(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (root / "etc").write_text("not a directory")
    assert write(root) == REFUSED
    assert f"{root}/etc" in capsys.readouterr().err
    assert set(json.loads((root / RECORD[1:]).read_text())["files"]) == {
        "/usr/local/bin/pyvrrp",
        "/usr/local/bin/pyvrrpd",
    }


def test_a_missing_root_is_an_error(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert write(root / "a/b") == REFUSED
    assert f"{root}/a/b is not a directory" in capsys.readouterr().err


def test_a_damaged_record_is_an_error(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(root)
    (root / RECORD[1:]).write_text("[]")
    assert write(root) == REFUSED
    assert "Delete it and run the command again" in capsys.readouterr().err


@pytest.fixture
def programs(tmp_path: Path) -> Callable[[str], Path]:
    def create(name: str) -> Path:
        directory = tmp_path / name
        directory.mkdir(parents=True)
        for program in ("pyvrrp", "pyvrrpd"):
            (directory / program).touch()
        return directory

    return create


def test_finds_the_program_behind_a_link(
    programs: Callable[[str], Path], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As pipx and uv create it in ~/.local/bin."""
    link = tmp_path / "link"
    link.symlink_to(programs("venv/bin") / "pyvrrp")
    monkeypatch.setattr("sys.argv", [str(link)])
    assert program_directory() == tmp_path / "venv/bin"


@pytest.mark.parametrize(("name", "reason"), [("a b/bin", "cannot start a program"), (".cache/uv/bin", "is a cache")])
def test_refuses_paths_that_a_service_cannot_use(
    programs: Callable[[str], Path], name: str, reason: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.argv", [str(programs(name) / "pyvrrp")])
    with pytest.raises(InstallError, match=reason):
        program_directory()


def test_refuses_the_name_with_a_changed_unit_that_could_not_start(
    root: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    write(root)
    (root / UNIT).write_text(f"{(root / UNIT).read_text()}# mine\n")
    assert write(root, as_keepalived=True) == REFUSED
    assert f"/{UNIT} was changed, and does not work under the name keepalived" in capsys.readouterr().err
    assert write(root) == 0
