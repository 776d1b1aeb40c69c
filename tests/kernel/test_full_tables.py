"""Directors whose conntrack table or neighbor table is really full.

The guest kernel has no IP firewall. tests/topology/kernel/test_bypass.py has the cases that need one.
"""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress
from ipaddress import ip_address

import pytest

from pyvrrp.checkers.outcome import CannotCheck, CheckFailed, Outcome
from pyvrrp.checkers.runner import run_check
from pyvrrp.kernel.user_scripts.processes import spawn
from pyvrrp.model.checkers import CheckTiming, ConnectOptions, DnsCheck, MiscCheck, PingCheck, TcpCheck, UdpCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.scripts import Command
from pyvrrp.time_units import MILLISECOND
from tests.kernel.helpers.full_tables import FullTables, track_connections
from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import Host, inside

pytestmark = [pytest.mark.uml, pytest.mark.usefixtures("high_priority")]
COST = 100

INTERVAL = 0.5
FLOODED = 512
LONGER_THAN_A_TAKEOVER = 2.5
SIGNED = f"auth_hmac {{\nkey 1 hex:{32 * '5a'}\nactive_key 1\n}}"


def variant(version: int, *, unicast: bool = False, more: str = "", name: str, in_ci: bool = False) -> object:
    return pytest.param(version, unicast, more, id=name, marks=() if in_ci else pytest.mark.release)


def start_pair(lab: Lab, version: int, unicast: bool, more: str) -> str:
    """d1 is master. Returns the VIP."""
    vip = VIP if version == 4 else "fe80::100"
    for number, priority in ((1, 150), (2, 100)):
        own, peer = (f"192.0.2.{n}" if version == 4 else f"fd00::{n}" for n in (number, 3 - number))
        if version == 6:
            lab.hosts[f"d{number}"].run_ip(f"address add {own}/64 dev eth0 nodad")
        peers = f"unicast_src_ip {own}\nunicast_peer {{\n{peer}\n}}\n" if unicast else ""
        lab.start(f"d{number}", OURS, instance(priority=priority, interval=INTERVAL, vips=(vip,), more=peers + more))
        lab.until_master("d1", vip)
    lab.until_backup("d2")
    return vip


def check_elections(lab: Lab, vip: str) -> None:
    """One master stays, and a planned failover, a preemption and a takeover each leave one."""
    lab.holds_for(lambda: lab.holders(vip) == ["d1"], seconds=LONGER_THAN_A_TAKEOVER, what="d1 alone has the VIP")
    for command, master in (("failover", "d2"), ("resume", "d1")):
        done = pyvrrp(command, "--socket", lab.daemons["d1"].socket)
        assert done.returncode == 0, done.stderr
        lab.until_master(master, vip, lasting=LONGER_THAN_A_TAKEOVER)
    for daemon in lab.daemons.values():
        assert "refused" not in daemon.log()
    lab.kill("d1")
    lab.until(lambda: "d2" in lab.holders(vip), what="d2 takes over")


@pytest.mark.parametrize(
    ("version", "unicast", "more"),
    [
        variant(4, more=f"use_vmac\n{SIGNED}", name="signed, with use_vmac", in_ci=True),
        variant(4, unicast=True, name="unicast"),
        variant(6, more="use_vmac", name="IPv6 with use_vmac"),
        variant(6, unicast=True, more=SIGNED, name="signed IPv6 unicast"),
    ],
)
def test_full_conntrack_tables_cause_no_split_brain(lab: Lab, version: int, unicast: bool, more: str) -> None:
    for host in lab.hosts.values():
        track_connections(host)
    vip = start_pair(lab, version, unicast, more)
    with FullTables() as tables:
        tables.fill_conntrack(*lab.hosts.values())
        check_elections(lab, vip)
        assert "Raise the sysctl net.netfilter.nf_conntrack_max" in lab.daemons["d2"].log()
        assert "firewall" not in lab.daemons["d2"].log()
    lab.until_logged("d2", "the conntrack table has room again")


@pytest.mark.release
def test_an_instance_that_a_reload_adds_at_a_peak_has_one_master(lab: Lab) -> None:
    for host in lab.hosts.values():
        track_connections(host)
    start_pair(lab, 4, False, "")
    new_vip = "192.0.2.101"
    with FullTables() as tables:
        tables.fill_conntrack(*lab.hosts.values())
        for name, priority in (("d1", 150), ("d2", 100)):
            lab.until_logged(name, "the conntrack table is full")
            new = instance("NEW", vrid=52, priority=priority, interval=INTERVAL, vips=(new_vip,))
            lab.reload(name, lab.daemons[name].conf.read_text(), new)
            lab.until_logged(name, "(NEW) Entering")
        lab.until_master("d1", new_vip, lasting=LONGER_THAN_A_TAKEOVER)


