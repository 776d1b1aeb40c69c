"""The role of the vrrp worker in a real event loop, with a fake kernel."""

from __future__ import annotations

import asyncio
import errno
import json
import os
import re
import socket
import subprocess
import time
from collections.abc import AsyncIterator
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path
from types import SimpleNamespace

import pytest
import pytest_asyncio

from pyvrrp.core.lvs.ipvs_settings import SyncRole
from pyvrrp.core.notes import Kind
from pyvrrp.kernel.devices.link_state import Method
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.model.globals import IpvsGlobals, SyncDaemon
from pyvrrp.model.scripts import Command, VrrpScript
from pyvrrp.model.tracked import BfdInstance, Tracked, TrackProcess, TrackUnit
from pyvrrp.net import VRRP_GROUP4
from pyvrrp.time_units import Micros
from pyvrrp.workers.vrrp.role import VrrpRole
from tests.conformance.helpers.play import instance, us, vip
from tests.fakes.ipvs import FakeIpvs
from tests.fakes.kernel import Segment, Verb
from tests.unit.workers.vrrp.helpers.hosted import FAST, VIP, Hosted
from tests.waiting import eventually

PATIENT = replace(FAST, down_timer_adverts=100)
"""A backup that does not take over when this process pauses, and its master with it."""


@pytest_asyncio.fixture
async def pair() -> AsyncIterator[tuple[Hosted, Hosted]]:
    segment = Segment()
    first, second = Hosted(segment, 1, replace(FAST, priority=150)), Hosted(segment, 2, PATIENT)
    yield first, second
    await first.leave()
    await second.leave()


async def elected(pair: tuple[Hosted, Hosted]) -> tuple[Hosted, Hosted]:
    first, second = pair
    first.start()
    second.start()
    await eventually(lambda: first.holds and second.state == "BACKUP")
    return pair


def impatient(pair: tuple[Hosted, Hosted]) -> tuple[Hosted, Hosted]:
    """For tests in which the master down interval of the second one must pass."""
    pair[1].config = replace(pair[1].config, vrrp_instances=(FAST,))
    return pair


async def test_the_higher_priority_becomes_master_and_sends_gratuitous_arp(pair: tuple[Hosted, Hosted]) -> None:
    first, second = await elected(pair)
    verbs = [operation.verb for operation in first.kernel.operations]
    assert verbs.index(Verb.SEND) < verbs.index(Verb.ADD) < verbs.index(Verb.ANNOUNCE)
    assert len(first.kernel.done(Verb.ANNOUNCE)) == 5
    assert "(V) the instance has started" in first.texts
    assert "(V) Entering BACKUP STATE (init)" in first.texts
    assert first.texts[-1] == "(V) Entering MASTER STATE"
    assert not second.holds
    assert first.changes == 4, "two of the state, and two of the addresses"


async def test_a_clean_stop_causes_a_takeover(pair: tuple[Hosted, Hosted]) -> None:
    first, second = await elected(pair)
    await first.role.stop()
    assert not first.holds
    await eventually(lambda: second.holds)
    assert "(V) the master stopped (priority 0): 192.0.2.1" in second.texts


async def test_while_another_worker_takes_over_only_masters_advertise(pair: tuple[Hosted, Hosted]) -> None:
    first, second = await elected(pair)
    first.role.freeze()
    second.role.freeze()
    sent = len(first.kernel.done(Verb.SEND))
    await eventually(lambda: len(first.kernel.done(Verb.SEND)) > sent + 2)
    await first.role.stop()
    assert not first.holds, "a stop works nevertheless"
    await eventually(lambda: len(second.role._postponed or ()) > 0)
    assert second.state == "BACKUP"
    second.role.unfreeze()
    await eventually(lambda: second.holds)


async def test_a_link_failure_during_a_failed_handover_counts_afterwards(pair: tuple[Hosted, Hosted]) -> None:
    first, _ = await elected(pair)
    first.role.freeze()
    first.kernel.set_up("eth0", False)
    first.kernel.links.read()
    assert first.holds
    first.role.unfreeze()
    assert (first.state, first.holds) == ("FAULT", False)


