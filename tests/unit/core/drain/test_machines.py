"""The two state machines of a drain, which exchange their messages once in each second of a fake clock."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address
from typing import Any

import pytest

from pyvrrp.core.drain.accounting import Count
from pyvrrp.core.drain.machines import (
    ANSWER_TIMEOUT,
    SETTLE_TIME,
    BackupAction,
    NewMaster,
    OldMaster,
    Terms,
    peer_timeout,
)
from pyvrrp.core.drain.messages import MAX_DURATION, Message, Phase, Result, Role, Segment, Service
from pyvrrp.core.drain.ports import Flow
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.time_units import MINUTE, SECOND, Micros

OLD, NEW, STRANGER, VIP = "192.0.2.1", "192.0.2.2", "192.0.2.66", "192.0.2.10"
ID = "0123456789abcdef"
THIRD = "192.0.2.3"
FORMER = "192.0.2.22"
"""The address that NEW had before it was renumbered."""
TIMEOUT = 10 * SECOND
SERVICE = Service(address=VIP, mac="02:00:00:00:00:01", ports=(80,))
SEGMENT = Segment(device="eth0", version=4, mac=SERVICE.mac, vips=(VIP,), clients=("192.0.2.50",))
PORT, PROBE = (ip_address(VIP), 80), 7
IS_READY = Message(id=ID, role=Role.NEW, phase=Phase.READY, probes=(PROBE,))
"""Both answers of a backup in one."""
LOST = {Flow(ip_address(NEW), 40000, *PORT): "the client runs there"}


class Pair:
    def __init__(self, duration: Micros = MINUTE, **more: Any) -> None:
        self.now = 0
        terms = Terms(id=ID, name="web", addresses=frozenset([VIP]), timeout=TIMEOUT, duration=duration, **more)
        self.old, self.new = OldMaster(0, terms), NewMaster(0, terms)
        self.connections, self.lost, self.listeners = 3, {}, frozenset({1})
        self.masters = {OLD}
        self.is_connected = self.loads_rules = True
        self.segment = SEGMENT

    def offer(self, backups: tuple[str, ...] = (NEW,), successor: str | None = NEW) -> Pair:
        self.old.offer(
            self.now, [SERVICE], [self.segment], senders=(OLD, "192.0.2.11"), backups=backups, successor=successor
        )
        return self

    def accept(self, arrived: int = PROBE, time: Micros = 5 * SECOND) -> Pair:
        self.new.take_offer(self.now, OLD, self.old.message, [OLD])
        self.new.answer(probes=[PROBE], senders=(), own_addresses=())
        self.old.receive_probes([arrived])
        return self.run(time)

    def hand_over(self) -> Pair:
        self.masters = {NEW}
        return self.run(2 * SECOND)

    def run(self, time: Micros) -> Pair:
        for _ in range(time // SECOND):
            self.now += SECOND
            if self.old.forwarding:
                kept = {PORT: self.connections} if self.connections else {}
                listeners = dict.fromkeys(kept, self.listeners) if self.listeners else {}
                count = Count(kept=kept, lost=self.lost, listeners=listeners, all_listeners=self.listeners)
                self.old.count(self.now, count, began=self.now)
            if self.new.is_checked and self.loads_rules:
                self.new.rules_loaded(self.now)
            if self.is_connected:
                self.old.receive(self.now, NEW, self.new.message)
                self.new.receive(self.now, OLD, self.old.message)
            self.old.update(self.now, is_master=OLD in self.masters)
            self.new.update(self.now, is_master=NEW in self.masters)
        return self


def draining(duration: Micros = MINUTE) -> Pair:
    return Pair(duration).offer().accept().hand_over()


def logged(drain: OldMaster | NewMaster) -> list[str]:
    return [line.text for line in drain.take_logs()]


def test_it_ends_with_the_last_connection() -> None:
    pair = draining().run(30 * SECOND)
    assert (pair.old.phase, pair.new.phase, pair.old.keeps_addresses) == (Phase.ACTIVE, Phase.ACTIVE, True)
    pair.connections = 0
    pair.run(2 * SECOND)
    assert (pair.old.result, pair.new.result) == (Result.FINISHED, Result.FINISHED)
    assert not pair.old.keeps_addresses
    assert not pair.old.must_reset
    assert logged(pair.old) == [
        "(web) drain began: this director serves its 3 open connections for up to 1m00s",
        "(web) drain ended: the last connection to this director has ended (3 ended, 0 reset, 0 lost)",
    ]
    assert logged(pair.new) == [
        f"(web) drain began: forwarding the packets of 3 open connections to {OLD}",
        f"(web) drain ended: the last connection to {OLD} has ended (3 ended, 0 reset, 0 lost)",
    ]


def test_the_old_master_serves_until_the_clients_have_moved() -> None:
    pair = Pair().offer().accept()
    pair.connections, pair.masters = 0, set()
    assert pair.run(4 * SECOND).old.keeps_addresses
    assert pair.hand_over().old.keeps_addresses
    assert pair.run(SETTLE_TIME).old.result is Result.FINISHED


def test_the_rest_is_reset_after_the_duration() -> None:
    pair = draining().run(MINUTE - 2 * SECOND)
    assert not pair.old.has_ended
    pair.run(2 * SECOND)
    assert (pair.old.result, pair.new.result, pair.old.must_reset) == (Result.TIMEOUT, Result.TIMEOUT, True)
    assert logged(pair.new)[-1].endswith(f"over: {OLD} has reset 3 open connections (0 ended, 3 reset, 0 lost)")


def test_a_failover_test_suspends_the_duration() -> None:
    pair = draining()
    pair.old.limit_time(is_limited=False)
    assert not pair.run(2 * MINUTE).old.has_ended
    pair.old.limit_time(is_limited=True)
    assert pair.run(SECOND).old.result is Result.TIMEOUT


def test_nothing_changes_before_the_backup_has_accepted() -> None:
    pair = Pair().offer().run(ANSWER_TIMEOUT - SECOND)
    assert not pair.old.keeps_addresses
    pair.run(SECOND)
    assert pair.old.reason == f"{NEW} does not answer. Check that it runs"
    assert not pair.old.must_reset
    assert not logged(pair.old)


def test_a_refusal_has_its_cause() -> None:
    pair = Pair().offer()
    pair.new.end(0, Result.ABORTED, "eth0 is in a VRF\n")
    assert pair.run(SECOND).old.reason == f"{NEW} refuses: eth0 is in a VRF"


def test_forwarding_ends_if_the_old_master_dies() -> None:
    pair = draining()
    pair.is_connected = False
    assert not pair.run(TIMEOUT - SECOND).new.has_ended
    assert pair.run(SECOND).new.reason == f"{OLD} no longer answers"


def test_the_old_master_keeps_its_connections_if_the_new_one_dies() -> None:
    pair = draining()
    pair.is_connected, pair.masters = False, set()
    pair.run(TIMEOUT - SECOND).masters = {OLD}
    pair.run(SETTLE_TIME + SECOND)
    assert (pair.old.result, pair.old.must_reset) == (Result.RETURNED, False)


def test_a_stop_of_the_new_master_leaves_time_for_the_takeover() -> None:
    pair = draining()
    pair.new.end(pair.now, Result.ABORTED, "the daemon stops")
    assert not pair.run(TIMEOUT - SECOND).old.has_ended
    assert pair.run(SECOND).old.must_reset  # it has a fault, and so did not take over


def test_a_short_split_brain_does_not_end_it() -> None:
    pair = draining()
    pair.masters = {OLD, NEW}
    pair.run(SECOND).masters = {NEW}
    assert pair.run(30 * SECOND).old.phase is Phase.ACTIVE


def test_a_master_never_resets_its_connections() -> None:
    pair = draining()
    pair.masters = {OLD}
    pair.run(SECOND).old.end(pair.now, Result.ABORTED, "the daemon restarts")
    assert not pair.old.must_reset


def test_the_time_limit_covers_a_slow_takeover() -> None:
    instance = VrrpInstance(name="web", interface="eth0", virtual_router_id=1)
    assert peer_timeout([instance]) == TIMEOUT
    assert peer_timeout([instance, replace(instance, advert_int=10 * SECOND)]) == 36 * SECOND


def test_a_backup_accepts_only_an_offer_of_its_master() -> None:
    pair = Pair().offer()
    pair.new.take_offer(0, STRANGER, pair.old.message, [OLD])
    pair.new.rules_loaded(0)
    assert pair.new.result is Result.ABORTED


def test_a_stranger_neither_ends_nor_prolongs_a_drain() -> None:
    pair = draining()
    pair.new.receive(pair.now, STRANGER, replace(pair.old.message, phase=Phase.ENDED))
    assert not pair.new.has_ended
    pair.is_connected = False
    for _ in range(TIMEOUT // SECOND):
        pair.new.receive(pair.now, STRANGER, pair.old.message)
        pair.old.receive(pair.now, STRANGER, pair.new.message)
        pair.run(SECOND)
    assert pair.new.has_ended
    assert pair.old.has_ended


@pytest.mark.parametrize(("successor", "phase"), [(NEW, Phase.ENDED), (STRANGER, Phase.READY), (None, Phase.READY)])
def test_the_successor_must_accept(successor: str | None, phase: Phase) -> None:
    pair = Pair().offer((NEW, STRANGER), successor)
    pair.old.receive(0, STRANGER, IS_READY)
    pair.old.receive_probes([PROBE])
    assert pair.run(ANSWER_TIMEOUT + SECOND).old.phase is phase


def test_a_director_may_connect_again_from_another_of_its_addresses() -> None:
    pair = Pair().offer()
    pair.accept().hand_over().new.receive(pair.now, "192.0.2.11", replace(pair.old.message, connections=7))
    assert pair.new.connections == 7


def test_the_way_back_waits_for_the_preemption() -> None:
    pair = Pair()
    pair.new.request(0, OLD)
    assert pair.new.message.addresses == (VIP,)
    assert not pair.new.claim_offer(STRANGER)
    assert pair.new.claim_offer(OLD)
    assert not pair.new.claim_offer(OLD)
    pair.offer().accept().run(1000 * SECOND)
    assert pair.new.is_peer_ready
    assert pair.hand_over().run(MINUTE - 2 * SECOND).old.phase is Phase.ACTIVE  # the duration counts from the handover


def test_a_backup_that_never_preempts_is_forgotten() -> None:
    pair = Pair().offer().accept().run(21 * MINUTE)
    assert (pair.old.reason, pair.old.must_reset) == (f"{NEW} has not taken over", False)


def test_a_request_without_an_answer_ends() -> None:
    pair = Pair()
    pair.is_connected = False
    pair.new.request(0, OLD)
    assert "does not answer" in pair.run(ANSWER_TIMEOUT).new.reason


@pytest.mark.parametrize(
    ("is_requested", "is_newer_requested", "gives_way"),
    [(False, False, False), (False, True, False), (True, True, False), (True, False, True)],
)
def test_only_the_operator_replaces_a_request(is_requested: bool, is_newer_requested: bool, gives_way: bool) -> None:
    first, newer = Pair(is_requested=is_requested).offer().accept().old, Pair(is_requested=is_newer_requested).old
    assert first.give_way(0, newer) is gives_way


@pytest.mark.parametrize(
    "change",
    [
        {"id": "x; flush ruleset"},
        {"services": (replace(SERVICE, mac="ff:ff:ff:ff:ff:ff"),)},
        {"services": (replace(SERVICE, mac="02:00:00:00:00:01 accept"),)},
        {"services": (replace(SERVICE, address="fe80::1%x }"),)},
        {"services": (replace(SERVICE, ports=(65536,)),)},
        {"services": (replace(SERVICE, ports=(80,) * 50_001),)},
        {"addresses": ("web",)},
        {"duration": MAX_DURATION + 1},
        {"connections": -1},
        {"lost": -1},
        {"warnings": ("two\nlines",)},
        {"own_addresses": ("web",)},
        {"segments": (replace(SEGMENT, mac="}"),)},
        {"segments": (replace(SEGMENT, version=5),)},
        {"segments": (replace(SEGMENT, clients=("2001:db8::1",)),)},
        {"segments": (replace(SEGMENT, addresses=("192.0.2.1/33",)),)},
        {"segments": (SEGMENT,) * 1025},
        {"reason": "one\nforged log line"},
    ],
)
def test_bad_messages_are_invalid(change: dict[str, object]) -> None:
    message = Pair().offer().old.message
    assert message.is_valid
    assert not replace(message, **change).is_valid


def test_a_third_director_must_wait_for_the_end_of_a_drain() -> None:
    pair, third = Pair().offer().accept(), "192.0.2.3"
    assert pair.new.obstacle([third]) == ""
    pair.hand_over()
    assert pair.new.obstacle([OLD]) == ""
    assert pair.new.obstacle([OLD, third]) == (
        f"{OLD} would lose 3 open connections if {third} took over now: wait until its drain has ended"
    )
    pair.connections = 0
    assert pair.run(SECOND).new.obstacle([third]) == ""


def test_a_failed_path_test_refuses_even_with_force() -> None:
    pair = Pair(is_forced=True, allows_loss=True).offer().accept(arrived=PROBE + 1)
    assert pair.old.reason.startswith(f"the path test failed: packets that {NEW} forwards do not arrive on eth0")
    assert (pair.new.has_ended, pair.new.is_checked) == (True, False)


def test_a_connection_that_cannot_be_kept_refuses_before_the_rules_are_loaded() -> None:
    pair = Pair()
    pair.lost = LOST
    assert pair.offer().accept().new.reason == (
        f"{OLD} refuses: 1 of 4 open connections cannot be kept: the client runs there."
        " To hand over anyway, add --force"
    )
    assert (pair.new.is_checked, pair.old.must_reset) == (False, False)


@pytest.mark.parametrize("is_late", [False, True])
def test_a_drain_with_a_loss_is_no_success(is_late: bool) -> None:
    pair = Pair(allows_loss=not is_late)
    pair.lost = {} if is_late else LOST
    pair.offer().accept().lost = LOST
    pair.hand_over()
    pair.connections, pair.lost = 0, {}
    pair.run(5 * SECOND)
    assert (pair.new.result, pair.new.ended, pair.new.lost, pair.old.must_reset) == (Result.ABORTED, 3, 1, True)


@pytest.mark.parametrize(
    ("actions", "delay", "result"),
    [
        ((BackupAction("notify_backup", "/stop"),), 0, Result.ABORTED),
        ((BackupAction("notify_backup", "/stop"),), 3 * SECOND, Result.FINISHED),  # a soft stop
        ((), 0, Result.FINISHED),
    ],
)
def test_a_listener_that_goes_with_its_connections(
    actions: tuple[BackupAction, ...], delay: Micros, result: Result
) -> None:
    pair = Pair(actions=actions).offer().accept()
    for drain in (pair.old, pair.new):
        assert sum("notify_backup /stop runs" in line for line in logged(drain)) == len(actions)
    pair.hand_over().listeners = frozenset()
    pair.run(delay).connections = 0
    assert pair.run(5 * SECOND).old.result is result
    assert ("closed its listener" in "".join(logged(pair.old))) == (not delay)


def test_an_old_count_does_not_end_it() -> None:
    pair = draining()
    pair.old.count(pair.now + SETTLE_TIME, Count(), began=pair.now)
    pair.old.update(pair.now + SETTLE_TIME, is_master=False)
    assert not pair.old.has_ended


@pytest.mark.parametrize("clients", [(), (NEW,)])
def test_a_lost_probe_with_an_invented_source_is_only_a_warning(clients: tuple[str, ...]) -> None:
    pair = Pair()
    pair.segment = replace(SEGMENT, clients=clients)
    assert pair.offer().accept(arrived=PROBE + 1).old.phase is Phase.READY
    assert pair.old.warnings == ("the path through eth0 was not tested, because no client is connected there",)


def test_a_master_that_reads_its_connections_makes_progress() -> None:
    pair = Pair()
    pair.new.request(0, OLD)
    pair.run(3 * ANSWER_TIMEOUT)
    assert pair.old.is_progressing(pair.now)
    assert pair.new.is_progressing(pair.now)
    pair.is_connected = False
    assert not pair.run(3 * SECOND).new.is_progressing(pair.now)


def with_a_slow_backup(duration: Micros = MINUTE) -> Pair:
    pair = Pair(duration)
    pair.loads_rules = False
    return pair.offer().accept().run(3 * ANSWER_TIMEOUT)


def test_a_backup_that_answers_has_time_for_its_rules() -> None:
    pair = with_a_slow_backup()
    assert pair.old.is_progressing(pair.now)
    pair.loads_rules = True
    assert pair.run(SECOND).old.phase is Phase.READY
    assert not pair.old.is_progressing(pair.now)


def test_a_backup_that_becomes_silent_ends_the_preparation() -> None:
    pair = with_a_slow_backup()
    pair.is_connected = False
    assert not pair.run(3 * SECOND).old.is_progressing(pair.now)
    assert pair.run(ANSWER_TIMEOUT - 3 * SECOND).old.reason == f"{NEW} no longer answers"


def test_the_answers_of_another_backup_are_no_progress_after_the_successor_has_answered() -> None:
    pair = Pair().offer((NEW, STRANGER), STRANGER)
    pair.old.receive(pair.now, STRANGER, replace(IS_READY, phase=Phase.OFFERED, probes=(PROBE,)))
    pair.accept(time=3 * SECOND)
    assert not pair.old.is_progressing(pair.now)


@pytest.mark.parametrize("backups", [(FORMER,), (FORMER, NEW)])
def test_the_wait_for_a_silent_successor_is_progress_while_a_substitute_answers(backups: tuple[str, ...]) -> None:
    """A busy master makes its offer late. A stop must not give up just before the substitute is chosen."""
    pair = Pair().run(5 * SECOND).offer(backups, FORMER).accept(time=SECOND)
    while pair.old.is_preparing:
        assert pair.old.is_progressing(pair.now), pair.now
        pair.run(SECOND)
    assert pair.old.phase is Phase.READY


def test_the_wait_for_a_silent_successor_is_no_progress_without_a_substitute() -> None:
    pair = Pair().offer((FORMER, NEW), FORMER).accept(time=SECOND)
    pair.is_connected = False
    assert not pair.run(4 * SECOND).old.is_progressing(pair.now)


@pytest.mark.parametrize(("duration", "limit"), [(SECOND, 1), (10 * MINUTE, 5), (MAX_DURATION, 20)])
def test_the_preparation_has_a_limit(duration: Micros, limit: int) -> None:
    pair = with_a_slow_backup(duration)
    assert not pair.run(limit * MINUTE - pair.now - SECOND).old.has_ended
    assert pair.run(SECOND).old.reason == f"the directors were not ready within {limit}m00s: check their load"
    assert pair.new.has_ended


@pytest.mark.parametrize(("successor", "delay"), [(NEW, 4), (STRANGER, 10), (None, 4)])
def test_a_dead_backup_only_delays_the_drain(successor: str | None, delay: int) -> None:
    """The successor gets more time: if it is only slow, it wins the election, and must forward the packets."""
    pair = Pair().offer((NEW, STRANGER), successor).accept(time=(delay - 1) * SECOND)
    assert pair.old.forwarding is None
    assert pair.run(SECOND).old.forwarding.peer == NEW
    assert pair.run(2 * SECOND).old.phase is Phase.READY
    assert len(pair.old.warnings) == (successor == STRANGER)


def test_a_backup_that_exits_during_the_preparation_is_not_awaited() -> None:
    pair = Pair().offer((NEW, STRANGER))
    pair.old.receive(0, STRANGER, replace(pair.new.message, probes=(PROBE,)))
    assert pair.accept().old.phase is Phase.READY


@pytest.mark.parametrize("backups", [(FORMER,), (FORMER, THIRD)])
@pytest.mark.parametrize("connects_at", [1, 8])
def test_a_successor_may_answer_from_a_new_address(backups: tuple[str, ...], connects_at: int) -> None:
    pair = Pair().offer(backups, FORMER)
    pair.old.receive_probes([PROBE])
    for second in range(15):
        if THIRD in backups:
            pair.old.receive(pair.now, THIRD, IS_READY)
        pair.is_connected = second >= connects_at
        if second == connects_at:
            pair.accept(time=0)
        pair.run(SECOND)
    assert pair.old.phase is Phase.READY
    pair.hand_over().run(2 * TIMEOUT)
    assert pair.old.phase is Phase.ACTIVE
    assert pair.old.peer == NEW


def test_a_new_address_still_counts_after_the_successor_was_skipped() -> None:
    pair = Pair().offer((FORMER, THIRD), FORMER)
    pair.now = ANSWER_TIMEOUT
    pair.old.receive_probes([PROBE])
    pair.old.receive(pair.now, THIRD, IS_READY)
    pair.old.update(pair.now, is_master=True)
    assert pair.old.peer == THIRD
    assert pair.accept().hand_over().old.is_forwarded


def test_no_new_address_counts_after_the_successor_has_answered() -> None:
    pair = Pair().offer((THIRD,), THIRD)
    pair.old.receive(0, THIRD, IS_READY)
    assert not pair.accept().hand_over().old.is_forwarded


def test_no_other_address_replaces_a_backup_that_has_requested_the_drain() -> None:
    pair = Pair(is_requested=True).offer((THIRD,), THIRD).accept(time=ANSWER_TIMEOUT)
    assert pair.old.reason.startswith(f"{THIRD} does not answer")


@pytest.mark.parametrize("phase", [Phase.OFFERED, Phase.READY, Phase.ENDED])
def test_a_director_that_joins_does_not_prevent_the_drain(phase: Phase) -> None:
    pair = Pair().offer((NEW, THIRD), THIRD).accept()
    for _ in range(8):
        pair.old.receive(pair.now, STRANGER, replace(IS_READY, phase=phase, probes=None))
        pair.run(SECOND)
    assert pair.old.phase is Phase.READY
    assert pair.old.peer == NEW


def test_a_known_cause_of_silence_replaces_the_blame() -> None:
    pair = draining()
    pair.is_connected = False
    pair.old.silence_cause = pair.new.silence_cause = "both are backups"
    pair.run(TIMEOUT)
    assert pair.old.reason == pair.new.reason == "both are backups"


def test_a_backup_without_a_probe_fails_the_path_test() -> None:
    pair = Pair().offer()
    pair.old.receive(0, NEW, replace(IS_READY, probes=None))
    pair.is_connected = False
    assert pair.run(2 * SECOND).old.reason.startswith("the path test failed")
