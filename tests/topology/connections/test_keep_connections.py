"""Connections through two gateways continue after a takeover (`keep_connections`)."""

from __future__ import annotations

import json
import os
import signal
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from pyvrrp.extensions.link import director_link
from tests.topology.helpers.daemons import OURS, crash, pyvrrp, show
from tests.topology.helpers.gateways import CLIENT, GATEWAY, OUTSIDE, PORT, SERVER, Gateways, Talk, helper
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import inside
from tests.waiting import WITHIN

pytestmark = [pytest.mark.root, pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)]

SIGNED = ("auth_hmac {", "    key 1 hex:" + 32 * "5a", "    active_key 1", "}")


@pytest.fixture
def gateways(lab: Lab) -> Iterator[Gateways]:
    bed = Gateways(lab)
    yield bed
    bed.close()


def cut(lab: Lab, name: str, *, up: bool = False) -> None:
    for segment in (0, 1):
        lab.set_cable(name, segment, up=up)


def until_master(lab: Lab, name: str) -> None:
    lab.until(lambda: lab.hosts[name].holds(GATEWAY), what=f"{name} has taken over")


def command(lab: Lab, name: str, *words: str) -> None:
    done = pyvrrp(*words, "--socket", lab.daemons[name].socket)
    assert done.returncode == 0, done.stderr


def lose_power(lab: Lab, name: str) -> None:
    cut(lab, name)
    lab.kill(name)


def test_connections_continue_after_each_takeover(lab: Lab, gateways: Gateways) -> None:
    gateways.start("d1")
    until_master(lab, "d1")
    gateways.open()
    gateways.start("d2")  # long after the connections
    gateways.until_copied("d1", "d2")
    crash(lab.daemons["d2"].vrrp_worker())
    gateways.open()
    gateways.until_copied("d1", "d2")
    lose_power(lab, "d1")
    until_master(lab, "d2")
    assert gateways.all_work()
    continued = f"(VI_1) connections: {len(gateways.talks)} continue"
    lab.until(lambda: continued in lab.daemons["d2"].log(), what="d2 says so")

    os.kill(helper(lab, "d2"), signal.SIGKILL)
    gateways.open()
    cut(lab, "d1", up=True)
    gateways.start("d1", "down_timer_adverts 100")  # if it took over from a late master, it would stay master
    gateways.until_copied("d2", "d1")
    command(lab, "d2", "failover", "VI_1")
    until_master(lab, "d1")
    assert gateways.all_work()

    lab.reload("d2")
    command(lab, "d1", "restart")
    gateways.open()
    gateways.until_copied("d1", "d2")
    lab.stop("d1")
    until_master(lab, "d2")
    assert gateways.all_work()


def test_connections_continue_after_two_masters_hear_each_other_again(lab: Lab, gateways: Gateways) -> None:
    def times() -> int:
        return lab.daemons["d2"].log().count("connections: copied from")

    gateways.start("d1")
    until_master(lab, "d1")
    gateways.open()
    gateways.start("d2")
    gateways.until_copied("d1", "d2")
    lab.set_isolated(True)
    until_master(lab, "d2")
    lab.until(lambda: lab.daemons["d2"].part("connections")["sent"], what="d2 sends its connections")
    gateways.lead_to("d2")
    assert gateways.all_work()
    before = times()
    lab.set_isolated(False)
    lab.until(lambda: times() > before, what="d2 is a backup again")
    gateways.lead_to("d1")
    assert gateways.all_work()


@pytest.mark.parametrize("kind", ["unicast with signatures", "multicast with IPv6"])
def test_directors_find_each_other(lab: Lab, gateways: Gateways, kind: str) -> None:
    for name, other in (("d1", "d2"), ("d2", "d1")):
        if kind == "multicast with IPv6":  # between link-local addresses
            gateways.start(name, ipv6=True)
        else:
            peer = f"unicast_peer {{\n        {lab.address(other)}\n    }}"
            gateways.start(name, f"unicast_src_ip {lab.address(name)}", peer, *SIGNED)
        if name == "d1":
            until_master(lab, name)
            gateways.open()
    gateways.until_copied("d1", "d2")
    rights = Path(f"/proc/{helper(lab, 'd2')}/status").read_text()
    assert "CapPrm:\t0000000000001400\nCapEff:\t0000000000001400\n" in rights, "CAP_NET_ADMIN, CAP_NET_BIND_SERVICE"
    assert "Uid:\t65534\t65534\t65534\t65534\n" in rights
    lose_power(lab, "d1")
    until_master(lab, "d2")
    assert gateways.all_work()


