"""The IPVS table of a real kernel, compared with the output of ipvsadm."""

from __future__ import annotations

import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from ipaddress import IPv4Address, ip_address
from pathlib import Path

import pytest

from pyvrrp.core.lvs.ipvs_settings import StopSync, SyncRole, plan_sync
from pyvrrp.core.lvs.ipvs_table import (
    AddDestination,
    AddService,
    Destination,
    Flush,
    Operation,
    RemoveDestination,
    RemoveService,
    Service,
    SetDestination,
    SetService,
    Table,
    plan,
)
from pyvrrp.errors import KernelFault
from pyvrrp.kernel.lvs import ipvs_messages
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.netlink import Netlink, receive_buffers
from pyvrrp.model.globals import SyncDaemon
from pyvrrp.model.lvs import Protocol, ServiceFlag, ServiceKey
from pyvrrp.model.real_server import Forwarding, Tunnel, TunnelType
from tests.kernel.helpers.ipvs_host import VIP, VIP6, IpvsHost, at
from tests.kernel.helpers.ipvs_modules import unload
from tests.topology.helpers.net import inside
from tests.waiting import until

pytestmark = pytest.mark.uml
COST = 5


MARK = ServiceKey(2, None, None, 7)
MARK6 = ServiceKey(10, None, None, 7)


def destination(host: str, port: int, forwarding: Forwarding = Forwarding.NAT, weight: int = 1) -> Destination:
    return Destination(endpoint=at(host, port), forwarding=forwarding, weight=weight)


@pytest.fixture
def here() -> Iterator[LinuxIpvs]:
    """The namespace of the tests. No test adds anything to its table."""
    ipvs = LinuxIpvs()
    yield ipvs
    ipvs.close()


@pytest.fixture
def unloaded() -> Iterator[None]:
    """The kernel without its IPVS modules. These tests come first, because it cannot unload modules in use."""
    unload()
    yield
    subprocess.run(["modprobe", "ip_vs"], check=True)


@pytest.mark.usefixtures("unloaded")
def test_a_missing_module_is_loaded(here: LinuxIpvs) -> None:
    assert not Path("/sys/module/ip_vs").exists()
    here.ready()
    assert Path("/sys/module/ip_vs").exists()


@pytest.mark.usefixtures("unloaded")
def test_a_reloaded_module_is_used_again(here: LinuxIpvs) -> None:
    here.ready()
    subprocess.run(["modprobe", "-r", "ip_vs"], check=True)
    assert not Path("/sys/module/ip_vs").exists()
    here.ready()
    assert here.table() == {}


@pytest.fixture(scope="module")
def the_director() -> Iterator[IpvsHost]:
    made = IpvsHost()
    made.host.run_ip(
        "link add dummy9 type dummy",
        "link set dummy9 up",
        "address add fd99::1/64 dev dummy9 nodad",
        "address add 10.99.0.1/24 dev dummy9",
        "address add 10.77.0.1/32 dev lo",
        "address add 10.77.0.2/32 dev lo",
    )
    yield made
    made.close()


@pytest.fixture
def director(the_director: IpvsHost) -> IpvsHost:
    """With an empty table."""
    assert the_director.ipvs.apply([Flush()]) == []
    return the_director


def test_a_kernel_that_knows_only_ipip(director: IpvsHost, monkeypatch: pytest.MonkeyPatch) -> None:
    """Before Linux 5.2, the kernel ignores the attribute with the type, as this one ignores an unknown number."""
    plain = destination("10.71.12.77", 80, Forwarding.TUN)
    gue = replace(plain, endpoint=at("10.71.12.78", 80), tunnel=Tunnel(type=TunnelType.GUE, port=6080))
    operations = [AddService(Service(key=VIP, scheduler="rr")), AddDestination(VIP, plain), AddDestination(VIP, gue)]
    with inside(director.host.namespace), closing(LinuxIpvs()) as ipvs:
        with monkeypatch.context() as old:
            old.setattr(ipvs_messages, "_DEST_TUN_TYPE", 200)
            ((operation, error),) = ipvs.apply(operations)
        assert operation == operations[-1]
        assert "ipip instead: gue needs Linux 5.2" in str(error)
        assert ipvs.apply(operations) == []
    assert any("--tun-type gue" in rule for rule in director.rules)