@pytest.mark.parametrize(
    ("version", "unicast", "more"),
    [
        variant(4, name="multicast", in_ci=True),
        variant(4, unicast=True, name="unicast"),
        variant(6, more="use_vmac", name="IPv6 with use_vmac"),
        variant(6, unicast=True, name="IPv6 unicast"),
    ],
)
def test_full_neighbor_tables_cause_no_split_brain(lab: Lab, version: int, unicast: bool, more: str) -> None:
    def pinned() -> bool:
        return "extern_learn" in lab.hosts["d2"].run("ip", "neighbor", "show", "nud", "all")

    vip = start_pair(lab, version, unicast, more)
    assert not pinned()
    with FullTables() as tables:
        tables.fill_neighbors(version, lab.hosts["d1"])
        if unicast:
            lab.hosts["d2"].run_ip("neighbor flush dev eth0")  # the kernel evicts the unused entry only after 30 s
            lab.until(pinned, what="d2 pins the entry of its peer")
        check_elections(lab, vip)
        assert f"Raise the sysctl net.ipv{version}.neigh.default.gc_thresh3" in lab.daemons["d2"].log()
        assert pinned()
    lab.until(lambda: not pinned(), what="the entry is an ordinary one again")


# ---- Health checks.


def run_checks(host: Host, target: str, port: int, *, source: str | None = None) -> list[Outcome]:
    """Each kind of check, and TCP also with a timeout that ends before the second SYN."""
    endpoint, bindto = Endpoint(ip_address(target), port), source and Endpoint(ip_address(source), 0)

    def options(milliseconds: int) -> dict[str, object]:
        connect = ConnectOptions(target=endpoint, bindto=bindto, connect_timeout=milliseconds * MILLISECOND)
        return {"timing": CheckTiming(), "connect": connect}

    checkers = [
        TcpCheck(**options(400)),
        TcpCheck(**options(1600)),
        PingCheck(**options(400)),
        DnsCheck(**options(400)),
    ]
    checkers.append(UdpCheck(**options(400), require_reply=b""))
    script = Command(("/bin/bash", "-c", f"exec 3<>/dev/tcp/{target}/{port}"))
    checkers.append(MiscCheck(timing=CheckTiming(), command=script, timeout=5000 * MILLISECOND))

    async def run_all() -> list[Outcome]:
        return await asyncio.gather(
            *(run_check(checker, lambda command: spawn(command.words, None)) for checker in checkers)
        )

    with inside(host.namespace):
        return asyncio.run(run_all())


def flood(host: Host) -> None:
    """Unanswered datagrams fill the conntrack table. The kernel evicts their entries for new connections."""
    with inside(host.namespace), socket.socket(type=socket.SOCK_DGRAM) as sender:
        for port in range(1, 2 * FLOODED):
            with suppress(PermissionError):
                sender.sendto(b"", ("127.0.0.1", port))


@pytest.mark.parametrize(("table", "sysctl"), [("conntrack", "nf_conntrack_max"), ("neighbors", "gc_thresh3")])
def test_a_check_that_never_left_is_no_verdict(lab: Lab, table: str, sysctl: str) -> None:
    director = lab.hosts["d1"]
    track_connections(director)
    with FullTables() as tables:
        if table == "conntrack":
            tables.fill_conntrack(director)
        else:
            tables.fill_neighbors(4, director)
        outcomes = run_checks(director, lab.address("d2"), 80)
    assert [type(outcome) for outcome in outcomes] == 6 * [CannotCheck]
    assert all(sysctl in str(outcome) for outcome in outcomes)


@pytest.mark.parametrize("address", ["127.0.0.1", pytest.param("::1", marks=pytest.mark.release)])
def test_a_local_port_on_which_nobody_listens_fails_although_no_check_leaves(lab: Lab, address: str) -> None:
    """IPVS serves one port, as for a container, a program the next one, and nobody the last one."""
    director, family = lab.hosts["d1"], socket.AF_INET6 if ":" in address else socket.AF_INET
    track_connections(director)
    for option in ("-t", "-u"):
        director.run("ipvsadm", "-A", option, str(Endpoint(ip_address(address), 80)), "-s", "rr")
    with FullTables() as tables:
        with inside(director.namespace):
            tables.enter_context(socket.create_server((address, 81), family=family))
            tables.enter_context(socket.socket(family, socket.SOCK_DGRAM)).bind((address, 81))
        tables.fill_conntrack(director)
        for port, expected in ((80, CannotCheck), (81, CannotCheck), (82, CheckFailed)):
            early, late, ping, dns, udp, script = map(type, run_checks(director, address, port))
            assert [early, late, dns, udp, script] == 5 * [expected], port
            assert ping is CannotCheck


