"""The master's task for the connections of pools, with a fake kernel."""

from __future__ import annotations

import errno
import json
import math
from dataclasses import replace
from ipaddress import ip_address
from unittest.mock import Mock

import pytest

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.extensions.connection_copies.open_connections import OpenConnections
from pyvrrp.extensions.link.helper_settings import PoolSettings
from pyvrrp.extensions.resets import pool_runner
from pyvrrp.extensions.resets.core.pools import Server, Service
from pyvrrp.extensions.resets.settings import pool_settings
from pyvrrp.kernel.devices.question_rate import QuestionRate
from pyvrrp.kernel.netfilter.tables import TABLE_IS_FULL
from pyvrrp.observe.codec import from_json, to_json_text
from pyvrrp.time_units import SECOND
from pyvrrp.wire import ipvs_connections as ipvs
from pyvrrp.wire.connections import FourTuple
from tests.unit.config.helpers.files import loaded

VIP, FIRST, OTHER = (ip_address(text).packed for text in ("192.0.2.10", "10.0.0.1", "10.0.0.2"))
SETTINGS = PoolSettings(devices=(("192.0.2.10", "eth0"),), resets=True)


def way(number: int) -> FourTuple:
    return FourTuple((0xC6120000 + number).to_bytes(4), VIP, 40000, 80)


def record(number: int, server: bytes = FIRST, protocol: int = 6) -> bytes:
    return ipvs.RECORDS[ipvs.IPV4].pack(
        ipvs.IPV4, 0, protocol, 36, 0, 1, 40000, 80, 80, 0, 900, *way(number)[:2], server
    )


class Master:
    """Each of two servers has a TCP connection, and the first one also an SCTP association."""

    def __init__(
        self, monkeypatch: pytest.MonkeyPatch, settings: PoolSettings, *, has_taken_over: bool = False
    ) -> None:
        self.at = 1000 * SECOND
        self.servers = {Server(FIRST, 80): True, Server(OTHER, 80): True}
        self.ages = {FIRST: 0.0, OTHER: 0.0}
        self.kernel = kernel = Mock(**{"sender.send.return_value": {}, "send_tickles.return_value": {}})
        kernel.signs.ages = self.ages
        kernel.signs.ask.side_effect = lambda first=(), without=(): {
            address for address, age in self.ages.items() if age and address not in without
        }
        monkeypatch.setattr(pool_runner, "RATE", QuestionRate())
        kernel.read_table.side_effect = lambda: ({Service(VIP, 80): dict(self.servers)}, 3)
        monkeypatch.setattr(pool_runner, "_read_table", kernel.read_table)
        monkeypatch.setattr(pool_runner, "Sender", lambda: kernel.sender)
        monkeypatch.setattr(pool_runner, "send_tickles", kernel.send_tickles)
        monkeypatch.setattr(pool_runner, "send", kernel.tell_supervisor)
        monkeypatch.setattr(pool_runner, "start_task", lambda work: work.close() or Mock())
        monkeypatch.setattr(pool_runner, "monotonic", lambda: self.at)
        monkeypatch.setattr(pool_runner, "SignsOfLife", lambda _: kernel.signs)
        self.behind_ipsec: set[bytes] = set()
        kernel.policies.return_value = Mock(count=0, covers=self.behind_ipsec.__contains__)
        monkeypatch.setattr(pool_runner, "Policies", kernel.policies)
        monkeypatch.setattr(pool_runner, "send_probes", kernel.send_probes)
        monkeypatch.setattr(pool_runner.ipvs_connections, "Receiver", lambda: kernel.receiver)
        kernel.handshakes.return_value = []
        monkeypatch.setattr(pool_runner.ipvs_connections, "read_stalled_handshakes", kernel.handshakes)
        self.connections = OpenConnections()
        self.add(record(1), record(2, OTHER), record(3, protocol=132))
        self.tracker = Mock(
            connections=self.connections, is_taking_over=False, has_uncounted_connections=has_taken_over
        )
        self.runner = pool_runner.PoolRunner(kernel.supervisor, self.tracker, settings)
        self.run(1)

    def add(self, *records: bytes) -> None:
        for each in records:
            self.connections.add(each, 0, math.inf)

    def run(self, seconds: float) -> None:
        end = self.at + round(seconds * SECOND)
        while self.at < end:
            self.at = min(max(self.runner._step(self.at), self.at + 1000), end)

    def lose_power(self) -> None:
        self.servers[Server(FIRST, 80)], self.ages[FIRST] = False, math.inf

    @property
    def refused(self) -> list[bytes]:
        return [each for call in self.kernel.receiver.add.call_args_list for each in call.args[0]]

    @property
    def told(self) -> list[FourTuple]:
        return [tickle.connection for call in self.kernel.sender.send.call_args_list for tickle in call.args[1]]

    @property
    def asked(self) -> list[FourTuple]:
        tickles = [tickle for call in self.kernel.send_tickles.call_args_list for tickle in call.args[0]]
        assert all(tickle.has_syn for tickle in tickles)
        return [tickle.connection for tickle in tickles]

    @property
    def state(self) -> dict:
        return json.loads(self.kernel.tell_supervisor.call_args.args[1])


