"""What the answers of the gateway mean for `pyvrrp failover --test`, and what the command advises."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from ipaddress import ip_interface
from unittest.mock import AsyncMock

import pytest

from pyvrrp.cli.failover_report import print_report
from pyvrrp.extensions.failover_test import gateway
from pyvrrp.extensions.failover_test.gateway import GatewayTest, History, add_result, failure_back, failure_there
from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.model.config import Config
from pyvrrp.observe.failover_report import Ending, PortRow, Report, Verdict
from pyvrrp.reachability.answers import Vip
from pyvrrp.reachability.deliveries import Delivery, GatewayAnswer
from tests.topology.helpers.lab import instance
from tests.unit.config.helpers.files import loaded

VIP = "192.0.2.100"
UNKNOWN = GatewayAnswer(vip=VIP, gateway="192.0.2.254", doubt="it is silent")
LOST = replace(UNKNOWN, delivery=Delivery.LOST)
ONE_WAY = replace(UNKNOWN, delivery=Delivery.ONE_WAY, has_returned=True)
ANSWERED = replace(UNKNOWN, delivery=Delivery.HERE, doubt="")
RETURNED = replace(ANSWERED, has_returned=True)
ELSEWHERE = replace(ANSWERED, delivery=Delivery.ELSEWHERE)
OTHER_MAC = "02:00:00:00:00:02"
DETOUR = replace(RETURNED, delivery=Delivery.DETOUR, last_hop=OTHER_MAC, other_mac=OTHER_MAC)
NOT_ASKED = GatewayAnswer(vip=VIP, doubt="there is none")
PASSED = Report(ending=Ending.PASSED, reason="192.0.2.2 took over", master="192.0.2.2", is_back=True)


@pytest.mark.parametrize(
    ("before", "there", "back", "has_followed", "failure"),
    [
        (RETURNED, ELSEWHERE, RETURNED, True, ""),
        (LOST, ELSEWHERE, ANSWERED, True, ""),
        (RETURNED, RETURNED, RETURNED, False, "still sent the packets"),
        (UNKNOWN, ANSWERED, UNKNOWN, False, "still sent the packets"),
        (RETURNED, LOST, RETURNED, False, "did not reach that director"),
        (LOST, ELSEWHERE, LOST, False, "do not reach it"),
        (UNKNOWN, ELSEWHERE, UNKNOWN, False, "do not reach it"),
        (ANSWERED, LOST, LOST, False, "do not reach it"),
        (UNKNOWN, UNKNOWN, ELSEWHERE, False, "do not reach it"),
        (RETURNED, ELSEWHERE, DETOUR, False, "through the other director"),
        (DETOUR, ELSEWHERE, DETOUR, None, ""),
        (ANSWERED, LOST, ANSWERED, None, ""),
        (RETURNED, UNKNOWN, RETURNED, None, ""),
        (replace(RETURNED, is_translated=True), LOST, RETURNED, None, ""),
        (ONE_WAY, ELSEWHERE, ONE_WAY, None, ""),
        (LOST, LOST, LOST, None, ""),
        (UNKNOWN, UNKNOWN, UNKNOWN, None, ""),
        (RETURNED, ELSEWHERE, NOT_ASKED, None, ""),
        (RETURNED, ELSEWHERE, None, None, ""),
        (NOT_ASKED, NOT_ASKED, NOT_ASKED, None, ""),
    ],
)
def test_only_evidence_is_a_failure(
    before: GatewayAnswer, there: GatewayAnswer, back: GatewayAnswer | None, has_followed: bool | None, failure: str
) -> None:
    histories = [History(before, there, back)]
    report = add_result(PASSED, histories)
    said = failure_there(histories) + failure_back(histories)
    assert report.has_gateway_followed is has_followed
    assert failure in said
    assert bool(said) == bool(failure)
    assert ("has followed" in report.gateway_note) == (has_followed is True)
    assert ("were not tested" in report.gateway_note) == (has_followed is None)


def test_lost_pings_are_no_evidence_if_others_of_the_gateway_arrive() -> None:
    lost = History(replace(RETURNED, vip="192.0.2.101"), LOST, RETURNED)
    assert not failure_there([History(RETURNED, ELSEWHERE, RETURNED), lost])
    assert failure_there([History(replace(RETURNED, gateway="fe80::1"), ELSEWHERE, RETURNED), lost])


@pytest.mark.parametrize(("tested", "expected"), [(0, 3), (4, 7), (19, 22)])
def test_clients_do_not_wait_for_the_announcements_of_untested_vips(tested: int, expected: int) -> None:
    """The two VIPs of the other instance may be announced first."""
    addresses = [f"192.0.2.{number}" for number in range(100, 122)]
    text = "global_defs {\n vrrp_garp_interval 1\n}\n"
    text += instance("web", vips=tuple(addresses[:20])) + instance("mail", vrid=52, vips=tuple(addresses[20:]))
    config = loaded(text).config
    vip = partial(Vip, device="eth0", interface="eth0", is_here=True, arp_limits=ArpLimits.of(config))
    test = GatewayTest(config, [vip(address=ip_interface(address)) for address in addresses])
    test.histories = [History(replace(RETURNED, vip=addresses[tested])), History(replace(NOT_ASKED, vip=addresses[19]))]
    assert test.extra_seconds == expected


@pytest.mark.parametrize(("before", "back"), [(DETOUR, DETOUR), (RETURNED, replace(RETURNED, last_hop=OTHER_MAC))])
def test_the_mac_address_of_the_other_director_shows_a_detour(before: GatewayAnswer, back: GatewayAnswer) -> None:
    assert not History(before, ELSEWHERE, back).has_detour
    assert History(before, ELSEWHERE, back, other_director_mac=OTHER_MAC).has_detour


def scripted(histories: list[History], rounds: list[list[GatewayAnswer]]) -> GatewayTest:
    """A test with one VIP for each history. The gateway answers with these rounds."""
    addresses = (ip_interface(f"192.0.2.{100 + number}") for number in range(len(histories)))
    vips = [Vip(address=address, device="eth0", interface="eth0", is_here=True) for address in addresses]
    test = GatewayTest(Config(), vips)
    test.histories = histories
    test._ask = AsyncMock(side_effect=rounds)
    test._claim = AsyncMock(return_value=[])
    return test


@pytest.mark.parametrize(
    ("rounds", "claims", "failure"),
    [
        ([[RETURNED]], 0, ""),
        ([[LOST], [RETURNED]], 0, ""),
        ([[UNKNOWN], [UNKNOWN], [UNKNOWN], [RETURNED]], 0, ""),
        ([[LOST, LOST], [RETURNED, LOST], [RETURNED]], 0, ""),
        ([[LOST], [LOST], [RETURNED]], 1, "has repaired"),
        ([[DETOUR], [DETOUR], [DETOUR], [RETURNED]], 2, "has repaired"),
        ([[LOST]] * 4, 2, "do not reach it"),
        ([[DETOUR]] * 4, 2, "through the other director"),
    ],
)
async def test_a_repair_is_a_failure(
    rounds: list[list[GatewayAnswer]], claims: int, failure: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gateway, "_RETRY_SECONDS", 0)
    test = scripted([History(RETURNED, ELSEWHERE) for _ in rounds[0]], rounds)
    said = await test.bring_back(0)
    assert test._claim.await_count == claims
    assert failure in said
    assert add_result(PASSED, test.histories).has_gateway_followed == (not failure)


@pytest.mark.parametrize(
    ("first", "claimed"),
    [
        (History(RETURNED, ELSEWHERE, RETURNED), []),
        (History(RETURNED, RETURNED, RETURNED), ["192.0.2.101"]),
        (History(RETURNED, None, RETURNED), ["192.0.2.101"]),
        (History(RETURNED, ELSEWHERE, RETURNED, needed_claim=True), ["192.0.2.101"]),
        (History(UNKNOWN, UNKNOWN, UNKNOWN), [VIP, "192.0.2.101"]),
    ],
)
async def test_untested_vips_are_claimed_unless_the_gateway_has_followed(first: History, claimed: list[str]) -> None:
    test = scripted([first, History(NOT_ASKED, NOT_ASKED, NOT_ASKED)], [])
    assert await test.claim_untested(is_urgent=False) == ""
    assert [str(vip.address.ip) for call in test._claim.await_args_list for vip in call.args[0]] == claimed


async def test_a_vip_without_a_claim_is_named() -> None:
    test = scripted([History(UNKNOWN)], [])
    test._claim.return_value = [VIP]
    assert f"may still send {VIP} to the other director" in await test.claim_untested(is_urgent=False)


def test_one_sentence_has_all_vips(capsys: pytest.CaptureFixture[str]) -> None:
    inner = replace(NOT_ASKED, vip="10.0.0.1")
    print_report(add_result(PASSED, [History(RETURNED, ELSEWHERE, RETURNED), History(inner, inner, inner)]), "web")
    followed = f"The gateway 192.0.2.254 has followed {VIP} to the other director and back"
    assert capsys.readouterr().out.splitlines()[1:3] == [
        f"{followed}; clients of 10.0.0.1 behind a router were not tested: there is none.",
        "To test from a client behind a router, use --check 'ssh CLIENT COMMAND'.",
    ]


@pytest.mark.parametrize("is_guessed", [False, True])
@pytest.mark.parametrize(
    ("after", "verdict", "ending"),
    [
        ("no answer", Verdict.HIDDEN, Ending.FAILED),
        ("no answer", Verdict.DEAD, Ending.FAILED),
        ("refused", Verdict.DEAD, Ending.FAILED),
        ("no answer", Verdict.IGNORED, Ending.INCONCLUSIVE),
    ],
)
def test_no_advice_leads_to_a_weaker_test(
    after: str, verdict: Verdict, ending: Ending, is_guessed: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    row = PortRow(address=VIP, port="80/tcp", before="answers", after=after, verdict=verdict)
    print_report(replace(PASSED, ending=ending, rows=(row,), is_guessed=is_guessed), "web")
    said = capsys.readouterr().out
    assert "--port none" not in said.replace("--port none --check 'ssh CLIENT COMMAND'", "")
    assert ("a switch or a hypervisor" in said) == (after == "no answer" and verdict.is_failure)