def test_a_tcp_check_without_a_free_port_fails_only_for_a_closed_local_port(lab: Lab) -> None:
    director = lab.hosts["d1"]
    director.set_sysctls("net.ipv4.ip_local_port_range=40000 40000")

    def run(address: str, port: int) -> type:
        connect = ConnectOptions(target=Endpoint(ip_address(address), port))
        return type(asyncio.run(run_check(TcpCheck(timing=CheckTiming(), connect=connect), None)))

    with inside(director.namespace), socket.create_server(("", 40000)), socket.create_server(("", 80)):
        assert run(lab.address("d1"), 80) is run(lab.address("d2"), 81) is CannotCheck
        assert run(lab.address("d1"), 81) is CheckFailed


def test_a_udp_check_without_a_free_port_is_no_verdict(lab: Lab) -> None:
    director = lab.hosts["d1"]
    director.set_sysctls("net.ipv4.ip_local_port_range=40000 40000")
    connect = ConnectOptions(target=Endpoint(ip_address(lab.address("d2")), 53))
    with inside(director.namespace), socket.socket(type=socket.SOCK_DGRAM) as occupier:
        occupier.bind(("", 40000))
        outcome = asyncio.run(run_check(UdpCheck(timing=CheckTiming(), connect=connect), None))
    assert isinstance(outcome, CannotCheck)


def test_a_dead_server_fails_during_a_flood(lab: Lab) -> None:
    director = lab.hosts["d1"]
    track_connections(director)
    director.run_ip("neighbor add 192.0.2.99 lladdr 02:00:00:00:00:99 dev eth0")
    with FullTables() as tables:
        tables.shrink_conntrack(FLOODED)
        flood(director)
        outcomes = run_checks(director, "192.0.2.99", 80)
    assert [isinstance(outcome, CheckFailed) for outcome in outcomes] == 6 * [True]


@pytest.mark.parametrize("table", ["conntrack", "neighbors"])
def test_a_server_that_answers_no_arp_request_fails_although_no_check_leaves(lab: Lab, table: str) -> None:
    """A neighbor table that is only nearly full stops nothing, but a SYN that waits for ARP has not left either."""
    director = lab.hosts["d1"]
    track_connections(director)
    with FullTables() as tables:
        if table == "conntrack":
            tables.fill_conntrack(director)
        else:
            tables.crowd_neighbors(director)
        director.set_sysctls("net.ipv4.neigh.eth0.mcast_solicit=100")  # the checks end before the kernel gives up

        def all_fail() -> bool:
            outcomes = run_checks(director, "192.0.2.99", 80)
            return [isinstance(outcome, CheckFailed) for outcome in outcomes] == 6 * [True]

        lab.until(all_fail, what="each check fails")


@pytest.mark.parametrize("router", ["192.0.2.99", pytest.param("inet6 fe80::99", marks=pytest.mark.release)])
def test_a_router_that_is_silent_fails_the_checks_although_none_leaves(lab: Lab, router: str) -> None:
    """The uplink of a gateway. Its rule for the source address outranks the main table, whose router answers."""
    director, server = lab.hosts["d1"], "198.51.100.9"
    track_connections(director)
    director.run_ip(f"route add default via {lab.address('d2')}", f"route add 0.0.0.0/0 via {router} dev eth0 table 7")
    director.set_sysctls(*(f"net.ipv{version}.neigh.eth0.mcast_solicit=100" for version in (4, 6)))

    def all_are(kind: type) -> bool:
        outcomes = run_checks(director, server, 80, source=lab.address("d1"))
        return [isinstance(outcome, kind) for outcome in outcomes] == 6 * [True]

    with FullTables() as tables:
        tables.fill_conntrack(director)
        assert all_are(CannotCheck)
        director.run_ip(f"rule add from {lab.address('d1')} to {server} table 7")
        lab.until(lambda: all_are(CheckFailed), what="each check fails")


