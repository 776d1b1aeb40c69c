"""Replays a history of faults, or compares the election rules with those of the last release."""

from __future__ import annotations

import argparse
import re
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from pyvrrp import __version__
from pyvrrp.record.release_rules import rules_of
from tests.property.pools.helpers.fault_histories import SITES, Generator, History
from tests.property.pools.helpers.scores import Run, Score

TOLERANCE = 1
"""A history is better or worse if its outage differs by more seconds than this."""


class Comparison(NamedTuple):
    history: History
    old: Score
    new: Score

    @property
    def added_outage(self) -> float:
        return self.new.outage - self.old.outage


def write(line: str) -> None:
    sys.stdout.write(f"{line}\n")


def replay_command(history: History, release: str = __version__) -> str:
    words = [sys.executable, "-m", "tests.property.pools", "replay", str(history)]
    if release != __version__:
        words += ["--release", release]
    return shlex.join(words)


def last_release() -> str:
    changelog = Path(__file__).parents[3] / "CHANGELOG.md"
    versions = re.findall(r"^## ([0-9.]+)", changelog.read_text(), re.MULTILINE)
    return next(version for version in versions if version != __version__)


def replay(history: History, release: str) -> int:
    run = Run(history, rules_of(release), write)
    for name, value in vars(run.score).items():
        write(f"{name}: {value:g}")
    broken = list(run.broken_properties())
    for each in broken:
        write(f"broken property: {each}")
    return 1 if broken else 0


def compare(histories: Sequence[History], release: str) -> None:
    results = [
        Comparison(history, old=Run(history, rules_of(release)).score, new=Run(history).score) for history in histories
    ]
    better = [each for each in results if each.added_outage < -TOLERANCE]
    worse = [each for each in results if each.added_outage > TOLERANCE]
    write(f"{len(results)} histories: {len(better)} better and {len(worse)} worse than with {release}")
    write(f"{release}: {summarize([each.old for each in results])}")
    write(f"now: {summarize([each.new for each in results])}")
    for each in sorted(worse, key=lambda each: each.added_outage, reverse=True):
        write(f"{each.added_outage:.1f} s worse: {replay_command(each.history)}")


def summarize(scores: Sequence[Score]) -> str:
    stuck = sum(score.is_stuck for score in scores)
    displaced = sum(score.displaced > TOLERANCE for score in scores)
    return f"{stuck} do not recover, and {displaced} displace a serving director"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.property.pools", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    one = commands.add_parser("replay", help="print the timeline of one history")
    one.add_argument("history", type=History.parse, help="such as 'pair 7, gap a at 0 for 9'")
    one.add_argument("--release", default=__version__, help="use the rules of this release")
    many = commands.add_parser("compare", help="count the better and the worse histories")
    many.add_argument("--release", default=last_release(), help="default: %(default)s")
    many.add_argument("--seed", type=int, default=0)
    many.add_argument("--sites", nargs="+", choices=SITES, default=list(SITES))
    many.add_argument("--combinations", type=int, default=500, help="random histories of each site")
    arguments = parser.parse_args()
    if arguments.command == "replay":
        return replay(arguments.history, arguments.release)
    histories: list[History] = []
    for site in arguments.sites:
        generator = Generator(site, arguments.seed)
        histories += generator.standard()
        histories += generator.combinations(arguments.combinations)
    compare(histories, arguments.release)
    return 0


if __name__ == "__main__":
    sys.exit(main())
