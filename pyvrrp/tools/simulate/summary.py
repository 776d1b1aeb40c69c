"""Summarizes results as figures, timeline rows and sentences."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import asdict
from typing import Any

from pyvrrp.data_classes import frozen
from pyvrrp.sentences import listing
from pyvrrp.time_units import MILLISECOND, Micros
from pyvrrp.tools.simulate.results import FinalState, Results, Service


@frozen(kw_only=True)
class Figures:
    """How long a service had one, no, or two holders, in microseconds. The names are JSON keys."""

    one: Micros
    none: Micros
    two: Micros
    longest_none: Micros
    longest_two: Micros


@frozen(kw_only=True)
class Row:
    """A row of the timeline: a step of the scenario, or new holders of an address."""

    at: Micros
    address: str
    """Empty for a step."""
    holders: tuple[str, ...]
    why: str


def measure(service: Service) -> Figures:
    """Measure how long a service had one, no, or several holders, connected with each other or not."""
    total = {0: 0, 1: 0, 2: 0}
    longest = {0: 0, 1: 0, 2: 0}
    run_of, run = -1, 0
    for span in service.spans:
        many = min(2, len(span.holders))
        length = span.end - span.begin
        total[many] += length
        run = run + length if many == run_of else length
        run_of = many
        longest[many] = max(longest[many], run)
    return Figures(one=total[1], none=total[0], two=total[2], longest_none=longest[0], longest_two=longest[2])


def label(addresses: Sequence[str]) -> str:
    """Write the first address and the number of others."""
    more = len(addresses) - 1
    return f"{addresses[0]} +{more}" if more else addresses[0]


def rows(results: Results) -> list[Row]:
    """Make the rows of the timeline, sorted by time. Steps come before their effects."""
    found = [Row(at=h.at, address="", holders=(), why=h.what) for h in results.steps]
    together: dict[tuple[Micros, tuple[str, ...], str], list[str]] = {}
    for service in results.services:
        for span in service.spans:
            together.setdefault((span.begin, span.holders, span.why), []).extend(service.addresses)
    for (begin, holders, why), addresses in together.items():
        found.append(Row(at=begin, address=label(addresses), holders=holders, why=why))
    return sorted(found, key=lambda row: row.at)


def clock_text(at: Micros) -> str:
    """Format a time with milliseconds: ``12.345s``, ``1h02m03.456s``."""
    thousandths = (at + 500) // 1000
    minutes, rest = divmod(thousandths, 60_000)
    hours, minutes = divmod(minutes, 60)
    second = f"{rest / 1000:.3f}s" if not minutes and not hours else f"{rest / 1000:06.3f}s"
    if hours:
        return f"{hours}h{minutes:02d}m{second}"
    return f"{minutes}m{second}" if minutes else second


def length_text(duration: Micros) -> str:
    """Format a duration, from a minute on without milliseconds: ``3.609s``, ``4m16s``."""
    text = clock_text(duration)
    return f"{text.partition('.')[0]}s" if "m" in text else text


def objections(results: Results) -> Iterator[str]:
    """The reasons why the simulation does not show that the directors work together, the most serious first."""
    if results.violations:
        faults = listing(dict.fromkeys(violation.fault.value for violation in results.violations), short=True)
        wrong = listing(dict.fromkeys(violation.address for violation in results.violations), short=True)
        yield f"WRONG: {wrong} had {faults} for too long. The last lines say why."
        return
    states = results.final_states
    if lost := _addresses(state for state in states if not state.holders):
        yield f"Nobody has {lost} at the end."
    if any(len(state.holders) > 1 for state in states):
        yield "Two directors are master at the end. If they are connected, simulate a longer time with --for."
    broken: dict[tuple[str, str], list[FinalState]] = {}
    for state in states:
        if len(state.holders) == 1 and state.failures:
            broken.setdefault((state.holders[0], listing(state.failures)), []).append(state)
    for (master, failures), held in broken.items():
        yield f"{master} has {_addresses(held)} at the end, although {failures}."
    if len(results.directors) == 1:
        yield f"{results.directors[0]} is alone: if it fails, nobody has {_addresses(results.services)}."
    if not results.has_failures and not results.lost:
        yield "No failure was simulated, so this run does not test a failover."
        if not results.skipped_steps:
            yield "Add one with --at, or run without options to get the default failures."
    if skipped := results.skipped_steps:
        steps = "the last step" if skipped == 1 else f"the last {skipped} steps"
        yield f"The simulation ended before {steps}: give --for a longer time."


def _addresses(services: Iterable[Service | FinalState]) -> str:
    return listing(dict.fromkeys(address for service in services for address in service.addresses), short=True)


def answer(results: Results) -> Iterator[str]:
    """Say in a few sentences whether the directors work together."""
    if reasons := list(objections(results)):
        yield from reasons
        return
    addresses = _addresses(results.services)
    figures = [measure(service) for service in results.services]
    none = max((figure.longest_none for figure in figures), default=0)
    yield f"These directors work together: {addresses} had no master for {length_text(none)} at most."
    two = max((figure.longest_two for figure in figures), default=0)
    if two >= MILLISECOND:  # a shorter time is just packet delay: the old master yields when it hears the new one
        yield f"While they could not hear each other, both were master ({length_text(two)}): VRRP cannot avoid that."


def describe_violations(results: Results) -> Iterable[str]:
    for violation in results.violations:
        until = "the end" if violation.end is None else clock_text(violation.end)
        allowed = length_text(violation.allowed_until - violation.begin)
        who = " and ".join(violation.directors)
        what = "were both master of" if len(violation.directors) > 1 else "could have been master, and nobody was, of"
        yield (
            f"{who} {what} {violation.address} from {clock_text(violation.begin)} to {until}, "
            f"{allowed} are allowed: {violation.why}"
        )


def to_document(results: Results) -> dict[str, Any]:
    """Make the document for ``--json``. Durations, and times since the start, are in microseconds."""
    return {
        "directors": list(results.directors),
        "duration": results.duration,
        "seed": results.seed,
        "advertisements": results.adverts,
        "lost": results.lost,
        "violations": [asdict(violation) for violation in results.violations],
        "services": [{**asdict(service), "figures": asdict(measure(service))} for service in results.services],
        "changes": [asdict(change) for change in results.changes],
        "steps": [asdict(step) for step in results.steps],
    }
