"""The captures, judged by the configurations that they were made with: what keepalived's log said, and why."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pyvrrp.model.vrrp import Authentication, AuthType, VrrpInstance
from pyvrrp.time_units import SECOND
from pyvrrp.tools.sniff.captures import read
from pyvrrp.tools.sniff.validation import Validator
from pyvrrp.wire.frames import Advert, decode
from tests.golden.helpers.pcap import CAPTURES
from tests.unit.tools.simulate.helpers.stage import config, instance


def verdicts(name: str, *instances: VrrpInstance, interface: str = "") -> list[tuple[str, str | None]]:
    validator = Validator(config(*instances))
    seen = [(frame.at, decode(frame.data)) for frame in read((CAPTURES / f"{name}.pcap").read_bytes())]
    judged = [(validator.examine(at, interface, packet), packet) for at, packet in seen if isinstance(packet, Advert)]
    return [(verdict.instance, verdict.explain(interface, packet)) for verdict, packet in judged]


def ours(number: int, **more: Any) -> VrrpInstance:
    return instance(virtual_router_id=number, **more)


PASS = Authentication(type=AuthType.PASS, password=b"s3cr3t")
AH = Authentication(type=AuthType.AH, password=b"ahpasswd")


@pytest.mark.parametrize(
    ("name", "judging"),
    [
        ("v2-noauth", ours(51)),
        ("v2-pass", ours(52, authentication=PASS)),
        ("v2-ah", ours(53, authentication=AH)),
        ("v3-ipv4", ours(54, version=3)),
    ],
)
def test_valid_advertisements_are_accepted(name: str, judging: VrrpInstance) -> None:
    assert set(verdicts(name, judging)) == {("V", None)}


@pytest.mark.parametrize(
    ("name", "judging", "reason"),
    [
        ("v2-pass", ours(52, authentication=replace(PASS, password=b"x")), "password differs"),
        ("v2-pass", ours(52), "authentication type differs"),
        ("v2-ah", ours(53, authentication=replace(AH, password=b"x")), ""),
        ("v2-noauth", ours(51, version=3), "wrong VRRP version"),
        ("v2-noauth", ours(51, advert_int=2 * SECOND), "advertisement interval differs"),
        ("v2-unicast", ours(56), "TTL"),
    ],
)
def test_reasons_of_refusal(name: str, judging: VrrpInstance, reason: str) -> None:
    found = verdicts(name, judging)
    reported = [refusal for _, refusal in found if refusal is not None]
    assert reported
    assert all(refusal.startswith(reason) or "wrong destination" in refusal for refusal in reported)
    assert "s3cr3t" not in str(found)


def test_unknown_virtual_router_ids() -> None:
    other = ours(99, virtual_ipaddress=())
    assert verdicts("v2-noauth", other)[0] == ("", "no instance has virtual router id 51")
    name, refusal = verdicts("v2-noauth", ours(99))[0]
    assert name == "V"
    assert str(refusal).endswith(" advertises 192.0.2.100 as virtual router 51, ours is 99")
    assert verdicts("v2-noauth", ours(51), interface="eth7")[0][1] == "no instance has virtual router id 51 on eth7"


def test_the_address_family_selects_the_instance() -> None:
    assert verdicts("v3-ipv6", ours(55))[0][0] == ""