def test_the_entries_of_a_dead_server_are_replaced_before_its_clients_are_told(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, SETTINGS)
    master.lose_power()
    master.run(30)
    master.kernel.signs.ask.assert_any_call(first={OTHER}, without=set())
    assert (master.refused, master.told) == ([ipvs.refusing(*way(1))], [way(1)] * 4)
    names = [call[0] for call in master.kernel.method_calls]
    assert names.index("receiver.add") < names.index("sender.send") < names.index("receiver.close")
    assert record(1) not in master.connections, "the backups must drop their copies"
    (told,) = master.state["told"]
    assert (told["address"], told["connections"], told["reason"]) == ("10.0.0.1:80", 1, "it does not answer ARP")


@pytest.mark.parametrize("has_answered", [False, True])
def test_behind_an_ipsec_policy_only_a_former_neighbor_can_be_silent(
    monkeypatch: pytest.MonkeyPatch, has_answered: bool
) -> None:
    """A drained server behind an IPsec policy is healthy, and answers no ARP request."""
    master = Master(monkeypatch, SETTINGS)
    master.behind_ipsec |= {FIRST, OTHER}
    master.ages[FIRST] = 0 if has_answered else math.inf
    master.run(2)
    master.servers[Server(FIRST, 80)] = False
    master.run(2)
    master.ages[FIRST] = math.inf
    master.run(60)
    assert master.refused == [ipvs.refusing(*way(1))] * has_answered


def test_many_ipsec_policies_are_listed_rarely_but_before_each_reset(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, SETTINGS)
    master.kernel.policies.return_value = Mock(count=50_000, covers=lambda _: False)
    master.runner._neighbors.clear()
    master.lose_power()
    master.run(10)
    assert master.kernel.policies.call_count == 1
    master.kernel.policies.return_value = Mock(count=50_001, covers=lambda _: True)
    master.run(30)
    assert (master.refused, master.kernel.policies.call_count) == ([], 2)


def test_the_resets_of_a_withheld_server_wait_until_it_is_down(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, replace(SETTINGS, weightless=()))
    master.lose_power()
    master.run(60)
    master.runner.configure(replace(SETTINGS, weightless=("10.0.0.1:80",)))
    master.run(11)
    assert master.refused == []
    master.run(1)
    assert master.refused == [ipvs.refusing(*way(1))]


def test_the_clients_of_a_server_that_was_only_withheld_get_no_tickle(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, replace(SETTINGS, weightless=("10.0.0.1:443",)), has_taken_over=True)
    for has_weight in (False, True, False, True):
        master.servers[Server(FIRST, 80)] = has_weight
        master.run(5)
    assert master.asked == master.told == []
    master.kernel.handshakes.assert_not_called()


def test_a_drained_server_is_not_taken_for_a_withheld_one(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, replace(SETTINGS, weightless=(), drained=("10.0.0.1",)))
    master.lose_power()
    master.run(13)
    assert master.refused == [ipvs.refusing(*way(1))]


