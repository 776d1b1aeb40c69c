"""`pyvrrp server` with a running daemon."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Callable

import pytest

from pyvrrp.cli.drain import drain, drain_director, undrain
from pyvrrp.cli.server import change
from tests.topology.helpers.commands import restart
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root

CONF = (
    "virtual_server 192.0.2.10 80 {\nprotocol TCP\nlb_algo rr\nlb_kind NAT\nreal_server 192.0.2.21 80 {\nweight 3\n}\n"
    "real_server 192.0.2.22 80 {\n}\n}\n"
)
INCLUDE = "include pyvrrp-servers.conf\n"
Run = Callable[..., tuple[int, str, str]]


def weights(lab: Lab) -> dict[str, int]:
    (service,) = lab.daemons["d1"].part("lvs")["virtual_servers"]
    return {server["address"]: server["weight"] for server in service["real_servers"]}


def serving(lab: Lab) -> list[str]:
    (service,) = lab.daemons["d1"].part("lvs")["virtual_servers"]
    return [server["address"] for server in service["real_servers"] if server["in_pool"] and server["weight"]]


@pytest.fixture
def run(lab: Lab, capsys: pytest.CaptureFixture[str]) -> Run:
    def run(action: str, server: str, **options: object) -> tuple[int, str, str]:
        capsys.readouterr()
        wishes: dict[str, object] = {"virtual_server": None, "save": False, **options}
        socket = lab.daemons["d1"].socket
        status = change(action, server, socket=socket, netns=None, **wishes)  # type: ignore[arg-type]
        return (status, *capsys.readouterr())

    return run


def reload(lab: Lab) -> None:
    done = lab.daemons["d1"].log().count("Reload complete")
    lab.reload("d1")
    lab.until(lambda: lab.daemons["d1"].log().count("Reload complete") > done, what="d1 has reloaded")


def why_withdrawn(lab: Lab) -> str:
    (announcement,) = lab.daemons["d1"].part("lvs")["announcements"]
    reason: str = announcement["reason"]
    return reason


def test_a_drain_outlasts_a_restart(lab: Lab, run: Run, capsys: pytest.CaptureFixture[str]) -> None:
    lab.start("d1", OURS, CONF)
    wishes = {"socket": lab.daemons["d1"].socket, "netns": None}
    assert drain("192.0.2.21:80", virtual_server="192.0.2.10", wait=None, **wishes) == 0
    assert "until you run: pyvrrp undrain 192.0.2.21:80" in run("weight", "192.0.2.21:80", weight=5)[1]
    assert weights(lab) == {"192.0.2.21:80": 0, "192.0.2.22:80": 1}
    assert drain_director(wait=None, **wishes) == 1
    assert "no virtual server has the keyword announce" in capsys.readouterr().err
    lab.reload("d1", CONF.replace("protocol", "announce dev lo\nprotocol"))
    lab.until(lambda: lab.daemons["d1"].log().count("Reload complete"), what="d1 has reloaded")
    assert why_withdrawn(lab) == "IPVS is not available"
    assert drain_director(wait=None, **wishes) == 0
    assert why_withdrawn(lab) == "pyvrrp drain --director"
    lab.stop("d1")
    lab.start("d1", OURS, lab.daemons["d1"].conf.read_text())
    assert weights(lab) == {"192.0.2.21:80": 0, "192.0.2.22:80": 1}
    assert why_withdrawn(lab) == "pyvrrp drain --director"


def test_a_machine_is_drained_on_all_ports_and_the_other_director_is_named(
    lab: Lab, capsys: pytest.CaptureFixture[str]
) -> None:
    instance = "vrrp_instance web {\ninterface eth0\nvirtual_router_id 51\nvirtual_ipaddress { 192.0.2.10/24 }\n}\n"
    lab.start("d1", OURS, instance + CONF + CONF.replace(" 80 ", " 443 "))
    wishes = {"socket": lab.daemons["d1"].socket, "netns": None}

    def drained() -> list[tuple[str, str]]:
        services = lab.daemons["d1"].part("lvs")["virtual_servers"]
        return [
            (service["address"], each["address"])
            for service in services
            for each in service["real_servers"]
            if each["drained"]
        ]

    assert drain("192.0.2.21", virtual_server=None, wait=None, **wishes) == 0
    assert "there: pyvrrp drain 192.0.2.21\n" in capsys.readouterr().out
    both = [("192.0.2.10:80", "192.0.2.21:80"), ("192.0.2.10:443", "192.0.2.21:443")]
    assert drained() == both
    assert undrain("192.0.2.21", virtual_server="192.0.2.10:443", **wishes) == 0
    assert "run the same command there" in capsys.readouterr().out
    assert drained() == both[:1]
    assert undrain("192.0.2.21", virtual_server="192.0.2.10:443", **wishes) == 0
    assert "was not drained from 192.0.2.10:443" in capsys.readouterr().out
    assert undrain("192.0.2.21", **wishes) == 0
    assert drained() == []


def test_a_server_is_added_to_one_virtual_server(lab: Lab, run: Run) -> None:
    lab.start("d1", OURS, CONF + CONF.replace(" 80 ", " 443 "))
    status, _, errors = run("add", "192.0.2.23:80", virtual_server="192.0.2.10", weight=1)
    assert (status, "Choose one: 192.0.2.10:80, 192.0.2.10:443" in errors) == (1, True), errors
    assert run("add", "192.0.2.23:80", virtual_server="192.0.2.10:80", weight=1)[0] == 0
    services = lab.daemons["d1"].part("lvs")["virtual_servers"]
    assert [len(service["real_servers"]) for service in services] == [3, 2]


def test_a_new_server_is_checked_before_it_gets_connections(lab: Lab, run: Run) -> None:
    """A server with another address than the others answers: 127.0.0.2 does, and 127.0.0.3 does not."""
    lab.hosts["d1"].set_link("lo", up=True)
    checks = "TCP_CHECK {\nconnect_timeout 30\n}\n"
    conf = f"virtual_server 192.0.2.10 80 {{\ndelay_loop 60\nreal_server 127.0.0.1 8080 {{\n{checks}}}\n}}\n"
    lab.start("d1", OURS, conf)

    def alive(server: str) -> bool:
        (service,) = lab.daemons["d1"].part("lvs")["virtual_servers"]
        return next(bool(real["alive"]) for real in service["real_servers"] if real["address"] == server)

    with inside(lab.hosts["d1"].namespace):
        listener = socket.create_server(("127.0.0.2", 8080))
    # No check succeeds before the test has seen the first state.
    hold = "table ip hold { chain input { type filter hook input priority 0; ip daddr 127.0.0.2 drop; }; }"
    lab.hosts["d1"].run("nft", hold)
    with listener:
        for server in ("127.0.0.2:8080", "127.0.0.3:8080"):
            status, output, _ = run("add", server, virtual_server="192.0.2.10", weight=1)
            assert (status, "as soon as its health checks succeed" in output) == (0, True)
            assert not alive(server)
        lab.hosts["d1"].run("nft", "delete table ip hold")
        lab.until(lambda: alive("127.0.0.2:8080"), what="the check has succeeded")
        log = lab.daemons["d1"].log
        lab.until(lambda: "TCP_CHECK on service [127.0.0.3]" in log(), what="the other one has failed")
        assert not alive("127.0.0.3:8080")
        lab.daemons["d1"].conf.write_text(
            conf.replace("real_server", f"real_server 127.0.0.2 8080 {{\n{checks}}}\nreal_server")
        )
        reload(lab)
        assert alive("127.0.0.2:8080")


def test_the_last_server_that_works_is_named(lab: Lab, run: Run, capsys: pytest.CaptureFixture[str]) -> None:
    """127.0.0.2 answers health checks, and 127.0.0.3 does not."""
    lab.hosts["d1"].set_link("lo", up=True)
    server = "real_server 127.0.0.%d 8080 {\nTCP_CHECK {\nretry 1\ndelay_before_retry 1\n}\n}\n"
    with inside(lab.hosts["d1"].namespace):
        listener = socket.create_server(("127.0.0.2", 8080))
    with listener:
        conf = f"virtual_server 192.0.2.10 80 {{\nprotocol TCP\nlb_kind NAT\ndelay_loop 1\n{server % 2}{server % 3}}}\n"
        lab.start("d1", OURS, conf)
        log = lab.daemons["d1"].log
        lab.until(lambda: "Removing service [127.0.0.3]" in log(), what="127.0.0.3 is down")
        alone = "192.0.2.10:80 has no other server that takes new connections"
        wishes = {"socket": lab.daemons["d1"].socket, "netns": None}
        assert drain("127.0.0.3:8080", virtual_server=None, wait=None, **wishes) == 0
        assert alone not in capsys.readouterr().err
        assert drain("127.0.0.2:8080", virtual_server=None, wait=None, **wishes) == 1
        assert "To empty the pool on purpose, add --force" in " ".join(capsys.readouterr().err.split())
        assert drain("127.0.0.2:8080", virtual_server=None, wait=None, force=True, **wishes) == 0
        assert alone in capsys.readouterr().err
        assert undrain("127.0.0.2", **wishes) == 0
        for action, weight in (("weight", 0), ("remove", None)):
            status, _, errors = run(action, "127.0.0.2:8080", weight=weight)
            assert (status, "it is the last server" in " ".join(errors.split())) == (1, True), errors
            assert f"pyvrrp server {action} 127.0.0.2:8080: refused" in log()
        assert alone in run("weight", "127.0.0.2:8080", weight=0, force=True)[2]
        assert run("weight", "127.0.0.2:8080", weight=1)[2] == ""
        assert alone in run("remove", "127.0.0.2:8080", force=True)[2]
        assert run("add", "127.0.0.2:8080", virtual_server="192.0.2.10")[0] == 0
        lab.until(lambda: serving(lab) == ["127.0.0.2:8080"], what="it has passed its check again")
        with inside(lab.hosts["d1"].namespace):
            successor = socket.create_server(("127.0.0.2", 8081))
        with successor:
            assert "with weight 1" in run("add", "127.0.0.2:8081", virtual_server="192.0.2.10")[1]
            assert run("remove", "127.0.0.2:8080")[::2] == (0, ""), "it waits for the first check of the new one"
            assert serving(lab) == ["127.0.0.2:8081"]


def test_from_blue_to_green_on_a_full_disk(lab: Lab, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    """A restart hands over what is not saved, and a stop saves it as soon as there is space."""
    disk = lab.directory / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256k", "tmpfs", disk], check=True)
    try:
        monkeypatch.setenv("STATE_DIRECTORY", str(disk))
        (disk / "other").write_bytes(bytes(256 << 10))
        lab.start("d1", OURS, CONF)
        wishes = {"virtual_server": None, "wait": None, "socket": lab.daemons["d1"].socket, "netns": None}
        assert "A stop of the daemon forgets this" in run("add", "192.0.2.21:81", virtual_server="192.0.2.10")[2]
        assert drain("192.0.2.21:80", **wishes) == drain("192.0.2.22:80", **wishes) == 0
        assert run("remove", "192.0.2.21:80")[0] == 0
        green = {"192.0.2.21:81": 1, "192.0.2.22:80": 0}
        assert weights(lab) == green
        restart(lab)
        assert weights(lab) == green
        (disk / "other").unlink()
        lab.stop("d1")
        lab.start("d1", OURS, CONF)
        assert weights(lab) == green
        lab.stop("d1")
    finally:
        subprocess.run(["umount", "--lazy", disk], check=True)


def test_changes_with_and_without_save(lab: Lab, run: Run) -> None:
    file = lab.directory / "pyvrrp-servers.conf"
    lab.start("d1", OURS, CONF)
    configured = {"192.0.2.21:80": 3, "192.0.2.22:80": 1}

    status, output, errors = run("weight", "192.0.2.21:80", weight=7)
    assert (status, errors) == (0, "")
    assert output.startswith("192.0.2.21:80 changed in [192.0.2.10]:tcp:80. That lasts until the file changes this")
    assert run("add", "192.0.2.23:80", virtual_server="192.0.2.10", weight=2)[0] == 0
    assert run("remove", "192.0.2.21:80")[0] == 0
    reload(lab)
    assert weights(lab) == {"192.0.2.22:80": 1, "192.0.2.23:80": 2}
    lab.stop("d1")
    lab.start("d1", OURS, CONF)
    assert weights(lab) == {"192.0.2.22:80": 1, "192.0.2.23:80": 2}
    assert run("add", "192.0.2.21:80", virtual_server="192.0.2.10")[0] == 0
    assert "The pool has the servers of the file" in run("remove", "192.0.2.23:80")[1]
    assert weights(lab) == configured

    # Without the include, nothing is changed.
    status, output, errors = run("weight", "192.0.2.21:80", weight=7, save=True)
    assert (status, output) == (1, "")
    assert "run the command again: include pyvrrp-servers.conf" in errors
    assert (weights(lab), file.exists()) == (configured, False)

    lab.daemons["d1"].conf.write_text(CONF + INCLUDE)
    assert run("weight", "192.0.2.21:80", weight=7, save=True)[::2] == (0, "")
    assert run("add", "192.0.2.23:80", virtual_server="192.0.2.10:80", weight=2, save=True)[::2] == (0, "")
    assert run("remove", "192.0.2.22:80", save=True)[1] == (
        f"192.0.2.22:80 removed from [192.0.2.10]:tcp:80. Saved in {file}\n"
    )
    assert run("weight", "192.0.2.21:80", weight=8, save=True)[0] == 0
    changed = {"192.0.2.21:80": 8, "192.0.2.23:80": 2}
    assert weights(lab) == changed
    reload(lab)
    assert weights(lab) == changed

    before = file.read_text()
    for action, server, options, message in (
        ("remove", "192.0.2.99:80", {}, "there is no real server 192.0.2.99:80; the configuration has 192.0.2.21:80"),
        ("add", "192.0.2.23:80", {"virtual_server": "192.0.2.10", "weight": 1}, "is a real server of"),
        ("add", "192.0.2.24:80", {"virtual_server": "192.0.2.11", "weight": 1}, "there is no virtual server"),
        ("add", "[fd00::1]:80", {"virtual_server": "192.0.2.10", "weight": 1}, "address family"),
    ):
        status, output, errors = run(action, server, save=True, **options)
        assert (status, output, message in errors) == (1, "", True), errors
    assert run("remove", "192.0.2.23:80")[0] == 0
    assert "is the last real server" in run("remove", "192.0.2.21:80", save=True)[2]
    assert (file.read_text(), weights(lab)) == (before, {"192.0.2.21:80": 8})
