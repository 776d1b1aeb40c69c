"""Pairs of configurations between which no advertisement is accepted: `pyvrrp check --against` reports each of them."""

from __future__ import annotations

from typing import Any, TypeAlias

import pytest

from pyvrrp.config import expand, load
from pyvrrp.errors import Severity
from pyvrrp.tools.compare.compare import compare
from pyvrrp.tools.diagnosis.case import Case
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import Lab, instance
from tests.unit.config.helpers.files import MemoryFiles

pytestmark = pytest.mark.root

Settings: TypeAlias = dict[str, Any]
"""Arguments of `instance`."""


def peer(number: int, options: str = "", more: str = "") -> Settings:
    """Unicast to this director."""
    lines = f"unicast_src_ip 192.0.2.{3 - number}\nunicast_peer {{\n192.0.2.{number} {options}\n}}\n{more}\n"
    return {"more": lines}


def signed(key: str, mode: str = "enforce") -> Settings:
    return {"more": f"auth_hmac {{\nkey 1 {key * 32}\nactive_key 1\nmode {mode}\n}}\n"}


PLAIN: Settings = {}
V2: Settings = {"version": 2}
AH = "authentication {\nauth_type AH\nauth_pass one\n}\n"

APART: dict[str, tuple[Settings, Settings]] = {
    "version": (PLAIN, V2),
    "interval": (V2, V2 | {"interval": 2}),
    "password": (V2 | {"password": "one"}, V2 | {"password": "two"}),
    "auth_type": (V2 | {"password": "one"}, V2 | {"more": AH}),
    "router_id": (PLAIN, {"vrid": 99}),
    "group": (PLAIN, {"more": "mcast_dst_ip 224.0.0.99"}),
    "checksum": (PLAIN, {"more": "v3_checksum_as_v2"}),
    "old_checksum": (peer(2, more="old_unicast_checksum never"), peer(1, more="old_unicast_checksum")),
    "min_ttl": (peer(2, "min_ttl 255"), peer(1, more="unicast_ttl 64")),
    "max_ttl": (peer(2, "max_ttl 254"), peer(1)),
    "unicast": (peer(2), PLAIN),
    "not_a_peer": (peer(2, more="check_unicast_src"), {"more": peer(1)["more"].replace(".2.2", ".2.22")}),
    "unsigned": (signed("a"), PLAIN),
    "signed": (PLAIN, signed("a")),
    "key": (signed("a"), signed("b")),
    "receive_only": (signed("a"), signed("a", "receive-only")),
}
"""What differs between the instances of two directors. The second one has the higher priority."""
TOGETHER: dict[str, tuple[Settings, Settings]] = {
    "same": (PLAIN, PLAIN),
    "vmac": (PLAIN, {"more": "use_vmac"}),
    "interval_of_version_3": (PLAIN, {"interval": 0.5}),
    "ready_for_keys": (PLAIN, signed("a", "receive-only")),
    "ttl": (peer(2), peer(1, more="unicast_ttl 9")),
    "second_address": (peer(2), {"more": peer(1)["more"].replace(".2.2", ".2.22")}),
}


def test_what_check_against_reports_has_two_masters(lab: Lab) -> None:
    cases = APART | TOGETHER
    vips = {name: f"10.9.{number}.1" for number, name in enumerate(cases)}
    texts = [
        "".join(
            instance(name, **{"interval": 1, "vrid": 100 + n, **pair[side]}, priority=priority, vips=(vips[name],))
            for n, (name, pair) in enumerate(cases.items())
        )
        for side, priority in enumerate((100, 150))
    ]
    lab.hosts["d2"].add_address("eth0", "192.0.2.22/24")
    lab.start("d1", OURS, texts[0])
    lab.start("d2", OURS, texts[1])
    for name, vip in vips.items():
        wanted = ["d1", "d2"] if name in APART else ["d2"]
        lab.until(lambda vip=vip, wanted=wanted: lab.holders(vip) == wanted, what=f"{name}: {wanted}")  # type: ignore[misc]
    sources = [expand(f"/{n}", MemoryFiles({f"/{n}": text}), "host", {}, seed=7) for n, text in enumerate(texts)]
    found = compare(*(Case(source.name, load(source), source=source) for source in sources))
    reported = {problem.message.partition(":")[0] for problem in found if problem.severity is Severity.ERROR}
    assert reported == set(APART)


def test_another_virtual_router_id_for_the_same_address_is_reported(lab: Lab) -> None:
    """By multicast over IPv4 and IPv6, by unicast, and with AH."""
    kinds: dict[str, tuple[str, Settings, Settings]] = {
        "multicast": ("10.9.1.1", PLAIN, PLAIN),
        "six": ("fd09::1", PLAIN, PLAIN),
        "unicast": ("10.9.2.1", peer(2), peer(1)),
        "signed": ("10.9.3.1", V2 | {"more": AH}, V2 | {"more": AH}),
    }
    for side, host in enumerate(("d1", "d2")):
        blocks = [
            instance(name, vrid=10 * (1 + side) + number, vips=(vip,), **{"interval": 1, **settings[side]})
            for number, (name, (vip, *settings)) in enumerate(kinds.items())
        ]
        lab.start(host, OURS, *blocks)
    for number, (name, (vip, *_)) in enumerate(kinds.items()):
        wanted = f" advertises {vip} as virtual router {20 + number}, ours is {10 + number}"
        lab.until(lambda name=name: lab.daemons["d1"].instance(name)["second_master"], what=name)  # type: ignore[misc]
        seen = lab.daemons["d1"].instance(name)
        assert wanted in seen["second_master"]
        assert wanted in seen["last_reject"]
        lab.until_logged("d1", wanted)