def test_a_neighbor_table_that_refuses_no_entry_is_no_excuse(lab: Lab) -> None:
    """A queue without room stands for a firewall, which the guest lacks."""
    director = lab.hosts["d1"]
    director.run_ip("link add out type dummy", "link set out up", "route add 198.51.100.0/24 dev out")
    director.run("tc", "qdisc", "add", "dev", "out", "root", "pfifo", "limit", "0")

    def connections_fail() -> bool:
        early, late, *_, script = run_checks(director, "198.51.100.9", 80)
        return all(isinstance(outcome, CheckFailed) for outcome in (early, late, script))

    with FullTables() as tables:
        tables.crowd_neighbors(director)
        lab.until(connections_fail, what="the checks with TCP fail")


@pytest.mark.parametrize(
    "message",
    [
        "port 5432 failed: Cannot assign requested address Is the server running on that host?",
        "ERROR 2002 (HY000): Can't connect to server on '127.0.0.1' (99)",
        "Patroni is down: curl: (7) Failed to connect to localhost port 8008",
    ],
    ids=["psql", "mariadb", "curl"],
)
def test_a_script_without_a_free_port_is_no_verdict(lab: Lab, message: str) -> None:
    director = lab.hosts["d1"]
    director.set_sysctls("net.ipv4.ip_local_port_range=40000 40000")

    def run(message: str) -> Outcome:
        script = Command(("/bin/sh", "-c", 'echo "$0" >&2; exit 3', message))
        checker = MiscCheck(timing=CheckTiming(), command=script, timeout=30_000 * MILLISECOND)
        return asyncio.run(run_check(checker, lambda command: spawn(command.words, None, listen=True)))

    with inside(director.namespace):
        with socket.create_server(("", 40000)), socket.create_server(("", 8008)):
            assert isinstance(run(message), CannotCheck)
            assert isinstance(run("the database is read-only"), CheckFailed)
        assert isinstance(run(message), CheckFailed)


def test_only_a_script_whose_connection_cannot_leave_keeps_its_result(lab: Lab) -> None:
    """One instance for each script, and a MISC_CHECK. All pass until the file exists.

    A busy guest can need 3 s to start a script, and a timeout before the script has connected counts.
    """
    director, flag = lab.hosts["d1"], lab.directory / "peak"
    commands = {
        "timeout": "exec 3<>/dev/tcp/127.0.0.1/7000",
        "dead": "exec 3<>/dev/tcp/127.0.0.1/7002",
        "own_timeout": "curl -sm 1.5 127.0.0.1:7000",
        "hangs": "sleep 60",
        "fails": "false",
    }
    text = ""
    for number, (name, command) in enumerate(commands.items(), 1):
        script = f"/bin/bash -c 'test ! -e {flag} || {{ {command}; exit; }}'"
        text += f'vrrp_script {name} {{\nscript "{script}"\ninterval 1\ntimeout 10\nuser root\n}}\n'
        text += instance(name, vrid=number, vips=(f"192.0.2.{100 + number}",), more=f"track_script {{\n{name}\n}}")
    ping = f"/bin/sh -c 'test ! -e {flag} || {{ echo ping: sendmsg: Operation not permitted >&2; exit 1; }}'"
    server = f'real_server 192.0.2.2 80 {{\nMISC_CHECK {{\nmisc_path "{ping}"\nmisc_timeout 10\nuser root\n}}\n}}'
    text += f"virtual_server 192.0.2.101 80 {{\ndelay_loop 1\nprotocol TCP\n{server}\n}}\n"
    track_connections(director)
    lab.start("d1", OURS, text)
    states = lab.daemons["d1"].states
    lab.until(lambda: list(states().values()) == 5 * ["MASTER"], what="all are MASTER")
    with FullTables() as tables:
        tables.fill_conntrack(director)
        with inside(director.namespace):  # another program of the same user is no excuse
            for port in (7000, 7001):
                tables.enter_context(socket.create_server(("127.0.0.1", port)))
            stranger = tables.enter_context(socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK))
        stranger.setsockopt(socket.IPPROTO_TCP, socket.TCP_SYNCNT, 100)
        stranger.connect_ex(("127.0.0.1", 7001))
        flag.touch()
        for name in ("timeout", "own_timeout"):
            lab.until_logged("d1", f"Script `{name}`: the conntrack table of this machine is full")
        lab.until(
            lambda: states()["hangs"] == states()["fails"] == states()["dead"] == "FAULT", what="the others count"
        )
        assert states()["timeout"] == states()["own_timeout"] == "MASTER"
        lab.until_logged("d1", "cannot be checked: the conntrack table of this machine is full")

        def kept() -> set[str]:
            status = lab.daemons["d1"].show()
            return {one["name"] for part in ("vrrp", "lvs") for one in status[part]["kept_results"]}

        lab.until(lambda: kept() == {"timeout", "own_timeout", "192.0.2.2:80"}, what="the status names the kept ones")
