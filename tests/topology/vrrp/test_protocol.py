"""Details of the protocol with a real kernel: AH after a crash, unicast without an interface, IGMP, buffers."""

from __future__ import annotations

import signal

import pytest

from tests.topology.helpers.daemons import OURS, crash
from tests.topology.helpers.lab import VIP, Lab, instance, master_down

pytestmark = pytest.mark.root

AH = "authentication {\nauth_type AH\nauth_pass ahpasswd\n}\n"
SETTING = "net.ipv4.igmp_link_local_mcast_reports"


def test_the_ah_sequence_number_survives_a_killed_worker(lab: Lab) -> None:
    """Otherwise the backup would refuse the new worker's advertisements as repeated, and become a second master."""
    conf = {"version": 2, "interval": 1, "more": AH}
    lab.start("d1", OURS, instance(priority=150, **conf))  # type: ignore[arg-type]
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100, **conf))  # type: ignore[arg-type]
    lab.until_backup("d2")
    received = lab.adverts("d1")[-1].at
    lab.until(lambda: len(lab.adverts("d1", since=received)) >= 3, what="d2 receives d1's advertisements")
    worker = lab.daemons["d1"].vrrp_worker()
    before = lab.adverts("d1")[-1]
    crash(worker)
    assert lab.next_advert("d1", after=before).sequence > before.sequence
    lab.until_master("d1", lasting=master_down(100, version=2, interval=1) + 1)  # d2 accepts its advertisements
    assert not lab.daemons["d2"].instance("VI_1")["last_reject"]


def test_a_reload_keeps_the_ah_sequence_number(lab: Lab) -> None:
    conf = {"version": 2, "interval": 1, "more": AH}
    lab.start("d1", OURS, instance(priority=150, **conf))  # type: ignore[arg-type]
    lab.until_master("d1")
    before = lab.adverts("d1")[-1]
    lab.reload("d1", instance(priority=150, vips=(f"{VIP}/24", "192.0.2.101/24"), **conf))  # type: ignore[arg-type]
    lab.until(lambda: lab.hosts["d1"].holds("192.0.2.101"), what="the new address")
    sequences = [advert.sequence for advert in lab.adverts("d1", since=before.at)]
    assert len(sequences) > 1
    assert sequences == list(range(before.sequence, before.sequence + len(sequences)))


def unbound(number: int, priority: int, more: str = "") -> str:
    """An instance with unicast_src_ip and without an interface. The address is added to eth0."""
    peer = f"unicast_src_ip 192.0.2.{number}\nunicast_peer {{\n192.0.2.{3 - number}\n}}\n{more}"
    conf = instance(priority=priority, vips=(f"{VIP}/24 dev eth0",), more=peer)
    return conf.replace("    interface eth0\n", "")


def test_unicast_without_an_interface(lab: Lab) -> None:
    lab.start("d1", OURS, unbound(1, 150))
    lab.until_master("d1")
    lab.start("d2", OURS, unbound(2, 100, "track_src_ip\n"))
    lab.until_backup("d2")
    lab.until_master("d1", lasting=4 * master_down(100))  # d2 accepts its advertisements
    assert {advert.destination for advert in lab.adverts("d1")} == {"192.0.2.2"}
    lab.stop("d1")
    lab.until_master("d2")
    lab.hosts["d2"].run("ip", "addr", "del", "192.0.2.2/24", "dev", "eth0")
    lab.until(lambda: "Entering FAULT STATE" in lab.daemons["d2"].log(), what="its source address is gone")
    lab.hosts["d2"].run("ip", "addr", "add", "192.0.2.2/24", "dev", "eth0")
    lab.until_master("d2")


def test_disable_local_igmp(lab: Lab) -> None:
    lab.start("d1", OURS, "global_defs {\ndisable_local_igmp\n}\n" + instance())
    lab.until_master("d1")
    assert lab.hosts["d1"].run("sysctl", "-n", SETTING).strip() == "0"
    lab.stop("d1")
    assert lab.hosts["d1"].run("sysctl", "-n", SETTING).strip() == "1"


def test_log_unknown_vrids(lab: Lab) -> None:
    lab.start("d1", OURS, "global_defs {\nlog_unknown_vrids\n}\n" + instance())
    lab.until_master("d1")
    lab.start("d2", OURS, instance(vrid=77, vips=("192.0.2.101/24",)))
    text = "(unknown virtual router) 77 in an advertisement from 192.0.2.2 on eth0"
    lab.until(lambda: text in lab.daemons["d1"].log(), what="the unknown virtual router is logged")
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["stats"]["vrid_err"], what="and counted")


def test_a_suspended_backup_does_not_take_over_from_a_working_master(lab: Lab) -> None:
    """The kernel counts the advertisements while the worker is suspended."""
    lab.start("d1", OURS, instance(priority=150, interval=0.5))
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100, interval=0.5))
    backup = lab.daemons["d2"]

    def received() -> int:
        number: int = backup.instance("VI_1")["stats"]["advert_rcvd"]
        return number

    lab.until(lambda: received() > 2, what="d2 follows d1")
    for number, adverts in ((signal.SIGSTOP, 5), (signal.SIGCONT, 2)):
        expected = len(lab.adverts("d1")) + adverts
        lab.hosts["d2"].signal_all(number)
        lab.until(lambda: len(lab.adverts("d1")) >= expected, what="d1 advertises")  # noqa: B023
    assert received() >= 10
    assert not lab.adverts("d2")
    lab.kill("d1")
    lab.until(lambda: lab.adverts("d2"), what="d2 takes over")
    due = lab.adverts("d1")[-1].at + master_down(100, interval=0.5)
    assert lab.adverts("d2")[0].at >= due, "not before the master down interval is over"


@pytest.mark.parametrize("priority", [100, 200])
def test_a_master_that_was_frozen_counts_no_old_advertisements(lab: Lab, priority: int) -> None:
    """As a virtual machine during its backup. The other director has taken over, and one of them yields at once."""
    lab.start("d1", OURS, instance(priority=150, interval=0.5))
    lab.until_master("d1")
    lab.hosts["d1"].signal_all(signal.SIGSTOP)
    lab.start("d2", OURS, instance(priority=priority, interval=0.5))
    lab.until(lambda: len(lab.adverts("d2")) > 9, what="d2 advertises")
    lab.hosts["d1"].signal_all(signal.SIGCONT)
    best = "d1" if priority < 150 else "d2"
    lab.until(lambda: lab.holders() == [best], what=f"{best} is the only master")
    expected = len(lab.adverts(best)) + 6
    lab.until(lambda: len(lab.adverts(best)) > expected, what=f"{best} advertises")
    assert not [name for name, daemon in lab.daemons.items() if "two masters" in daemon.log()]
