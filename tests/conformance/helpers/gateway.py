"""A gateway with our virtual router ID, which yields to our master."""

from __future__ import annotations

from tests.conformance.helpers.play import SimulatedDirector, director

THEIRS = ("192.0.2.77",)


def silenced_gateway() -> SimulatedDirector:
    d = director()
    d.start()
    d.receive(3, 90, addresses=THEIRS)
    d.run(30)
    return d
