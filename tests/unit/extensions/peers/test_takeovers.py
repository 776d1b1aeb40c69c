"""Whether a backup would take over and serve: from its messages to `show`, `doctor` and `failover`."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.cli import failover
from pyvrrp.cli.failover import check_successor
from pyvrrp.cli.state_status import takeover_status_of
from pyvrrp.config import load
from pyvrrp.core.lvs.virtual_server_status import health_report
from pyvrrp.core.vrrp.snapshot import InstanceTracker, SeenPriority
from pyvrrp.extensions.peers.other_directors import OtherDirectors
from pyvrrp.extensions.peers.pair import Pair
from pyvrrp.extensions.peers.this_director import ThisDirector
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.control import RefusedError
from pyvrrp.observe.failover_report import Ending
from pyvrrp.observe.others import OtherDirector, describe_failures
from pyvrrp.observe.summary import summarize
from pyvrrp.supervision.reload.overrides import apply_drain
from pyvrrp.time_units import MINUTE
from pyvrrp.tools.diagnosis.running import successor
from tests.unit.config.helpers.files import source
from tests.unit.core.lvs.helpers.samples import Driver
from tests.unit.extensions.peers.helpers.directors import B, seen, state, told
from tests.unit.observe.helpers.example_status import OTHER, READY
from tests.unit.observe.helpers.samples import ADDRESS, ALONE, of

FAILED = (InstanceTracker(kind="track_script", name="web", failure="fails"),)
GONE = replace(OTHER, address="192.0.2.9", is_there=False, instances=())
KEEPALIVED = replace(GONE, problem="it refuses the connection")


def backup(number: int = 2, **changes: Any) -> OtherDirector:
    return replace(OTHER, address=f"192.0.2.{number}", instances=(replace(READY, **changes),))


STOPPING = backup(problem="it stops", priority=200)


@pytest.mark.parametrize(
    ("others", "reason"),
    [
        ((STOPPING,), "192.0.2.2 would not take over: it stops"),
        ((STOPPING, GONE), "it stops"),
        ((STOPPING, backup(3, problem="it stops")), "it stops"),
        ((STOPPING, backup(3, failed_trackers=FAILED)), "192.0.2.3 would take over, but track_script web fails"),
        ((backup(), backup(3, failed_trackers=FAILED)), "192.0.2.3 would take over, but"),  # the higher address wins
        ((backup(addresses=("192.0.2.11",)),), "it has no instance with these addresses"),
    ],
)
def test_all_commands_give_the_same_reason(others: tuple[OtherDirector, ...], reason: str) -> None:
    status = of(ALONE, other_directors=others)
    with pytest.raises(RefusedError, match=reason):
        check_successor(status, "web")
    assert reason in summarize(status)[0].text
    assert reason in successor(status).text


@pytest.mark.parametrize(
    "others",
    [
        None,
        (),
        (GONE,),
        (KEEPALIVED,),
        (backup(),),
        (STOPPING, KEEPALIVED),
        (STOPPING, backup(3)),
        (backup(), backup(3, priority=50, failed_trackers=FAILED)),
    ],
)
def test_a_ready_or_unknown_backup_is_no_reason_to_refuse(others: tuple[OtherDirector, ...] | None) -> None:
    check_successor(of(ALONE, other_directors=others), "web")


def test_a_failure_on_both_directors_is_no_reason_but_hides_none() -> None:
    master, others = replace(ALONE, trackers=FAILED), (backup(failed_trackers=FAILED),)
    check_successor(of(master, other_directors=others), "web")
    status = of(master, other_directors=(other_director("up", "down", trackers=[to_json(FAILED[0])]),))
    with pytest.raises(RefusedError, match="has no healthy real server"):
        check_successor(status, "web")
    master = replace(master, addresses=(ADDRESS, replace(ADDRESS, address="192.0.2.11/24")))
    with pytest.raises(RefusedError, match=r"but without 192\.0\.2\.11"):
        check_successor(of(master, other_directors=others), "web")


def test_each_member_of_a_sync_group_counts_but_no_other_instance() -> None:
    web = replace(ALONE, sync_group="G")
    mail = replace(web, name="mail", addresses=(replace(ADDRESS, address="2001:db8::1/64"),))
    others = (replace(OTHER, instances=(READY, replace(READY, addresses=("2001:db8::1",), problem="eth1 is down"))),)
    with pytest.raises(RefusedError, match="eth1 is down"):
        check_successor(of(web, mail, other_directors=others), "G")
    check_successor(of(web, replace(mail, sync_group=None), other_directors=others), "G")
    check_successor(of(web, replace(mail, addresses=()), other_directors=others), "G")


def director(
    role: str, servers: str, virtual: str, lines: str = "", **changes: Any
) -> tuple[ThisDirector, dict[str, str]]:
    """A director and its messages. `servers` has a word for each server: up, down, drained or zero (its weight)."""
    vip, network = ("2001:db8::10", "fd00::") if ":" in virtual else ("192.0.2.10", "10.0.0.")
    kinds = {f"{network}{number}": kind for number, kind in enumerate(servers.split(), 1)}
    text = f"vrrp_instance web {{\ninterface eth0\nvirtual_router_id 5\nvirtual_ipaddress {{\n{vip}\n}}\n}}\n"
    text += "vrrp_instance mail {\ninterface eth0\nvirtual_router_id 6\nvirtual_ipaddress {\n192.0.2.77\n}\n}\n"
    text += f"virtual_server_group shops {{\n192.0.2.9-11 80\n}}\nvirtual_server {virtual} {{\nprotocol TCP\n{lines}\n"
    for address, kind in kinds.items():
        text += f"real_server {address} 80 {{\nweight {int(kind != 'zero')}\nTCP_CHECK {{\n}}\n}}\n"
    drained = {str(Endpoint(ip_address(address), 80)): [] for address, kind in kinds.items() if kind == "drained"}
    config = apply_drain(load(source(text + "}\n")).config, drained)
    (pool,) = Driver(config, table={}).balancer.virtual_servers()
    own, results = ThisDirector(), " ".join(str(int(kind != "down")) for kind in kinds.values())
    messages = own.describe_settings(config) | own.describe_servers([[*health_report(pool)[:2], results]])
    messages |= own.describe_pools({pool.name: "serving" if "1" in results else "lost"})
    return own, messages | own.describe_instances([state(state=role, addresses=[{"address": vip}], **changes)], 0)


def other_director(
    here: str, there: str, virtual: str = "192.0.2.10 80", role: str = "MASTER", **changes: Any
) -> OtherDirector:
    others = OtherDirectors()
    told(others, director("BACKUP" if role == "MASTER" else "MASTER", there, virtual, **changes)[1], {"director": "{}"})
    return seen(others, director(role, here, virtual, **changes)[0])


@pytest.mark.parametrize("virtual", ["192.0.2.10 80", "2001:db8::10 80", "fwmark 7", "group shops"])
@pytest.mark.parametrize(
    ("here", "there", "expected"),
    [
        ("up up", "drained drained", ["2 drained"]),
        ("up drained", "drained drained", ["2 drained"]),
        ("up down", "drained down", ["1 down, 1 drained"]),
        ("up up", "zero drained", ["1 drained, 1 with weight 0"]),
        ("up up", "drained", ["1 drained"]),
        ("down down", "drained drained", ["2 drained"]),
        ("up up", "down down", [""]),
        ("up up", "down up", []),
        ("down down", "down down", []),
        ("drained drained", "down down", []),
        ("up up", "drained up", []),
        ("drained drained", "drained drained", []),
        ("drained down", "drained down", []),
        ("drained drained", "up up", []),
    ],
)
def test_unusable_servers_of_the_backup(here: str, there: str, expected: list[str], virtual: str) -> None:
    (instance,) = other_director(here, there, virtual).instances
    assert [failure.detail for failure in instance.failed_trackers or ()] == expected


def test_a_drained_pool_concerns_only_the_instance_with_its_address() -> None:
    with pytest.raises(RefusedError, match=r"TCP 192\.0\.2\.10:80 has no usable real server there \(1 drained\)"):
        check_successor(of(ALONE, other_directors=(other_director("up", "drained"),)), "web")
    check_successor(of(ALONE, other_directors=(other_director("up", "drained", "192.0.2.77 80"),)), "web")


@pytest.mark.parametrize("count", [1, 101])
@pytest.mark.parametrize("address", ["192.0.2.10", "203.0.113.1"], ids=["VIP", "routed"])
def test_a_pool_that_is_down_only_on_the_backup(address: str, count: int) -> None:
    status = of(ALONE, other_directors=(other_director("up " * count, "down " * count, f"{address} 80"),))
    reason = f"but virtual_server TCP {address}:80 has no healthy real server there"
    with pytest.raises(RefusedError, match=reason):
        check_successor(status, "web")
    assert reason in summarize(status)[0].text
    assert takeover_status_of(status) == 13


def test_the_old_results_of_suspended_checks_are_no_reason_to_refuse() -> None:
    check_successor(of(ALONE, other_directors=(other_director("up", "down", lines="ha_suspend"),)), "web")


@pytest.mark.parametrize(("servers", "warnings"), [("down", 0), ("drained", 1)])
def test_the_log_does_not_warn_if_the_backup_notices_a_failure_first(servers: str, warnings: int) -> None:
    log = Mock()
    pair = Pair(Mock(), Mock(), log, Mock())
    pair._own, _ = director("MASTER", "up", "192.0.2.10 80")
    pair._others.seen = (other_director("up", servers),)
    pair._check_redundancy(0)
    assert log.call_count == warnings


@pytest.mark.parametrize("in_fault", [False, True])
def test_new_output_of_a_failed_script_is_not_logged_again(in_fault: bool) -> None:
    """Such lines would use up the rate limit, and delay the warning that the backup has gone."""
    log = Mock()
    pair = Pair(Mock(), Mock(), log, Mock())
    pair._own, _ = director("MASTER", "up", "192.0.2.10 80")
    for name, output in (("web", "refused"), ("web", "timed out"), ("mail", "refused")):
        failed = (replace(FAILED[0], name=name, detail=f"exit status 1: {output}"),)
        problem = f"its {describe_failures(failed)}" if in_fault else ""
        pair._others.seen = (backup(failed_trackers=failed, problem=problem),)
        pair._check_redundancy(0)
    first, second = (call.args[1] for call in log.call_args_list)
    assert "track_script web fails" in first
    assert first.endswith("(exit status 1: refused)")
    assert "track_script mail fails" in second


def test_an_instance_can_have_its_backup_on_a_third_director() -> None:
    others = (backup(addresses=("192.0.2.11",)),)
    third = SeenPriority(address="192.0.2.3", highest=90, last=90, at=0)
    check_successor(of(replace(ALONE, seen_priority=third), other_directors=others), "web")
    master = replace(ALONE, seen_priority=replace(third, address=others[0].address))
    with pytest.raises(RefusedError, match="it has no instance with these addresses"):
        check_successor(of(master, other_directors=others), "web")


@pytest.mark.parametrize(("servers", "count"), [("up", 1), ("drained", 0)])
def test_neither_director_recommends_a_failover_to_drained_servers(servers: str, count: int) -> None:
    assert len(other_director("down", servers).lost_pools) == count
    assert len(other_director(servers, "down", role="BACKUP").lost_pools) == count


def test_the_status_has_the_latest_message_and_the_log_follows() -> None:
    log = Mock()
    pair = Pair(Mock(), Mock(), log, Mock())
    pair._due.clear()
    pair._throttled_until = float("inf")  # without the disk
    pair.describe("a", [state(state="MASTER")])
    pair.listeners["director"](B, "{}")
    pair.connected([B])
    for topic, text in ThisDirector().describe_instances([state()], 0).items():
        pair.listeners[topic](B, text)
    check_successor(of(ALONE, **pair.reports), "web")
    pair.connected([B])
    assert log.call_args.args[1] == f"(web) {B} would take over"


@pytest.fixture
def daemon_to_change(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """`failover` finds a daemon whose handovers and tests succeed."""
    answers = {"failover": {"outcome": "taken over", "master": B}, "failover-warnings": []}
    monkeypatch.setattr(failover, "call", lambda command, *_, **__: answers[command])
    monkeypatch.setattr(failover, "run_test", Mock(return_value=Mock(ending=Ending.PASSED, drain=None)))
    monkeypatch.setattr(failover, "print_report", Mock())
    monkeypatch.setattr(failover, "daemon_to_change", Mock())
    return failover.daemon_to_change


def master_with(*others: OtherDirector, version: str = "0.9.0") -> Mock:
    status = of(ALONE, other_directors=others)
    return Mock(status=replace(status, daemon=replace(status.daemon, version=version)))


@pytest.mark.parametrize("command", [failover.failover, failover.try_failover])
@pytest.mark.parametrize("options", [{}, {"force": True}, {"drain": MINUTE}], ids=str)
def test_failover_prints_the_differences_and_continues(command, options, daemon_to_change, capsys) -> None:
    daemon_to_change.return_value = master_with(other_director("up drained", "up up up"))
    assert command("web", **options) == 0
    heading, drained, removed = capsys.readouterr().err.splitlines()
    assert f"warning: the configuration of {B} differs" in heading
    assert drained.endswith("10.0.0.2:80 is weight 1 NAT (drained) here and weight 1 NAT there")
    assert removed.endswith("10.0.0.3:80 only there")


def test_failover_does_not_warn_of_equal_pools(daemon_to_change, capsys) -> None:
    daemon_to_change.return_value = master_with(other_director("up drained", "up drained"))
    assert failover.failover() == 0
    assert capsys.readouterr().err == ""