def test_ftp_transfers_continue_and_begin(lab: Lab, gateways: Gateways) -> None:
    def talk(port: int) -> Talk:
        gateways.talks.append(Talk(gateways.client, gateways.server, socket.SOCK_STREAM, (SERVER, port), port))
        return gateways.talks[-1]

    gateways.start("d1")
    until_master(lab, "d1")
    control = talk(PORT)
    control.allow_transfer(PORT + 1)
    transfer = talk(PORT + 1)
    assert transfer.works()
    gateways.start("d2")
    gateways.until_copied("d1", "d2")
    lose_power(lab, "d1")
    until_master(lab, "d2")
    assert transfer.works(server_first=True)
    control.allow_transfer(PORT + 2)
    assert talk(PORT + 2).works()


def test_gre_connections_continue(lab: Lab, gateways: Gateways) -> None:
    ends = []
    for host, address in ((gateways.client, CLIENT), (gateways.server, SERVER)):
        with inside(host.namespace):
            ends.append(socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_GRE))
        ends[-1].bind((address, 0))
        ends[-1].settimeout(2)
    client, server = ends

    def arrives(source: socket.socket, target: socket.socket, place: str) -> bool:
        text = os.urandom(8)
        source.sendto(bytes((0, 0, 8, 0)) + text, (place, 0))
        with suppress(TimeoutError):
            while not target.recv(99).endswith(text):
                pass
            return True
        return False

    gateways.start("d1")
    until_master(lab, "d1")
    gateways.start("d2")
    assert arrives(client, server, SERVER)
    assert arrives(server, client, OUTSIDE)
    assert arrives(client, server, SERVER)
    lab.until(lambda: len(gateways.connections("d2")) == 1, what="d2 has the copy")
    lose_power(lab, "d1")
    until_master(lab, "d2")
    gateways.lead_to("d2")  # on a busy machine, its gratuitous ARP comes after the first packet
    assert [arrives(server, client, OUTSIDE) for _ in range(4)] == [True] * 4
    for end in ends:
        end.close()


def test_strangers_get_no_connections(lab: Lab, gateways: Gateways) -> None:
    def connect(hops: int) -> socket.socket | None:
        with inside(lab.hosts["d2"].namespace):
            stranger = socket.socket()
        stranger.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, hops)
        stranger.settimeout(2)
        if stranger.connect_ex((lab.address("d1"), director_link.PORT)):
            stranger.close()
            return None
        return stranger

    gateways.start("d1", *SIGNED)
    until_master(lab, "d1")
    strangers: list[socket.socket] = []
    lab.until(lambda: strangers.extend(filter(None, [connect(255)])) or strangers, what="d1 listens")
    with strangers[0] as stranger:
        stranger.settimeout(WITHIN)
        assert stranger.recv(99).startswith(b"pyvrrp 1")
        stranger.sendall(bytes(49))
        assert stranger.recv(99) == b""
    lab.until(lambda: "connections: refused to 192.0.2.2" in lab.daemons["d1"].log(), what="d1 says so")
    assert connect(254) is None, "it is behind a router"


@pytest.mark.parametrize("kind", ["multicast", pytest.param("unicast", marks=pytest.mark.release)])
def test_without_a_key_only_root_gets_anything(lab: Lab, gateways: Gateways, kind: str) -> None:
    def greeting(source_port: int) -> bytes:
        with inside(lab.hosts["d2"].namespace):
            sender = socket.socket()
        with sender:
            sender.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, 255)
            sender.settimeout(WITHIN)
            sender.bind(("0.0.0.0", source_port))
            sender.connect((lab.address("d1"), director_link.PORT))
            return sender.recv(99)

    peers = [f"unicast_peer {{\n{lab.address('d2')}\n}}"] if kind == "unicast" else []
    gateways.start("d1", *peers)
    until_master(lab, "d1")
    lab.until(lambda: f":{director_link.PORT}" in lab.hosts["d1"].run("ss", "-ltn"), what="d1 listens")
    assert greeting(1024) == b""
    lab.until_logged("d1", "refused to 192.0.2.2: it has neither a key of auth_hmac nor a source port below 1024")
    assert greeting(1023).startswith(b"pyvrrp 1")


def test_a_backup_without_power_has_no_copies(lab: Lab, gateways: Gateways) -> None:
    def directors() -> list[str]:
        state = lab.daemons["d1"].show()["connections"]
        return state["directors"] if state else []

    gateways.start("d1")
    until_master(lab, "d1")
    gateways.start("d2")
    lab.until(lambda: directors() == [lab.address("d2")], what="d1 sends its connections")
    lose_power(lab, "d2")
    lab.until(lambda: not directors(), within=40, what="d1 notices that d2 is gone")