async def test_a_master_keeps_its_source_address_that_is_also_a_vip(monkeypatch: pytest.MonkeyPatch) -> None:
    """It is the only address of the machine, which would be unreachable without it."""
    monkeypatch.setattr("pyvrrp.workers.vrrp.role.added_before", lambda previous: ())
    own = vip("192.0.2.1/24")
    alone = Hosted(Segment(), 1, replace(FAST, virtual_ipaddress=(own, VIP)))
    alone.start()
    await eventually(lambda: alone.holds)
    await eventually(lambda: any("192.0.2.1 is this machine's own address" in text for text in alone.texts))
    await alone.role.stop()
    assert alone.kernel.devices["eth0"].addresses == (own.address,)
    await alone.leave()


async def test_a_state_is_handed_over_without_a_transition(pair: tuple[Hosted, Hosted]) -> None:
    first, _ = await elected(pair)
    first.role.freeze()
    successor = Hosted(Segment(), 1, *first.config.vrrp_instances)
    successor.role.start(first.config, first.picture(), handed_over=True)
    try:
        before, after = first.picture().instances[0], successor.picture().instances[0]
        assert (after.state, after.since, after.transitions) == ("MASTER", before.since, before.transitions)
        assert successor.holds
        verbs = [operation.verb for operation in successor.kernel.operations]
        assert verbs.index(Verb.SEND) < verbs.index(Verb.ADD), "it advertises first"
        assert "(V) Staying in MASTER STATE" in successor.texts
        assert not [text for text in successor.texts if "Entering" in text]
    finally:
        await successor.leave()


async def test_dont_release_vrrp_leaves_everything(pair: tuple[Hosted, Hosted]) -> None:
    first, _ = await elected(pair)
    first.options = replace(first.options, dont_release_vrrp=True)
    sent = len(first.kernel.done(Verb.SEND))
    await first.role.stop()
    assert first.holds
    assert len(first.kernel.done(Verb.SEND)) == sent


async def test_a_link_failure_and_its_end(pair: tuple[Hosted, Hosted]) -> None:
    first, second = await elected(impatient(pair))
    first.kernel.set_up("eth0", False)
    await eventually(lambda: first.state == "FAULT" and second.holds)
    assert not first.holds
    first.kernel.set_up("eth0", True)
    await eventually(lambda: first.holds and not second.holds)


async def test_a_reload_without_polling_uses_the_state_from_netlink(monkeypatch: pytest.MonkeyPatch) -> None:
    beats = SimpleNamespace(best=lambda _: Method.MII, is_up=lambda *_: False)
    monkeypatch.setattr("pyvrrp.workers.vrrp.trackers.LinkQuery", lambda: beats)
    alone = Hosted(Segment(), 1, replace(FAST, linkbeat_use_polling=True))
    alone.start()
    assert alone.state == "FAULT"
    alone.role.reload(replace(alone.config, vrrp_instances=(FAST,)))
    await eventually(lambda: alone.holds)
    await alone.leave()


async def test_an_interface_that_is_created_later_is_used() -> None:
    late = Hosted(Segment(), 1, FAST)
    facts = late.kernel.devices.pop("eth0")
    late.start()
    assert late.state == "FAULT"
    assert late.kernel.done(Verb.OPEN) == []
    late.kernel.set_device("eth0", facts)
    await eventually(lambda: late.holds)
    assert len([call for call in late.kernel.done(Verb.OPEN) if call.address == VRRP_GROUP4]) == 1
    await late.leave()


async def test_a_device_that_returns_with_another_index_gets_new_sockets(pair: tuple[Hosted, Hosted]) -> None:
    first, _ = await elected(pair)
    facts = first.kernel.devices["eth0"]
    first.kernel.set_device("eth0", None)
    await eventually(lambda: first.state == "FAULT")
    own = tuple(address for address in facts.addresses if address != VIP.address)
    first.kernel.set_device("eth0", replace(facts, index=7, addresses=own))
    await eventually(lambda: first.holds)
    assert len([call for call in first.kernel.done(Verb.OPEN) if call.address == VRRP_GROUP4]) == 2


async def test_a_removed_address_is_added_again(pair: tuple[Hosted, Hosted]) -> None:
    first, _ = await elected(pair)
    first.kernel.take_address("eth0", VIP.address)
    first.kernel.virtual.pop(("eth0", VIP.address), None)
    await eventually(lambda: first.holds)
    assert first.state == "MASTER"
    await eventually(lambda: any("removed from eth0 by another program" in line for line in first.texts))


