"""Runs the lab in this kernel and prints its events, one JSON object on each line. `lab.py` starts this program."""

from __future__ import annotations

import argparse
import asyncio
import os
import shlex
import signal
import sys
from pathlib import Path

import guest_commands
import topology
from control import LabControl
from scenario import Scenario


async def run_acts(lab: LabControl, scenario: Scenario, stay: Path | None) -> bool:
    """Build the lab, run all acts and report. Returns True if all succeeded."""
    bonded = await lab.build()
    acts = len(scenario.chosen_acts())
    lab.emit("start", bonded=bonded, daemon=lab.command, fast=lab.fast, acts=acts)
    watch = asyncio.create_task(lab.watch())
    acting = asyncio.create_task(scenario.run())
    try:
        # If one task fails, end the other one too.
        await asyncio.wait({watch, acting}, return_when=asyncio.FIRST_COMPLETED)
        if watch.done():
            watch.result()
        results = await acting
        held = len(results) == acts and all(result.ok for _, result in results)
        counts = lab.answers(0)
        lost = counts.pop(None, 0)
        lab.emit(
            "report", ok=held, answered=counts.total(), lost=lost, by=dict(counts), slowness=round(lab.slowness, 1)
        )
        if stay is not None:
            lab.emit("kept")
            await asyncio.gather(watch, guest_commands.serve(stay, lab.slowness))
    finally:
        acting.cancel()
        watch.cancel()
        await asyncio.gather(acting, watch, return_exceptions=True)
    return held


async def run(lab: LabControl, scenario: Scenario, *, keep: bool = False, stay: Path | None = None) -> int:
    """Run the lab. Returns 0 if all acts succeeded and everything was removed."""
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    assert task is not None
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        loop.add_signal_handler(number, task.cancel)
    clean, left = True, []
    try:
        held = await run_acts(lab, scenario, stay)
        clean = not keep
    except asyncio.CancelledError:
        held = False
        lab.emit("interrupted")
    finally:
        if clean:
            left = await lab.demolish()
            lab.emit("clean", left=left)
        else:
            lab.emit("kept")
    return 0 if held and not left else 1


def choose(options: argparse.Namespace) -> tuple[LabControl, Scenario]:
    """The lab with a pair of directors, or with many."""
    command = shlex.split(options.daemon)
    if options.routing is None:
        lab = LabControl(command, fast=options.fast)
        return lab, Scenario(lab)
    from ecmp_control import EcmpControl
    from ecmp_scenario import EcmpScenario

    many = EcmpControl(command, fast=options.fast, kind=options.routing, patient=options.patient)
    return many, EcmpScenario(many)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--daemon", default=os.path.join(os.path.dirname(sys.executable), "pyvrrpd"))
    parser.add_argument("--fast", action="store_true")
    parser.add_argument("--keep", action="store_true", help="leave the lab running at the end")
    parser.add_argument(
        "--stay", type=Path, metavar="DIR", help="leave the lab running at the end, and run commands from files in DIR"
    )
    parser.add_argument("--routing", choices=("bird", "frr"), help="many directors behind a router")
    parser.add_argument(
        "--patient", action="store_true", help="for busy machines: notice a director without power late"
    )
    parser.add_argument("--acts", help="run only these acts: KEY,KEY,...")
    options = parser.parse_args()
    topology.load_modules()
    lab, scenario = choose(options)
    if options.acts:
        scenario.chosen = frozenset(options.acts.split(","))
    if left := topology.exists():
        lab.emit(
            "refused", text=f"a lab is already running ({', '.join(left)}); to remove it: examples/lab/run --clean"
        )
        return 2
    try:
        return asyncio.run(run(lab, scenario, keep=options.keep, stay=options.stay))
    except topology.LabError as error:
        lab.emit("refused", text=str(error))
        return 2
    except BrokenPipeError:  # the pipe is closed; the lab has been removed already
        sys.stdout = open(os.devnull, "w")  # noqa: SIM115
        return 1


if __name__ == "__main__":
    sys.exit(main())