@pytest.mark.release
def test_a_master_without_the_keyword_is_named(lab: Lab, gateways: Gateways) -> None:
    lab.start("d1", OURS, instance(priority=190, vips=(f"{GATEWAY}/24",)))
    until_master(lab, "d1")
    lab.start("d2", OURS, instance(priority=100, vips=(f"{GATEWAY}/24",), more="keep_connections"))
    text = "not copied from 192.0.2.1: it refuses the connection: it needs keep_connections, too, and "
    text += f"its firewall must accept TCP port {director_link.PORT}"
    lab.until(lambda: f"(VI_1) connections: {text}" in lab.daemons["d2"].log(), what="d2 says so")
    assert lab.daemons["d2"].part("connections")["problem"] == text.partition(": ")[2]
    lab.until(
        lambda: "(it refuses the connection" in show("--socket", lab.daemons["d2"].socket).stdout,
        what="it is in pyvrrp show",
    )
    found = pyvrrp("doctor", str(lab.directory / "d2.conf"), "--netns", lab.hosts["d2"].namespace, "--listen", "0")
    assert "keep_connections copies nothing from 192.0.2.1: it refuses the connection" in found.stdout


@pytest.mark.release
def test_the_first_line_says_whether_somebody_would_take_over(lab: Lab, gateways: Gateways) -> None:
    def until_first_line(name: str, text: str) -> None:
        def first_line() -> str:
            return show("--socket", lab.daemons[name].socket).stdout.partition("\n")[0]

        lab.until(lambda: text in first_line(), within=40, what=f"{name} says: {text}")

    def timeline() -> str:
        return pyvrrp("events", "--timeline", "--json", "--socket", lab.daemons["d2"].socket).stdout

    gateways.start("d1")
    until_master(lab, "d1")
    until_first_line("d1", "Nobody knows whether another director would take over: none is connected.")
    gateways.start("d2", "down_timer_adverts 20")  # a takeover from a late master would be in the timeline
    until_first_line("d1", f"; {lab.address('d2')} would take over.")
    until_first_line("d2", f"{lab.address('d1')} has {GATEWAY}")
    lab.until(lambda: lab.address("d1") in timeline(), what="d2 knows the events of d1")
    lose_power(lab, "d1")
    until_first_line("d2", f"Nobody would take over: {lab.address('d1')} has been unreachable for ")
    lab.until_logged("d2", f"(VI_1) Nobody would take over: {lab.address('d1')} is unreachable")
    owners = [row["owners"] for row in map(json.loads, timeline().splitlines())]
    assert owners == [[lab.address("d1")], [], ["this machine"]], "with the time in which nobody had the addresses"


def test_directors_with_a_fault_stay_connected(lab: Lab, gateways: Gateways) -> None:
    """Otherwise the master would say that its backup is off, and the backup would show the past."""

    def seen(name: str) -> str | None:
        """The state of the other director, as this one knows it; None if they are not connected."""
        found = lab.daemons[name].show()["other_directors"] or [{"instances": []}]
        return next((instance["state"] for instance in found[0]["instances"]), None)

    for name in ("d1", "d2"):
        gateways.start(name)
        until_master(lab, "d1")
    lab.until(lambda: seen("d1") == "BACKUP", what="d1 knows d2")
    lab.set_cable("d2", 1, up=False)
    lab.until(lambda: seen("d1") == "FAULT", what="d1 knows the fault")
    why = "its interface eth1, which carries a virtual address, is down"
    text = f"{lab.address('d2')} would not take over: {why}"
    lab.until(lambda: f"(VI_1) {text}" in lab.daemons["d1"].log(), what="d1 says so")
    lab.until(lambda: seen("d2") == "MASTER", lasting=1, what="d2 knows the master, despite its own fault")
    lab.set_cable("d1", 1, up=False)
    lab.until(lambda: seen("d1") is seen("d2") is None, what="nobody is master")
    problem = "no other director is master"
    lab.until(lambda: lab.daemons["d2"].part("connections")["problem"] == problem, what=f"d2 says: {problem}")
    for name in ("d1", "d2"):
        lab.set_cable(name, 1, up=True)
    lab.until(lambda: "BACKUP" in (seen("d1"), seen("d2")), what="they are connected again")
    assert "Nobody would take over: 192" not in lab.daemons["d1"].log() + lab.daemons["d2"].log()


def test_a_master_listens_again_after_its_interface_was_made_again(lab: Lab) -> None:
    """The helper does not see the short FAULT, as on a busy machine."""
    host = lab.hosts["d1"]
    create = "link add mv0 link eth1 up type macvlan mode bridge", "address add 10.9.0.1/24 dev mv0"
    host.run_ip(*create)
    lab.start("d1", OURS, instance(vips=("10.9.0.100/24",), more="keep_connections").replace("eth0", "mv0"))

    def listens() -> bool:
        return "%mv0:3780" in host.run("ss", "-ltn")

    lab.until(listens, what="the master listens")
    os.kill(lab.daemons["d1"].pid, signal.SIGSTOP)
    try:
        host.run_ip("link del mv0", *create)
        lab.until(listens, what="the master listens on the new device")
    finally:
        os.kill(lab.daemons["d1"].pid, signal.SIGCONT)