async def test_a_removed_address_is_added_again_without_a_message_of_the_kernel(pair: tuple[Hosted, Hosted]) -> None:
    first, _ = await elected(pair)
    first.kernel.links.removed = lambda *_: None  # type: ignore[method-assign]
    first.kernel.take_address("eth0", VIP.address)
    first.kernel.virtual.pop(("eth0", VIP.address), None)
    await eventually(lambda: first.holds)


async def test_a_stalled_master_does_not_add_its_address_again_after_a_takeover(pair: tuple[Hosted, Hosted]) -> None:
    """The report of the removal is read before the advertisement that waits in the socket."""
    first, second = await elected(pair)
    advert = first.kernel.done(Verb.SEND)[-1].message
    await first.role.stop()
    await eventually(lambda: second.holds)
    added = len(second.kernel.done(Verb.ADD))
    time.sleep(0.1)  # noqa: ASYNC251 (the stall)
    second.kernel.packets.arrive("eth0", IPv4Address("192.0.2.1"), VRRP_GROUP4, 255, advert)
    second.kernel.take_address("eth0", VIP.address)
    second.kernel.links.read()
    assert (second.state, len(second.kernel.done(Verb.ADD))) == ("BACKUP", added)


async def test_a_master_reports_a_stall_once(pair: tuple[Hosted, Hosted]) -> None:
    first, _ = await elected(pair)
    first.role._timer_expired()
    before = len(first.history)
    time.sleep(0.2)  # noqa: ASYNC251 (the stall)
    first.role._read_packets()
    first.role._timer_expired()
    assert [note.kind for note in first.history[before:]].count(Kind.PAUSE) == 1


async def test_a_backup_logs_a_stall_once(pair: tuple[Hosted, Hosted]) -> None:
    """Also if its timer has not expired meanwhile."""
    first, second = await elected(pair)
    advert = first.kernel.done(Verb.SEND)[-1].message
    second.role._stalls._ended = 0
    second.said.clear()
    for waited in (7, 6, 5):
        second.role._received(monotonic() - us(waited), "eth0", IPv4Address("192.0.2.1"), VRRP_GROUP4, 255, advert)
    (line,) = (text for text in second.texts if "stalled" in text)
    assert line.startswith("The VRRP worker stalled for at least 7")


async def test_known_directors(pair: tuple[Hosted, Hosted]) -> None:
    _, second = await elected(pair)
    await eventually(lambda: second.picture().known_directors == ("192.0.2.1",))


async def test_a_backup_does_not_keep_an_address_that_someone_added(pair: tuple[Hosted, Hosted]) -> None:
    first, second = await elected(pair)
    second.kernel.put_address("eth0", VIP.address)
    await eventually(lambda: second.kernel.done(Verb.REMOVE)[1:])
    await eventually(lambda: any("another program added 192.0.2.100/24 on eth0" in line for line in second.texts))
    assert first.state == "MASTER"


async def test_a_refused_address_is_logged_and_tried_again() -> None:
    alone = Hosted(Segment(), 1, FAST)
    alone.kernel.refuse(Verb.ADD, errno.EPERM)
    alone.start()
    await eventually(lambda: alone.state == "MASTER")
    assert not alone.picture().instances[0].addresses[0].present
    await eventually(lambda: any("192.0.2.100" in line and "ermi" in line for line in alone.texts))
    assert alone.kernel.done(Verb.ANNOUNCE) == [], "packets to the address would be lost"
    alone.kernel.refuse(Verb.ADD, 0)
    await eventually(lambda: alone.holds)
    await alone.leave()


async def test_errors_when_sending_are_logged_once() -> None:
    alone = Hosted(Segment(), 1, FAST)
    alone.kernel.refuse(Verb.SEND, errno.EPERM)
    alone.start()
    await eventually(lambda: next(alone.role.machine.instances()).stats.advert_sent > 4)
    assert alone.picture().instances[0].stats.advert_sent == 0, "refused ones do not count"
    assert sum("send" in line for line in alone.texts) == 1
    alone.kernel.refuse(Verb.SEND, 0)
    await eventually(lambda: "(V) advertisements can be sent again" in alone.texts)
    await alone.leave()


