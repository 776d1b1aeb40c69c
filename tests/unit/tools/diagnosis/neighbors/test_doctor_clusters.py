"""What `pyvrrp doctor` says about other clusters with our virtual router ID, and which IDs it proposes."""

from __future__ import annotations

import re
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.core.vrrp.snapshot import Membership
from pyvrrp.errors import ConfigProblem
from pyvrrp.tools.diagnosis.doctor import _examine_director
from pyvrrp.tools.diagnosis.examinations import diagnose
from pyvrrp.tools.diagnosis.neighbors.network import NETWORK, hear
from pyvrrp.tools.sniff.validation import Validator
from pyvrrp.wire.frames import Advert
from tests.conformance.helpers.gateway import THEIRS, silenced_gateway
from tests.conformance.helpers.play import SimulatedDirector
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS
from tests.unit.tools.diagnosis.helpers.clusters import Network, advert, block
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST

UNICAST = "unicast_peer {\n192.0.2.2\n}"
CONFLICT = "another cluster uses virtual router id 51 on eth0: 192.0.2.71"


def findings(text: str, network: Network, daemon: SimulatedDirector | None = None) -> list[ConfigProblem]:
    case = case_of(text, HOST)
    if daemon is not None:
        case.status = replace(EXAMPLE_STATUS, taken=daemon.now, vrrp=daemon.router.snapshot())
    case.host = replace(HOST, heard=hear(case, network, 2.5))
    return list(diagnose(case, NETWORK))


def new_ids(text: str, network: Network, directory: Path) -> list[int]:
    """The IDs in the file after the commands of doctor."""
    file = directory / "k.conf"
    file.write_text(text)
    for found in findings(text, network):
        subprocess.run(["sh", "-c", f"{found.command.rpartition(' ')[0]} {file}"], check=True)
    return [int(number) for number in re.findall(r"virtual_router_id (\d+)", file.read_text())]


@pytest.mark.parametrize(
    ("text", "theirs"),
    [
        (block(UNICAST), advert()),
        (block(UNICAST), advert(to="192.0.2.72")),
        (block(), advert(to="192.0.2.72")),
        (block(), advert(to="224.0.0.99")),
        (block("mcast_dst_ip 224.0.0.99"), advert()),
        (block("unicast_peer {\nfd00::2\n}", vip="fd00::100"), advert("fd00::77")),
    ],
)
def test_clusters_that_are_kept_apart(text: str, theirs: Advert) -> None:
    assert findings(text, Network(theirs)) == []


def test_a_group_does_not_keep_virtual_mac_addresses_apart() -> None:
    (found,) = findings(block("use_vmac"), Network(advert(to="224.0.0.99")))
    assert found.message == CONFLICT
    assert "the same MAC address" in found.effect


def test_a_multicast_partner_of_a_unicast_director() -> None:
    (found,) = findings(block(UNICAST), Network(advert("192.0.2.100")))
    assert found.message == "the advertisements of 192.0.2.71 for V are refused"


def test_a_similar_address_is_a_typing_error_only_with_our_settings() -> None:
    network = Network(advert("192.0.2.101"))
    assert findings(block(), network)[0].message.startswith("virtual_ipaddress of V differs")
    assert findings(block(version=2), network)[0].message == CONFLICT


def test_a_director_that_lacks_the_only_vip() -> None:
    (found,) = findings(block(vip=""), Network(advert()))
    assert found.message == "virtual_ipaddress of V differs from that of 192.0.2.71: only there 192.0.2.77"


def test_each_instance_of_both_clusters_gets_its_own_id(tmp_path: Path) -> None:
    def chosen(ours: tuple[str, str], theirs: tuple[str, str]) -> list[int]:
        text = block(vip=ours[0]) + block(name="W", vrid=52, vip=ours[1])
        return new_ids(text, Network(advert(theirs[0]), advert(theirs[1], vrid=52), vhid=1), tmp_path)

    first, second = ("192.0.2.10", "192.0.2.200"), ("192.0.2.77", "192.0.2.78")
    assert sorted(chosen(first, second) + chosen(second, first)) == [2, 3, 4, 5]


def test_an_id_from_a_parameter_needs_the_editor() -> None:
    (found,) = findings("$ID=51\n" + block(vrid="$ID"), Network(advert()))
    assert found.command.startswith("${EDITOR")
    assert "give V virtual_router_id 2 " in found.suggestion


@pytest.mark.parametrize(
    ("text", "expected"),
    [(block("use_vmac"), 1), (block(), 51), (block("use_vmac", vip="fd00::100"), 51)],
    ids=["use_vmac", "plain", "IPv6"],
)
def test_carp_conflicts_only_with_the_same_mac_address(text: str, expected: int, tmp_path: Path) -> None:
    assert new_ids(text, Network(vhid=51), tmp_path) == [expected]


def test_a_cluster_that_fell_silent() -> None:
    daemon = silenced_gateway()
    (found,) = findings(block(), Network(), daemon)
    assert found.message.endswith("192.0.2.2 fell silent when this machine became master")
    assert found.effect.startswith("nobody advertises 192.0.2.77 now")
    assert findings(block(), Network(advert(vrid=52)), daemon) == []
    assert findings(block(vrid=52), Network(), daemon) == []
    daemon.receive(30, 200, "192.0.2.3")  # a handover
    assert findings(block(), Network(), daemon) == [found]


def test_a_silent_sender_with_our_settings_may_be_our_director() -> None:
    (found,) = findings(block(), Network(), silenced_gateway())
    assert found.suggestion.startswith("if 192.0.2.2 is the other director of V, make virtual_ipaddress equal")


def test_without_listening_doctor_reports_the_cluster_that_the_daemon_refuses() -> None:
    def messages() -> list[str]:
        case = case_of(block(), HOST)
        case.status = replace(EXAMPLE_STATUS, taken=daemon.now, vrrp=daemon.router.snapshot())
        found, _ = _examine_director(case, listen=0, ports=())
        return [problem.message for problem in found]

    daemon = silenced_gateway()
    daemon.receive(30, 90, "192.0.2.71", addresses=THEIRS, version=3)
    assert CONFLICT in messages()
    daemon.run(40)
    assert CONFLICT not in messages()


def test_doctor_waits_for_a_cluster_that_comes_and_goes() -> None:
    daemon = silenced_gateway()
    daemon.receive(30, 90, addresses=THEIRS)
    assert findings(block(), Network(advert(), delay=3.5), daemon)[0].message == CONFLICT
    assert findings(block(), Network(), daemon) == []


@pytest.mark.parametrize(
    ("text", "membership", "words"),
    [
        (block(version=2), Membership.OTHER_CLUSTER, "another cluster uses virtual_router_id 51 for 192.0.2.77"),
        (block(UNICAST), Membership.OTHER_CLUSTER, "keeps apart"),
        (block(), Membership.UNCLEAR, "correct virtual_ipaddress"),
        (block(version=2, vip="192.0.2.77"), Membership.OURS, "wrong VRRP version: 3, not 2"),
    ],
)
def test_sniff_classifies_senders(text: str, membership: Membership, words: str) -> None:
    verdict = Validator(case_of(text).config).examine(0, "eth0", advert())
    assert verdict.membership is membership
    assert words in verdict.explain("eth0", advert())
