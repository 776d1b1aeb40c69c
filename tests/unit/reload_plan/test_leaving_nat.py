"""The plan warns of real servers that change from NAT to DR or TUN."""

from __future__ import annotations

import pytest

from pyvrrp.config import load
from pyvrrp.reload_plan.changes import compare
from pyvrrp.reload_plan.plan import with_effects
from tests.unit.config.helpers.files import source
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS


def pool(method: str, name: str = "192.0.2.10 80", server: str = "10.0.0.21 80", inside: str = "") -> str:
    return f"virtual_server {name} {{\nprotocol TCP\nlb_kind {method}\nreal_server {server} {{\n{inside}\n}}\n}}\n"


GATEWAY, NEXT_HOP = "gateway of the real servers", "No route to host"


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (pool("NAT"), pool("DR"), [GATEWAY, NEXT_HOP]),
        (pool("NAT"), pool("TUN"), [GATEWAY]),
        (pool("NAT"), pool("NAT", inside="lvs_method DR"), [GATEWAY, NEXT_HOP]),
        (pool("NAT", server="10.0.0.21 8080"), pool("DR"), [GATEWAY, NEXT_HOP]),
        (pool("NAT", "fwmark 7"), pool("DR", "fwmark 7"), [GATEWAY, NEXT_HOP]),
        (pool("NAT", "fd00::10 80", "fd01::21 80"), pool("DR", "fd00::10 80", "fd01::21 80"), [NEXT_HOP]),
        (pool("DR"), pool("NAT"), []),
        (pool("DR"), pool("TUN"), []),
        (pool("NAT"), pool("DR", server="192.0.2.21 80"), []),
    ],
)
def test_the_warnings(old: str, new: str, expected: list[str]) -> None:
    changes, _ = compare(load(source(old)).config, load(source(new)).config)
    first = with_effects(changes, EXAMPLE_STATUS)[0]
    assert first.what == "virtual_server"
    assert [text for text in (GATEWAY, NEXT_HOP) if text in (first.effect or "")] == expected
    assert not first.risks, "it is a guess, so --strict accepts the change"