async def test_reload_keeps_the_master_and_adds_an_instance(pair: tuple[Hosted, Hosted]) -> None:
    first, second = await elected(pair)
    other = instance(
        "W", version=3, advert_int=us(0.05), virtual_router_id=52, virtual_ipaddress=(vip("192.0.2.101/24"),)
    )
    better = [replace(instance, priority=instance.priority + 1) for instance in first.config.vrrp_instances]
    first.role.reload(replace(first.config, vrrp_instances=(*better, other)))
    assert first.holds
    (priority,) = (note for note in first.history if note.kind is Kind.PRIORITY)
    assert (Kind.RELOAD, "") in priority.after
    await eventually(lambda: first.picture().instances[1].state == "MASTER")
    assert first.picture().instances[0].stats.become_master == 1
    assert second.picture().instances[0].stats.become_master == 0


async def test_a_new_worker_continues_with_counters_addresses_and_history(pair: tuple[Hosted, Hosted]) -> None:
    first, second = await elected(pair)
    snapshot = first.picture()
    loop = asyncio.get_running_loop()
    loop.remove_reader(first.kernel.packets.bell.descriptor)
    loop.remove_reader(first.kernel.links.bell.descriptor)
    loop.remove_reader(first.role._timer.fileno())
    first.role._timer.close()
    first.role = VrrpRole(first, first.kernel.links, first.kernel.addresses, first.kernel.packets)
    first.start(snapshot)
    assert first.holds
    await eventually(lambda: first.state == "MASTER")
    assert second.state == "BACKUP"
    assert first.kernel.done(Verb.REMOVE)[1:] == [], "only the cleaning at the very first start"
    view = first.picture().instances[0]
    assert view.stats.become_master == 2
    assert [t.new for t in view.transitions] == ["BACKUP", "MASTER", "BACKUP", "MASTER"]


async def test_waiting_advertisements_are_read_before_a_timer_expires(pair: tuple[Hosted, Hosted]) -> None:
    """The backup is suspended for longer than its master down interval, while the master advertises."""
    _, second = await elected(impatient(pair))
    loop = asyncio.get_running_loop()
    descriptor = second.kernel.packets.bell.descriptor
    loop.remove_reader(descriptor)
    loop.remove_reader(second.role._timer.fileno())
    received = second.picture().instances[0].stats.advert_rcvd
    waiting = second.kernel.packets._waiting
    await eventually(lambda: len(waiting) >= 6)
    second.role._timer_expired()
    assert second.state == "BACKUP"
    assert second.picture().instances[0].stats.advert_rcvd >= received + 6
    assert second.delays


async def test_a_renamed_master_still_becomes_backup(pair: tuple[Hosted, Hosted]) -> None:
    """If all instances are MASTER, timers do not wait for received packets. A renamed instance must not change this."""
    first, second = impatient(pair)
    second.start()
    await eventually(lambda: second.holds)
    second.role.reload(replace(second.config, vrrp_instances=(replace(FAST, name="W"),)))
    assert second.holds
    assert second.role._listening.all_masters
    first.start()
    await eventually(lambda: second.state == "BACKUP")
    assert not second.role._listening.all_masters


async def test_no_accept_in_a_reload_applies_to_present_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    commands: list[str] = []
    monkeypatch.setattr(
        "pyvrrp.kernel.netfilter.nftables.LinuxFirewall", lambda: SimpleNamespace(apply=commands.append)
    )
    monkeypatch.setattr("pyvrrp.workers.vrrp.firewall.VrrpFirewall.watch", lambda _: None)
    alone = Hosted(Segment(), 1, FAST)
    alone.start()
    await eventually(lambda: alone.holds)
    alone.role.reload(replace(alone.config, vrrp_instances=(replace(FAST, accept=False),)))
    assert "elements = { 192.0.2.100 }" in commands[-1]
    await alone.role.stop()
    await alone.leave()