def test_a_server_that_returns_gets_probes_and_its_clients_no_more_tickles(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, SETTINGS)
    master.lose_power()
    master.run(19)
    master.kernel.sender.send.reset_mock()
    master.kernel.send_probes.assert_not_called()
    master.ages[FIRST] = 0
    master.run(10)
    assert master.refused[1:] == [ipvs.ended(ipvs.refusing(*way(1))), ipvs.restored(record(1))]
    master.kernel.sender.release.assert_any_call([way(1)])
    master.kernel.send_probes.assert_any_call([way(1)], {VIP: "eth0"}, has_syn=False, is_balanced=True)
    assert master.told == []
    assert "10.0.0.1:80 answers again" in master.kernel.supervisor.event.call_args.args[1]


@pytest.mark.parametrize("change", [{"resets": False}, {"devices": ()}])
def test_no_server_is_told_without_the_keyword_or_the_vip(monkeypatch: pytest.MonkeyPatch, change: dict) -> None:
    master = Master(monkeypatch, SETTINGS)
    master.lose_power()
    master.run(30)
    master.runner.configure(replace(SETTINGS, **change))
    master.ages[FIRST] = 0
    master.run(30)
    master.kernel.send_probes.assert_not_called()


@pytest.mark.parametrize(("number", "is_repeated"), [(TABLE_IS_FULL, True), (errno.EPERM, False)])
def test_only_a_full_conntrack_table_postpones_a_tickle(
    monkeypatch: pytest.MonkeyPatch, number: int, is_repeated: bool
) -> None:
    master = Master(monkeypatch, SETTINGS)
    master.kernel.sender.send.return_value = {way(1): KernelError(number, "send", KernelFault.OTHER, "dropped")}
    master.lose_power()
    master.run(60)
    master.kernel.sender.send.reset_mock()
    master.kernel.sender.send.return_value = {}
    master.run(30)
    assert master.told == [way(1)] * is_repeated
    assert [told["connections"] for told in master.state["told"]] == [1] * is_repeated


def test_the_broken_connections_make_room_in_a_full_conntrack_table(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, SETTINGS)
    master.kernel.receiver.add.side_effect = KernelError(TABLE_IS_FULL, "add", KernelFault.OTHER, "it is full"), None
    master.lose_power()
    master.run(12)
    master.kernel.sender.make_room.assert_called_once_with([way(1)])
    assert (master.told, master.state["problem"]) == ([way(1)], "")


def test_a_client_that_returns_from_the_same_port_gets_no_more_tickles(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, SETTINGS)
    master.lose_power()
    master.run(12)
    master.add(record(1, OTHER))
    master.run(30)
    assert master.told == [way(1)]


@pytest.mark.parametrize("change", [{"resets": False}, {"devices": ()}, {"sorry_servers": (("10.0.0.2", 80),)}])
def test_nothing_is_reset_without_the_keyword_the_vip_or_a_witness(
    monkeypatch: pytest.MonkeyPatch, change: dict
) -> None:
    master = Master(monkeypatch, replace(SETTINGS, **change))
    master.lose_power()
    master.run(30)
    assert master.refused == master.told == master.asked == []


def test_nothing_is_reset_while_the_table_cannot_be_read(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, SETTINGS)
    master.lose_power()
    master.run(2)
    master.kernel.read_table.side_effect = KernelError(errno.ENOMEM, "list IPVS", KernelFault.OTHER, "no memory")
    master.run(30)
    assert master.refused == []
    assert "no memory" in master.state["problem"]


def test_a_refusal_of_the_kernel_is_reported_and_tried_again(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, SETTINGS)
    master.kernel.receiver.add.side_effect = [KernelError(errno.ENOENT, "add", KernelFault.OTHER, "no cls_bpf"), None]
    master.lose_power()
    master.run(15)
    assert ("no cls_bpf" in master.state["problem"], master.told) == (True, [])
    master.run(10)
    assert (master.state["problem"], set(master.told)) == ("", {way(1)})


def test_the_clients_of_a_returned_server_only_get_tickles(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, SETTINGS)
    master.lose_power()
    master.run(5)
    master.ages[FIRST] = 0
    master.run(30)
    assert (master.refused, master.told, master.asked) == ([], [], [way(1)] * 3)


