"""BFD sessions between pyvrrpd and FRR's bfdd, BIRD and keepalived."""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.interop.helpers.bfd_neighbors import Bird, Frr, Keepalived, Neighbor, session
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import SLACK, Lab

pytestmark = pytest.mark.root

INTERVAL = 500
"""Milliseconds: a busy machine must not make a session flap."""
KINDS = {"frr": Frr, "bird": Bird, "keepalived": Keepalived}
ADDRESSES = {"ipv4": ("192.0.2.1", "192.0.2.2"), "ipv6": ("2001:db8::1", "2001:db8::2")}


@pytest.fixture(params=KINDS)
def kind(request) -> type[Neighbor]:
    chosen = KINDS[request.param]
    if not chosen.exists():
        pytest.skip(f"needs {request.param}")
    return chosen


@pytest.fixture(params=ADDRESSES)
def addresses(request, lab: Lab) -> tuple[str, str]:
    """Addresses of d1 and of the neighbor."""
    for number in (1, 2):
        lab.hosts[f"d{number}"].run("ip", "addr", "add", f"2001:db8::{number}/64", "dev", "eth0", "nodad")
    return ADDRESSES[request.param]


@pytest.fixture
def neighbor(lab: Lab, kind, addresses) -> Iterator[Neighbor]:
    """A neighbor on d2, not started yet. pyvrrpd runs on d1."""
    with tempfile.TemporaryDirectory(prefix="pyvrrp-bfd-") as directory:
        made = kind(lab.hosts["d2"], Path(directory), addresses[1], addresses[0], INTERVAL)
        yield made
        made.kill()


def ours(neighbor: Neighbor, more: str = "") -> str:
    return session(neighbor.address, INTERVAL, more=more)


def until_up(lab: Lab, neighbor: Neighbor) -> None:
    lab.until(lambda: "Entering Up state" in lab.daemons["d1"].log(), what="our session is up")
    lab.until(neighbor.is_up, what="the neighbor's session is up")
    lab.until(
        lambda: lab.daemons["d1"].session("S")["detection_time"] == neighbor.multiplier * INTERVAL * 1000,
        what="both advertise at the minimum interval",
    )


def test_a_session_goes_up_and_down(lab: Lab, neighbor: Neighbor) -> None:
    """It comes up, goes down on both sides after the detection time, comes up again, and ends with AdminDown."""
    lab.start("d1", OURS, ours(neighbor))
    neighbor.start()
    until_up(lab, neighbor)
    view = lab.daemons["d1"].session("S")
    assert (view["state"], view["up"], view["interval"], view["refused"]) == ("Up", True, INTERVAL * 1000, [])

    lab.set_isolated(True)
    lab.until(lambda: lab.daemons["d1"].session("S")["state"] == "Down", what="our session is down")
    view = lab.daemons["d1"].session("S")
    assert view["diagnostic"] == "Control Detection Time Expired"
    silence = (view["since"] - view["last_packet"]) / 1_000_000
    detection = neighbor.multiplier * INTERVAL / 1000
    assert detection <= silence < detection + SLACK
    lab.until(lambda: not neighbor.is_up(), what="the neighbor notices it")

    lab.set_isolated(False)
    lab.until(lambda: lab.daemons["d1"].session("S")["state"] == "Up", what="our session is up again")
    lab.until(neighbor.is_up, what="the neighbor is back")
    lab.stop("d1")
    lab.until(lambda: not neighbor.is_up(), what="the neighbor notices the stop")


def test_the_neighbor_starts_first_and_stops(lab: Lab, neighbor: Neighbor) -> None:
    neighbor.start()
    lab.start("d1", OURS, ours(neighbor, "passive" if isinstance(neighbor, Frr) else ""))
    until_up(lab, neighbor)
    neighbor.stop()
    lab.until(lambda: lab.daemons["d1"].session("S")["state"] == "Down", what="our session is down after the stop")
    lab.daemons["d1"].stop()