async def test_the_ipvs_synchronization_follows_the_instance_of_a_reload(monkeypatch: pytest.MonkeyPatch) -> None:
    ipvs = FakeIpvs()
    monkeypatch.setattr("pyvrrp.kernel.lvs.ipvs.LinuxIpvs", lambda _place, patience=0: ipvs)
    alone = Hosted(Segment(), 1, FAST)
    alone.start()
    await eventually(lambda: alone.holds)
    other = instance("W", virtual_router_id=52, virtual_ipaddress=(vip("192.0.2.101/24"),))
    for name, role in (("V", SyncRole.MASTER), ("W", SyncRole.BACKUP)):
        follow = IpvsGlobals(lvs_sync_daemon=SyncDaemon(interface="eth0", instance=name))
        alone.role.reload(Config(vrrp_instances=(FAST, other), global_defs=GlobalDefs(ipvs=follow)))
        assert set(ipvs.daemons) == {role}
    await alone.role.stop()
    assert not ipvs.daemons
    asyncio.get_running_loop().remove_reader(ipvs.watch(lambda _: None))
    await alone.leave()


@pytest.mark.parametrize(("interval", "announced"), [(us(100), 1), (us(0.02), 5)])
async def test_vrrp_garp_interval_delays_gratuitous_arp(interval: Micros, announced: int) -> None:
    alone = Hosted(Segment(), 1, FAST, garp_interval=interval)
    alone.start()
    await eventually(lambda: alone.holds)
    await eventually(lambda: len(alone.kernel.done(Verb.ANNOUNCE)) == announced)
    await alone.role.stop()
    await alone.leave()


async def test_no_announcement_after_mastership_is_lost() -> None:
    alone = Hosted(Segment(), 1, FAST, garp_interval=us(0.02))
    alone.start()
    await eventually(lambda: alone.holds)
    await alone.role.stop()
    announced = len(alone.kernel.done(Verb.ANNOUNCE))
    await eventually(lambda: not alone.role._performer._announcer._queues)
    assert len(alone.kernel.done(Verb.ANNOUNCE)) == announced
    await alone.leave()


@pytest.mark.slow
async def test_a_failed_script_puts_the_instance_in_fault(tmp_path: Path) -> None:
    flag = tmp_path / "fit"
    fit = VrrpScript(name="fit", script=Command(("/usr/bin/test", "-e", str(flag))), interval=us(0.05), timeout=us(10))
    tracking = replace(FAST, track_script=(Tracked(name="fit"),))
    alone = Hosted(Segment(), 1, tracking, scripts=(fit,))
    alone.start()
    assert alone.state == "INIT"
    await eventually(lambda: alone.state == "FAULT")
    flag.touch()
    await eventually(lambda: alone.holds)
    flag.unlink()
    await eventually(lambda: alone.state == "FAULT" and not alone.holds)
    assert any(re.match(r"\(V\) a tracked script failed: fit: exit status 1 after \d\b", line) for line in alone.texts)
    await alone.role.stop()
    await alone.leave()


@pytest.mark.slow
@pytest.mark.parametrize("handed_over", [True, False])
async def test_a_new_worker_has_the_results_of_scripts(handed_over: bool) -> None:
    """Otherwise the MASTER would have a lower priority until the first run has ended."""
    script = VrrpScript(name="fit", script=Command(("/bin/true",)), interval=us(10), timeout=us(10))
    other = replace(script, name="bonus")
    tracking = replace(FAST, track_script=(Tracked(name="fit"), Tracked(name="bonus", weight=20)))
    first, second = (Hosted(Segment(), 1, tracking, scripts=(script, other)) for _ in range(2))
    first.start()
    await eventually(lambda: first.holds and first.picture().instances[0].effective_priority == 120)
    second.role.start(second.config, first.picture(), handed_over=handed_over)
    view = second.picture().instances[0]
    assert (view.effective_priority, view.faults, view.addresses[0].present) == (120, (), True)
    for host in (first, second):
        await host.role.stop()
        await host.leave()


def sleeper(program: Path) -> subprocess.Popen[bytes]:
    return subprocess.Popen([program, "60"])