def test_a_healthy_pool_is_not_listed_again(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, SETTINGS)
    monkeypatch.setattr(ipvs, "by_route", listing := Mock())
    master.run(100)
    listing.assert_not_called()


@pytest.mark.slow
def test_20000_clients_are_told_within_5_seconds_after_the_verdict(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, SETTINGS)
    master.add(*map(record, range(10, 20_009)))
    master.lose_power()
    master.run(12 + 5)
    assert len(set(master.told)) == master.state["told"][0]["connections"] == 20_000


@pytest.mark.parametrize("resets", [True, False])
def test_a_drain_after_a_takeover_asks_the_clients_of_its_server_once(
    monkeypatch: pytest.MonkeyPatch, resets: bool
) -> None:
    settings = replace(SETTINGS, resets=resets)
    master = Master(monkeypatch, settings, has_taken_over=True)
    master.add(record(4))  # it began during the takeover
    master.run(60)
    master.add(record(5))
    assert (master.asked, master.state["uncounted"]) == ([], ["10.0.0.1", "10.0.0.2"])
    master.runner.configure(replace(settings, drained=("10.0.0.1",)))
    master.run(2)
    assert master.state["uncounted"] == ["10.0.0.1", "10.0.0.2"], "the answers may be on their way"
    master.run(60)
    assert (master.asked, master.state["uncounted"]) == ([way(1), way(4)] * 3, ["10.0.0.2"])
    master.tracker.has_uncounted_connections = False
    master.run(1)
    assert master.state["uncounted"] == []


def test_no_client_is_asked_before_its_entry_is_inactive(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, SETTINGS, has_taken_over=True)
    master.tracker.is_taking_over = True
    master.runner.configure(replace(SETTINGS, drained=("10.0.0.1",)))
    master.run(20)
    assert (master.asked, "10.0.0.1" in master.state["uncounted"]) == ([], True)


def test_the_failed_handshakes_of_a_takeover_do_not_hold_up_a_drain(monkeypatch: pytest.MonkeyPatch) -> None:
    rows = [
        f"TCP C6120001 9C40 C000020A 0050 {server} 0050 {state} {seconds}".encode().split()
        for server, state, seconds in (
            ("0A000001", "SYN_RECV", 40),
            ("0A000001", "SYN_RECV", 59),
            ("0A000001", "ESTABLISHED", 40),
            ("0A000002", "SYN_RECV", 40),
        )
    ]
    master = Master(monkeypatch, replace(SETTINGS, resets=False), has_taken_over=True)
    master.kernel.handshakes.side_effect = lambda servers: list(ipvs.stalled_handshakes(rows, servers))
    master.run(10)
    master.runner.configure(replace(SETTINGS, resets=False, drained=("10.0.0.1",)))
    master.run(1)
    inactive, syn_recv = 0x100, 3
    fields = ipvs.IPV4, 0, 6, 36, inactive, syn_recv, 40000, 80, 80, 0, 40, *way(1)[:2], FIRST
    assert master.refused == [ipvs.RECORDS[ipvs.IPV4].pack(*fields)]
    master.run(90)
    master.kernel.handshakes.reset_mock()
    master.run(90)
    master.kernel.handshakes.assert_not_called()
    assert master.runner._receiver is None


def test_a_drain_without_a_takeover_sends_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    master = Master(monkeypatch, replace(SETTINGS, drained=("10.0.0.1",)))
    for has_weight in (False, True):
        master.servers[Server(FIRST, 80)] = has_weight
        master.run(30)
    assert master.asked == master.told == []


def test_the_helper_gets_the_arp_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    config = loaded("global_defs {\nvrrp_garp_interval 0.5\n}\n").config
    Master(monkeypatch, from_json(PoolSettings, json.loads(to_json_text(pool_settings(config)))))
    assert pool_runner.RATE.limits.intervals == [SECOND // 2, 0]


def test_the_settings_name_the_sorry_servers() -> None:
    text = "virtual_server 192.0.2.10 80 {\nprotocol TCP\nsorry_server 10.0.0.9 81\nreal_server 10.0.0.1 80 {\n}\n}\n"
    assert pool_settings(loaded(text).config) == PoolSettings(sorry_servers=(("10.0.0.9", 81),))
