"""`pyvrrp init --service`: which tracker it writes, and what it says. tests/topology/manual runs the files."""

from __future__ import annotations

import os
import re
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.model.config import Config
from pyvrrp.tools.diagnosis.check import against_other, examine
from pyvrrp.tools.init import service as init_service
from tests.unit.cli.helpers.commands import COMMAND, VIP, in_namespace, init
from tests.unit.config.helpers.files import source

SYSTEMCTL = """#!/bin/sh
case $3 in
shop.service | store.service) printf 'Id=shop.service\\nLoadState=loaded\\nType=simple\\n' ;;
shop@eu.service | haproxy.service) printf 'Id=%s\\nLoadState=loaded\\nType=notify\\n' $3 ;;
vpn.service) printf 'Id=vpn.service\\nLoadState=loaded\\nType=oneshot\\n' ;;
blog.service) printf 'Id=blog.service\\nLoadState=loaded\\nSourcePath=/etc/containers/systemd/blog.container\\n' ;;
mysql.service) printf 'Id=mariadb.service\\nLoadState=loaded\\nType=notify\\n' ;;
*) printf 'Id=%s\\nLoadState=not-found\\nType=\\n' $3 ;;
esac
"""


@pytest.fixture(autouse=True)
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It has systemd with a few units, and runs nginx."""
    (tmp_path / "systemctl").write_text(SYSTEMCTL)
    (tmp_path / "systemctl").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(init_service.processlist, "process_name", lambda pid: b"nginx")
    monkeypatch.setattr(init_service, "which", lambda *_, **__: None)


def config_of(path: Path) -> Config:
    loaded = load(source(path.read_text()))
    assert loaded.problems == ()
    return loaded.config


def tracked(path: Path) -> list[str]:
    config = config_of(path)
    (instance,) = config.vrrp_instances
    names = [process.process[0] for process in config.track_processes] + [unit.unit for unit in config.track_units]
    assert len(instance.track_process) + len(instance.track_unit) == len(names)
    return names


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "tracks", "enables"),
    [
        ("haproxy", "haproxy", "haproxy"),
        ("HAProxy", "haproxy", "haproxy"),
        ("nginx.service", "nginx", "nginx"),
        ("bind9", "named", "named"),
        ("httpd@blog", "httpd", "httpd@blog"),
        ("shop", "shop.service", "shop"),
        ("store", "shop.service", "shop"),
        ("shop@eu", "shop@eu.service", "shop@eu"),
        ("a-program-with-a-long-name", "a-program-with-", "a-program-with-a-long-name"),
        ("include", "include", "include"),
        ("weight", "weight", "weight"),
    ],
)
def test_the_tracker_of_a_service(tmp_path: Path, name: str, tracks: str, enables: str) -> None:
    first, second = tmp_path / "a.conf", tmp_path / "b.conf"
    done = init(first, second, *VIP, "--service", name)
    assert done.exit_code == 0, done.stderr
    assert tracked(first) == tracked(second) == [tracks]
    assert against_other(str(first), [str(second)]) == ()
    assert f"\n     systemctl enable {enables}\n" in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("more", ["--service haproxy", "--server 192.0.2.21:80"])
def test_a_pair_has_a_key_of_its_own(tmp_path: Path, more: str) -> None:
    """So neither check nor doctor has a notice about keep_connections."""
    paths = [tmp_path / name for name in "abcd"]
    for pair in (paths[:2], paths[2:]):
        assert init(*pair, *VIP, *more.split()).exit_code == 0
    a, b, c, _ = (config_of(path).vrrp_instances[0].auth_hmac for path in paths)
    assert a == b != c
    assert [problem for problem in examine(str(paths[0]), advice=True) if "connections" in problem.message] == []


def test_an_alias_of_a_database_gets_the_check_of_its_unit(tmp_path: Path) -> None:
    init(tmp_path / "a.conf", *VIP, "--service", "mysql")
    (script,) = config_of(tmp_path / "a.conf").vrrp_scripts
    assert script.name == "mariadb_accepts_writes"


def test_a_password_replaces_the_key(tmp_path: Path) -> None:
    init(tmp_path / "a", tmp_path / "b", *VIP, "--service", "nginx", "--password", "secret")
    assert config_of(tmp_path / "a").vrrp_instances[0].auth_hmac is None


def test_the_last_commands_are_those_of_the_manual(tmp_path: Path) -> None:
    page = (Path(__file__).parents[4] / "docs/haproxy.md").read_text()
    (block,) = re.findall(r"```sh\n(sysctl .*?)```", page, re.DOTALL)
    said = init(tmp_path / "a.conf", tmp_path / "b.conf", *VIP, "--service", "haproxy").stdout
    (printed,) = re.findall(r"On each director, run as root:\n((?: {5}.*\n)+)", said)
    assert [line.strip() for line in printed.splitlines()] == block.splitlines()


def test_several_services(tmp_path: Path) -> None:
    init(tmp_path / "a.conf", *VIP, *(f"--service={name}" for name in ("shop", "bind9", "named", "nginx")))
    assert tracked(tmp_path / "a.conf") == ["named", "nginx", "shop.service"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    ["", "a b", "a\n}", "$(id)", "a;b", "a#b", 'a"', "-x", "@a", "a@", "/usr/sbin/nginx", "ngïnx", "\x1b[2J", "a" * 200,
     "nginx.socket", "pyvrrp", "keepalived.service"],
)  # fmt: skip
def test_names_that_are_refused(tmp_path: Path, name: str) -> None:
    done = init(tmp_path / "a.conf", *VIP, f"--service={name}")
    assert done.exit_code == 2
    assert "--service" in done.stderr
    assert "\x1b[2J" not in done.stderr
    assert not (tmp_path / "a.conf").exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("haprxy", "`haprxy` does not run on this machine now. Did you mean haproxy?"),
        ("vpn", "stays active when a program dies"),
        ("unbound", "its UDP answers can come from the director's own address"),
        ("kamailio", "its UDP answers can come from the director's own address"),
        ("mongodb", "read-only replica"),
        ("shop", "install the package dbus"),
    ],
)
def test_warnings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, words: str) -> None:
    monkeypatch.setattr(init_service, "_SYSTEM_BUS", str(tmp_path / "none"))
    assert words in " ".join(init(tmp_path / "a.conf", *VIP, "--service", name).stdout.split())


def test_without_systemd_the_process_is_tracked(tmp_path: Path) -> None:
    (tmp_path / "systemctl").write_text("#!/bin/sh\nexit 1\n")
    init(tmp_path / "a.conf", *VIP, "--service", "shop.service")
    assert tracked(tmp_path / "a.conf") == ["shop"]


@pytest.mark.slow
@pytest.mark.parametrize(("answers", "names"), [("a b\nnginx\n", ["nginx"]), ("\n", []), ("no\n", []), ("", [])])
def test_the_question(tmp_path: Path, answers: str, names: list[str]) -> None:
    done = init(tmp_path / "a.conf", answers=f"192.0.2.10/24\neth0\n\n\n{answers}")
    assert done.exit_code == 0, done.stderr
    assert "such as haproxy [none]" in done.stdout
    assert tracked(tmp_path / "a.conf") == names


@pytest.mark.root
@pytest.mark.parametrize(("vip", "family"), [("192.0.2.10/24", "AF_INET"), ("fd00::10/64", "AF_INET6")])
def test_the_printed_command_lets_a_backup_bind_the_vip(tmp_path: Path, vip: str, family: str) -> None:
    bind = f"import socket; socket.socket(socket.{family}).bind(('{vip.partition('/')[0]}', 80))"
    script = f"""set -e
        mount -t tmpfs tmpfs /etc/sysctl.d
        ip link set lo up
        {COMMAND} init a.conf --interface eth0 --vip {vip} --service nginx | grep '^ *sysctl' | sh
        {COMMAND.split()[0]} -c "{bind}"
        grep -r ip_nonlocal_bind /etc/sysctl.d"""
    done = in_namespace(script, tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(("contained", "words"), [({7, 8}, "runs"), ({8}, "also runs")])
def test_a_process_in_a_container(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, contained: set[int], words: str
) -> None:
    monkeypatch.setattr(init_service.processlist, "process_ids", lambda: [7, 8])
    monkeypatch.setattr(init_service, "is_in_other_container", contained.__contains__)
    said = init(tmp_path / "a.conf", *VIP, "--service", "nginx", "--service", "haproxy").stdout
    assert f"`nginx` {words} in a container" in said
    assert init_service.RECIPE in " ".join(said.split())
    units = "haproxy" if contained == {7, 8} else "nginx haproxy"
    assert re.findall(r"systemctl (?:enable|restart) (\w.*)", said) == [units, units]


def test_a_unit_that_podman_generates_is_not_enabled(tmp_path: Path) -> None:
    said = init(tmp_path / "a.conf", *VIP, "--service", "blog").stdout
    assert tracked(tmp_path / "a.conf") == ["blog.service"]
    assert "systemctl enable blog" not in said


def test_the_steps_inside_the_image(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYVRRP_IMAGE", "1")
    monkeypatch.setattr(init_service, "sees_only_own_container", lambda: True)
    said = " ".join(init(tmp_path / "a.conf", tmp_path / "b.conf", *VIP, "--service", "caddy").stdout.split())
    assert "systemctl" not in said
    assert "--pid host" in said
    assert "doctor --before-start && docker compose up" in said
    assert "docker exec pyvrrp pyvrrp failover --test" in said