@pytest.mark.slow
async def test_a_new_worker_does_not_shorten_fall_and_terminate_delay(tmp_path: Path) -> None:
    flag = tmp_path / "fit"
    flag.touch()
    fit = VrrpScript(name="fit", script=Command(("/usr/bin/test", "-e", str(flag))), interval=us(0.5), fall=1000)
    program = tmp_path / f"s{os.getpid()}"
    program.symlink_to("/bin/sleep")
    served = TrackProcess(name="served", process=(program.name,), terminate_delay=us(100))
    tracking = replace(FAST, track_script=(Tracked(name="fit"),), track_process=(Tracked(name="served"),))
    first, second = (Hosted(Segment(), 1, tracking, scripts=(fit,)) for _ in range(2))
    for host in (first, second):
        host.config = replace(host.config, track_processes=(served,))
    with sleeper(program) as server:
        await eventually(lambda: Path(f"/proc/{server.pid}/comm").read_text().strip() == program.name)
        first.start()
        await eventually(lambda: first.holds)
        server.kill()
    flag.unlink()
    second.role.start(second.config, first.picture(), handed_over=True)
    await eventually(lambda: "Script `fit` now returning 1" in second.texts)
    assert second.state == "MASTER"
    second.role.reload(replace(second.config, vrrp_instances=(replace(tracking, priority=99),)))
    assert second.state == "MASTER", "nor does a reload"
    for host in (first, second):
        await host.role.stop()
        await host.leave()


async def test_a_new_worker_has_the_states_of_units(monkeypatch: pytest.MonkeyPatch) -> None:
    follower = SimpleNamespace(known={"web": (True, "web.service")}, watch=lambda *_: None, close=lambda: None)
    monkeypatch.setattr("pyvrrp.trackers.systemd_units.UnitTracker", lambda *_: follower)
    tracking = replace(FAST, track_unit=(Tracked(name="web", weight=20),))
    first, second = (Hosted(Segment(), 1, tracking) for _ in range(2))
    for host in (first, second):
        host.config = replace(host.config, track_units=(TrackUnit(name="web", unit="web.service"),))
    first.start()
    second.start(first.picture())
    assert [host.picture().instances[0].effective_priority for host in (first, second)] == [100, 120]
    for host in (first, second):
        await host.role.stop()
        await host.leave()


async def test_a_bfd_session_is_down_at_start_and_new_in_a_reload() -> None:
    host = Hosted(Segment(), 1, replace(FAST, track_bfd=(Tracked(name="B"),)))
    near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    host.session_lines = (far,)
    session = BfdInstance(name="B", neighbor_ip=IPv4Address("192.0.2.9"))
    host.config = replace(host.config, bfd_instances=(session,))
    host.start()
    assert host.state == "FAULT"
    assert [(tracker.name, tracker.state, tracker.detail) for tracker in host.picture().trackers] == [
        ("B", "down", "not up yet")
    ]
    near.send(json.dumps([("B", None, "not up yet"), ("other", True, "")]).encode())
    near.send(json.dumps([("B", True, "")]).encode())
    await eventually(lambda: host.state == "MASTER")
    assert "VRRP_Instance(V) Tracked BFD instance B is UP" in host.texts
    more = replace(session, name="C")
    tracked = (Tracked(name="B"), Tracked(name="C"))
    host.role.reload(
        replace(host.config, bfd_instances=(session, more), vrrp_instances=(replace(FAST, track_bfd=tracked),))
    )
    assert host.state == "MASTER", "the new session may need a moment"
    near.send(json.dumps([("C", False, "no packet")]).encode())
    await eventually(lambda: host.state == "FAULT")
    assert host.picture().instances[0].faults == ("tracked BFD session down: C: no packet",)
    asyncio.get_running_loop().remove_reader(far)
    near.close()
    far.close()
    await host.leave()


async def test_a_new_worker_has_the_states_of_bfd_sessions() -> None:
    config = replace(FAST, track_bfd=(Tracked(name="B"),))
    first, second = Hosted(Segment(), 1, config), Hosted(Segment(), 1, config)
    for host in (first, second):
        near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        host.session_lines = (far,)
        host.config = replace(host.config, bfd_instances=(BfdInstance(name="B", neighbor_ip=IPv4Address("192.0.2.9")),))
        if host is first:
            first.start()
            near.send(json.dumps([("B", True, "")]).encode())
            await eventually(lambda: first.state == "MASTER")
        else:
            second.start(first.picture())
            assert second.state == "BACKUP"
        asyncio.get_running_loop().remove_reader(far)
        near.close()
        far.close()
    await first.leave()
    await second.leave()
