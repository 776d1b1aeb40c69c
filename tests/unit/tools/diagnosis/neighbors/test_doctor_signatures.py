"""What `show` and `doctor` say about refused signatures and sequence numbers."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address
from typing import Any

import pytest

from pyvrrp.core.vrrp.receiver import Reason
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.observe.others import OtherDirector, OtherInstance
from pyvrrp.observe.summary import refused_signature, summarize
from pyvrrp.time_units import MINUTE, SECOND
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.examinations import diagnose
from pyvrrp.tools.diagnosis.facts import Heard, Host, Sender
from pyvrrp.tools.diagnosis.neighbors.network import NETWORK
from pyvrrp.tools.diagnosis.running import numbers_ahead
from pyvrrp.wire.auth_hmac import sequence_at
from tests.topology.helpers.lab import instance
from tests.unit.observe.helpers.example_status import EPOCH, EXAMPLE_STATUS, MASTER, NOW
from tests.unit.tools.diagnosis.helpers.examined import case_of

PEER = "192.0.2.2"
CONNECTED = OtherDirector(address=PEER, is_there=True, since=0)
AHEAD = sequence_at(EPOCH + MINUTE)


def running(other: OtherDirector = CONNECTED, **changes: Any) -> Case:
    text = instance(MASTER.name, more=f"auth_hmac {{\n key 1 {32 * 'k'}\n active_key 1\n anti_replay monotonic\n }}")
    heard = Heard(has_listened=True, senders={MASTER.name: {ip_address(PEER): Sender(bytes(6), adverts=9)}})
    vrrp = VrrpSnapshot(instances=(replace(MASTER, **changes),))
    status = replace(EXAMPLE_STATUS, vrrp=vrrp, lvs=None, cloud=(), other_directors=(other,))
    return replace(case_of(text, Host(heard=heard)), status=status)


def refusing(reason: Reason = Reason.HMAC_REPLAY) -> dict[str, Any]:
    return {
        "last_reject": f"{reason} (a sign), from {PEER}",
        "last_reject_counter": reason.counter or "",
        "last_reject_source": PEER,
        "last_reject_at": NOW,
    }


def test_all_reasons_of_auth_hmac_are_about_signatures() -> None:
    found = [reason for reason in Reason if refused_signature(replace(MASTER, **refusing(reason)), NOW)]
    assert found == [reason for reason in Reason if reason.name.startswith("HMAC")]


@pytest.mark.parametrize(
    ("changes", "is_shown"),
    [
        ({}, True),
        ({"last_reject_at": NOW - MINUTE}, False),
        ({"state": "BACKUP", "addresses": (), "last_advert": NOW - MINUTE}, True),
        ({"state": "BACKUP", "addresses": (), "last_advert": NOW - SECOND}, False),
    ],
)
def test_show_begins_with_a_current_refusal(changes: dict[str, Any], is_shown: bool) -> None:
    first = summarize(running(**refusing() | changes).status)[0]
    assert ("signature seen already" in first.text) is is_shown


def test_the_network_is_not_blamed_for_a_connected_master_that_is_refused() -> None:
    theirs = OtherInstance(name="V", state="MASTER", since=0, priority=150, addresses=(MASTER.addresses[0].ip,))
    case = running(replace(CONNECTED, instances=(theirs,)), **refusing())
    assert case.status.unheard_masters
    assert "signature seen already" in summarize(case.status)[0].text
    (found,) = diagnose(case, NETWORK)
    assert "clock" in found.message


@pytest.mark.parametrize(
    ("other", "numbers", "notices"),
    [
        (CONNECTED, {"auth_number": AHEAD}, 1),
        (CONNECTED, {"auth_number": sequence_at(EPOCH + 2 * SECOND)}, 0),
        (CONNECTED, {"auth_marks": ((PEER, AHEAD),)}, 1),
        (replace(CONNECTED, clock_ahead=MINUTE), {"auth_marks": ((PEER, AHEAD),)}, 0),
        (replace(CONNECTED, is_there=False), {"auth_marks": ((PEER, AHEAD),)}, 0),
    ],
)
def test_a_number_ahead_of_its_own_clock(other: OtherDirector, numbers: dict[str, Any], notices: int) -> None:
    assert len(list(numbers_ahead(running(other, **numbers)))) == notices
