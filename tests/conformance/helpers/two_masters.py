"""Lets two masters meet."""

from __future__ import annotations

from tests.conformance.helpers.play import SimulatedDirector


def named(d: SimulatedDirector) -> list[str]:
    return [text for text in d.logs if "two masters" in text]


def meet(d: SimulatedDirector, seconds: int = 6, **advert: object) -> None:
    for second in range(61, 61 + seconds):
        d.run(second)
        d.receive(second, **{"priority": 50, **advert})  # type: ignore[arg-type]