def test_the_smallest_receive_buffer(director: IpvsHost, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(receive_buffers, "command", 1)
    keys = [ServiceKey.of(at("10.77.0.1", port), Protocol.TCP) for port in range(1, 151)]
    servers = [destination(f"10.71.12.{number}", 80) for number in range(1, 201)]
    operations: list[Operation] = [AddService(Service(key=key, scheduler="rr")) for key in keys]
    operations += [AddDestination(keys[0], server) for server in servers]
    with inside(director.host.namespace), closing(LinuxIpvs()) as ipvs:
        assert ipvs.apply(operations) == []
        assert ipvs.apply(operations) == [], "the kernel refuses each one, because it exists"
        table = ipvs.table([*keys, VIP6])
        assert list(table) == keys
        assert list(table[keys[0]][1].values()) == servers
        assert ipvs.table() == table
        assert ipvs.settings().daemons == {}


def test_nat_direct_routing_and_tunnel(director: IpvsHost) -> None:
    service = Service(key=VIP, scheduler="rr")
    refused = director.ipvs.apply(
        [
            AddService(service),
            AddDestination(VIP, destination("10.71.12.69", 8080, Forwarding.NAT, 100)),
            AddDestination(VIP, destination("10.71.12.76", 80, Forwarding.DR, 0)),
            AddDestination(
                VIP,
                Destination(
                    endpoint=at("10.71.12.77", 80),
                    forwarding=Forwarding.TUN,
                    weight=65535,
                    upper_threshold=20,
                    lower_threshold=10,
                ),
            ),
        ]
    )
    assert refused == []
    assert sorted(director.rules) == [
        "-A -t 10.77.0.1:80 -s rr",
        "-a -t 10.77.0.1:80 -r 10.71.12.69:8080 -m -w 100",
        "-a -t 10.77.0.1:80 -r 10.71.12.76:80 -g -w 0",
        "-a -t 10.77.0.1:80 -r 10.71.12.77:80 -i -w 65535 --tun-type ipip",
    ]
    assert "-> 10.71.12.77:80 20 10 0 0" in director.ipvsadm("-L", "-n", "--thresholds")


def test_the_kernel_returns_the_same_table(director: IpvsHost) -> None:
    wanted: Table = {
        key: (Service(key=key, scheduler="rr"), {real_server.endpoint: real_server for real_server in pool})
        for key, pool in {
            VIP: [destination("10.71.12.69", 8080), destination("10.71.12.76", 8080, weight=3)],
            VIP6: [destination("fd71::69", 80), destination("fd71::76", 80, Forwarding.DR)],
            MARK: [destination("10.71.12.69", 0)],
            MARK6: [destination("fd71::69", 0)],
            ServiceKey.of(at("10.77.0.1", 53), Protocol.UDP): [destination("10.71.12.69", 53)],
            ServiceKey.of(at("10.77.0.1", 99), Protocol.SCTP): [],
            # A tunnel can have an address of the other family.
            ServiceKey.of(at("10.77.0.2", 80), Protocol.TCP): [destination("fd71::77", 80, Forwarding.TUN)],
        }.items()
    }
    assert director.ipvs.apply(plan(wanted, {}, ())) == []
    assert director.ipvs.table() == wanted
    assert list(director.ipvs.table()[VIP][1]) == list(wanted[VIP][1])
    assert {"-A -t [fd77::1]:80 -s rr", "-A -f 7 -s rr", "-A -f 7 -6 -s rr", "-A -u 10.77.0.1:53 -s rr"} <= set(
        director.rules
    )


@pytest.mark.parametrize(
    ("service", "rule"),
    [
        (Service(key=VIP, scheduler="wlc", flags=1, timeout=50), "-A -t 10.77.0.1:80 -s wlc -p 50"),
        (
            Service(key=VIP, scheduler="rr", flags=1, timeout=50, netmask=IPv4Address("255.255.255.0")),
            "-A -t 10.77.0.1:80 -s rr -p 50 -M 255.255.255.0",
        ),
        (Service(key=VIP6, scheduler="rr", flags=1, timeout=50, netmask=64), "-A -t [fd77::1]:80 -s rr -p 50 -M 64"),
        (
            Service(key=VIP, scheduler="sh", flags=ServiceFlag.SCHED_1 | ServiceFlag.SCHED_2),
            "-A -t 10.77.0.1:80 -s sh -b sh-fallback,sh-port",
        ),
        (
            Service(key=ServiceKey.of(at("10.77.0.1", 53), Protocol.UDP), scheduler="rr", flags=ServiceFlag.ONE_PACKET),
            "-A -u 10.77.0.1:53 -s rr -o",
        ),
    ],
)
def test_flags_and_persistence(director: IpvsHost, service: Service, rule: str) -> None:
    assert director.ipvs.apply([AddService(service)]) == []
    assert director.rules == [rule]
    assert director.ipvs.table() == {service.key: (service, {})}
    plain = Service(key=service.key, scheduler="rr")
    assert director.ipvs.apply([SetService(plain)]) == []
    assert director.ipvs.table() == {service.key: (plain, {})}


@pytest.mark.parametrize(
    "scheduler", ["rr", "wrr", "lc", "wlc", "lblc", "lblcr", "sh", "mh", "dh", "fo", "ovf", "nq", "sed"]
)
def test_schedulers_load_by_themselves(director: IpvsHost, scheduler: str) -> None:
    assert director.ipvs.apply([AddService(Service(key=VIP, scheduler=scheduler))]) == []
    assert director.rules == [f"-A -t 10.77.0.1:80 -s {scheduler}"]


def test_a_server_is_added_changed_and_removed(director: IpvsHost) -> None:
    director.ipvs.apply(
        [AddService(Service(key=VIP, scheduler="rr")), AddDestination(VIP, destination("10.71.12.69", 80))]
    )
    director.ipvs.apply([SetDestination(VIP, destination("10.71.12.69", 80, Forwarding.DR, 5))])
    assert director.rules[1:] == ["-a -t 10.77.0.1:80 -r 10.71.12.69:80 -g -w 5"]
    director.ipvs.apply([RemoveDestination(VIP, at("10.71.12.69", 80))])
    assert director.rules == ["-A -t 10.77.0.1:80 -s rr"]
    director.ipvs.apply([RemoveService(VIP)])
    assert director.rules == []


def test_adding_an_existing_service_changes_it_and_removing_a_missing_one_succeeds(director: IpvsHost) -> None:
    director.ipvsadm("-A", "-t", "10.77.0.1:80", "-s", "lc")
    director.ipvsadm("-a", "-t", "10.77.0.1:80", "-r", "10.71.12.69:80", "-g", "-w", "9")
    again: list[Operation] = [
        AddService(Service(key=VIP, scheduler="rr")),
        AddDestination(VIP, destination("10.71.12.69", 80, weight=2)),
        RemoveDestination(VIP, at("10.71.12.99", 80)),
        RemoveDestination(VIP6, at("fd71::69", 80)),
        RemoveService(VIP6),
    ]
    assert director.ipvs.apply(again) == []
    assert director.rules == ["-A -t 10.77.0.1:80 -s rr", "-a -t 10.77.0.1:80 -r 10.71.12.69:80 -m -w 2"]


def test_adoption_corrects_own_services_and_keeps_those_of_others(director: IpvsHost) -> None:
    director.ipvsadm("-A", "-t", "10.77.0.1:80", "-s", "wlc", "-p", "60")
    director.ipvsadm("-a", "-t", "10.77.0.1:80", "-r", "10.71.12.69:80", "-m", "-w", "9")
    director.ipvsadm("-a", "-t", "10.77.0.1:80", "-r", "10.71.12.99:80", "-g")
    director.ipvsadm("-A", "-t", "10.77.9.9:80", "-s", "lc")
    director.ipvsadm("-a", "-t", "10.77.9.9:80", "-r", "10.71.12.69:80", "-i")
    foreign = [rule for rule in director.rules if "10.77.9.9" in rule]
    assert len(foreign) == 2
    pool = [destination("10.71.12.69", 80), destination("10.71.12.76", 80)]
    wanted: Table = {
        VIP: (Service(key=VIP, scheduler="rr"), {real_server.endpoint: real_server for real_server in pool})
    }
    assert director.ipvs.apply(plan(wanted, director.ipvs.table(), {VIP})) == []
    assert sorted(rule for rule in director.rules if rule not in foreign) == [
        "-A -t 10.77.0.1:80 -s rr",
        "-a -t 10.77.0.1:80 -r 10.71.12.69:80 -m -w 1",
        "-a -t 10.77.0.1:80 -r 10.71.12.76:80 -m -w 1",
    ]
    assert director.ipvs.apply(plan({}, director.ipvs.table(), {VIP})) == []
    assert director.rules == foreign
    assert director.ipvs.apply([Flush()]) == []
    assert director.rules == []


def test_an_error_names_the_operation_and_the_others_are_done(director: IpvsHost) -> None:
    bad = Destination(endpoint=at("10.71.12.70", 80), forwarding=Forwarding.NAT, weight=1, lower_threshold=10)
    operations: list[Operation] = [
        AddService(Service(key=VIP, scheduler="rr")),
        AddDestination(VIP, bad),
        AddDestination(VIP, destination("10.71.12.69", 80)),
        AddService(Service(key=VIP6, scheduler="nosuch")),
        SetDestination(VIP, destination("10.71.12.71", 80)),
        SetDestination(MARK, destination("10.71.12.71", 80)),
        AddDestination(VIP, destination("fd71::69", 80)),
        AddDestination(VIP, destination("255.255.255.255", 80)),
    ]
    absent, other = KernelFault.ABSENT, KernelFault.OTHER
    refused = {operations.index(operation): error for operation, error in director.ipvs.apply(operations)}
    assert {number: (error.fault, error.operation) for number, error in refused.items()} == {
        1: (other, f"add destination 10.71.12.70:80 to {VIP}, weight 1"),
        3: (absent, f"add service {VIP6} (nosuch)"),
        4: (absent, f"change destination 10.71.12.71:80 of {VIP}, weight 1"),
        5: (absent, "change destination 10.71.12.71:80 of FWM 7, weight 1"),
        6: (other, f"add destination [fd71::69]:80 to {VIP}, weight 1"),
        7: (other, f"add destination 255.255.255.255:80 to {VIP}, weight 1"),
    }
    meanings = {1: "weight or thresholds", 3: "no scheduler nosuch", 4: "no such destination", 5: "no such service"}
    meanings[7] = "broadcast"
    for number, meaning in meanings.items():
        assert meaning in str(refused[number])
    assert director.rules == ["-A -t 10.77.0.1:80 -s rr", "-a -t 10.77.0.1:80 -r 10.71.12.69:80 -m -w 1"]


def test_large_tables_are_sent_in_batches(director: IpvsHost) -> None:
    """Three batches, with more errors than a receive buffer can hold."""
    keys = [ServiceKey.of(at("10.77.0.1", port), Protocol.TCP) for port in range(1, 301)]
    pool = destination("10.71.12.69", 80)
    wanted: Table = {key: (Service(key=key, scheduler="rr"), {pool.endpoint: pool}) for key in keys}
    assert director.ipvs.apply(plan(wanted, {}, ())) == []
    assert director.ipvs.table() == wanted
    unknown: list[Operation] = [SetDestination(key, destination("10.71.12.70", 80)) for key in keys]
    assert [operation for operation, _ in director.ipvs.apply(unknown)] == unknown


def test_the_table_is_complete_although_the_kernel_resizes_it(
    director: IpvsHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The 257th service makes Linux 7.2 resize its hash table a moment later, which is during a slow dump."""
    keys = [ServiceKey.of(at("10.77.0.1", port), Protocol.TCP) for port in range(1, 258)]
    *first, last = (AddService(Service(key=key, scheduler="rr")) for key in keys)
    receive = Netlink._receive

    def receive_slowly(netlink: Netlink) -> object:
        datagram = receive(netlink)
        time.sleep(0.05)
        return datagram

    assert director.ipvs.apply(first) == []
    time.sleep(0.1)  # for the earlier resizes; the test also passes without it
    assert director.ipvs.apply([last]) == []
    monkeypatch.setattr(Netlink, "_receive", receive_slowly)
    assert len(director.ipvs.table()) == len(keys)


def test_counters_are_the_same_as_in_ipvsadm(director: IpvsHost) -> None:
    director.ipvs.apply(
        [AddService(Service(key=VIP, scheduler="rr")), AddDestination(VIP, destination("10.77.0.2", 8080))]
    )
    with inside(director.host.namespace), socket.socket() as server:
        server.bind(("10.77.0.2", 8080))
        server.listen()
        for _ in range(3):
            with socket.create_connection(("10.77.0.1", 80), timeout=5) as client:
                accepted, _ = server.accept()
                with accepted:
                    accepted.sendall(b"x" * 1000)
                    accepted.shutdown(socket.SHUT_WR)
                    received = b""
                    while data := client.recv(4096):
                        received += data
                    assert len(received) == 1000

    wanted = director.ipvs.table([VIP])

    def listed() -> list[str]:
        return director.ipvsadm("-L", "-n", "--stats", "--exact")

    def agree() -> bool:
        """The kernel updates the counters of each entry every two seconds, also in the middle of a connection."""
        service, pool = director.ipvs.dump(wanted)[VIP]
        (state,), seen = pool.values(), service.traffic
        figures = [seen.connections, seen.in_packets, seen.out_packets, seen.in_bytes, seen.out_bytes]
        is_complete = seen.connections == 3 and seen.in_packets >= 3 * 3 and seen.in_bytes > 0
        return is_complete and state.traffic == seen and f"TCP 10.77.0.1:80 {' '.join(map(str, figures))}" in listed()

    (state,) = director.ipvs.dump(wanted)[VIP][1].values()
    assert state.active_connections + state.inactive_connections == 3
    until(agree, "the counters agree", describe=lambda: f"{director.ipvs.dump(wanted)}\n{listed()}")


@pytest.mark.parametrize("group", [None, "224.0.0.99", "ff02::99"])
@pytest.mark.parametrize("maxlen", [None, 1, 1023, 1024, 1500, 65507])
def test_a_synchronisation_daemon_with_the_right_settings_is_not_restarted(
    director: IpvsHost, maxlen: int | None, group: str | None
) -> None:
    """Also if the kernel changes maxlen."""
    daemon = SyncDaemon(interface="dummy9", maxlen=maxlen, group=None if group is None else ip_address(group))
    wanted = dict.fromkeys(SyncRole, daemon)
    try:
        assert director.ipvs.apply(plan_sync(wanted, {})) == []
        running = director.ipvs.settings().daemons
        assert plan_sync(wanted, running) == [], running
        other = replace(daemon, maxlen=2000)
        assert len(plan_sync(dict.fromkeys(SyncRole, other), running)) == 4
    finally:
        director.ipvs.apply([StopSync(role) for role in SyncRole])
