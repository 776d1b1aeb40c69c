"""Pairs of programs: each test runs with pyvrrpd and pyvrrpd, and with pyvrrpd and keepalived in both roles.

The first program of a pair runs on d1, the second on d2. PYVRRP_CONTROL=1 adds two keepalived: a test that fails with
them is wrong. The mixed pairs show pyvrrpd in both roles, so where they can run, two pyvrrpd run only before a release.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from typing import NamedTuple

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS, keepalived_version
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import Host, Net

# keepalived's log lines about refused advertisements.
COMPLAINT = re.compile(
    r"invalid|mismatch|wrong|too long|too short|unexpected|expected \d+ VIP|Expected unicast|not present|expecting",
    re.IGNORECASE,
)


class Pair(NamedTuple):
    d1: str
    d2: str


def _parameter(pair: Pair, *marks: pytest.MarkDecorator) -> object:
    return pytest.param(pair, id="-".join(pair), marks=marks)


def _pairs(*, since: tuple[int, ...] = ()) -> list[object]:
    if not keepalived_version() or keepalived_version() < since:
        return [_parameter(Pair(OURS, OURS))]
    pairs = [Pair(OURS, KEEPALIVED), Pair(KEEPALIVED, OURS)]
    if os.environ.get("PYVRRP_CONTROL"):
        pairs.append(Pair(KEEPALIVED, KEEPALIVED))
    with_keepalived = [_parameter(pair, pytest.mark.keepalived) for pair in pairs]
    return [_parameter(Pair(OURS, OURS), pytest.mark.release), *with_keepalived]


@pytest.fixture(params=_pairs())
def pair(request: pytest.FixtureRequest) -> Pair:
    chosen: Pair = request.param
    return chosen


@pytest.fixture(params=_pairs(since=(2, 4)))
def pair_2_4(request: pytest.FixtureRequest) -> Pair:
    """For features of keepalived 2.4: two pyvrrpd, and pairs with PYVRRP_KEEPALIVED if that is new enough."""
    chosen: Pair = request.param
    return chosen


@pytest.fixture(params=[OURS, pytest.param(KEEPALIVED, marks=pytest.mark.keepalived)])
def program(request: pytest.FixtureRequest) -> str:
    """For tests of one director: pyvrrpd, and keepalived for comparison."""
    chosen: str = request.param
    return chosen


@pytest.fixture(scope="module")
def host() -> Iterator[Host]:
    """A host with the devices that the configurations name, for checks with ``-t``."""
    net = Net()
    try:
        made = net.add_host("verdict")
        for device in ("eth0", "eth1", "bond1"):
            made.netlink.link("add", ifname=device, kind="bridge")
            made.set_link(device, up=True)
        made.add_address("eth0", "192.0.2.2/24")
        made.add_address("bond1", "192.0.2.3/25")
        yield made
    finally:
        net.close()


@pytest.fixture
def peaceful(lab: Lab) -> Iterator[Lab]:
    """The lab, for tests in which keepalived must accept all packets, and all checksums must be right."""
    yield lab
    complaints = [
        line
        for daemon in lab.daemons.values()
        if daemon.program == KEEPALIVED
        for line in daemon.log().splitlines()
        if COMPLAINT.search(line)
    ]
    assert not complaints, "\n".join(complaints)
    for tap in lab.taps:
        assert [str(advert) for advert in tap.adverts() if not advert.sound] == []
