"""Random sequences of faults, reloads and restarts, without real processes (`simulated.Machine`).

`python -m tests.unit.supervision.processes.test_lives vrrp 10000` runs more sequences, and describes the first that
fails.
"""

from __future__ import annotations

import signal
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import product
from pathlib import Path
from random import Random
from types import SimpleNamespace
from unittest.mock import Mock, patch

import pytest

from pyvrrp.core.notes import Kind, Note
from pyvrrp.runtime.messages import Happened, Mail
from pyvrrp.supervision.processes import worker_process
from pyvrrp.supervision.processes.succession import FRESH_START
from pyvrrp.supervision.processes.worker_process import Phase, WorkerProcess
from tests.unit.supervision.processes.helpers.simulated import DOWN, Machine, machine

PAUSES = (0, 0, 0.001, 0.1, 0.21, 0.3, 0.41, 0.7, 1.1, 2.7, 6, 25, 70)
STEPS = (
    *("kill", "kill", "suspend", "continue", "hang", "full", "room", "break", "repair", "busy", "busy"),
    *("reload", "more rights", "fewer rights", "needless", "needed", "restart", "restart", "systemd", "stop"),
    *("no start", "crash"),
)


def step(lab: Machine, random: Random) -> str:
    """Let something happen."""
    what = random.choice(STEPS)
    alive = lab.alive + lab.helpers
    one = random.choice(alive) if alive else None
    if what in ("kill", "suspend", "continue", "hang") and one is None:
        return "nothing"
    if one is not None and what == "kill":
        one.signal(signal.SIGKILL)
    elif one is not None and what == "suspend":
        one.signal(signal.SIGSTOP)
    elif one is not None and what == "continue":
        one.signal(signal.SIGCONT)
    elif one is not None and what == "hang":
        one.hang()
    elif what in ("full", "room"):
        lab.is_full = what == "full"
    elif what in ("break", "repair"):
        lab.is_broken = what == "break"
    elif what == "busy":
        lab.program.be_busy(random.choice((0.1, 0.5, 2)))
    elif what == "reload":
        lab.reload()
    elif what in ("more rights", "fewer rights"):
        lab.reload(more_rights=what == "more rights")
    elif what in ("needless", "needed"):
        lab.reload(is_needed=what == "needed")
    elif what == "restart":
        lab.loop.create_task(lab.restart())
    elif what == "systemd":
        lab.loop.create_task(lab.restart_by_systemd())
    elif what == "no start":
        lab.loop.create_task(lab.restart_by_systemd(follows=False))
    elif what == "crash":
        lab.crash()
    elif what == "stop":
        lab.end("it is stopped")
    return f"{what} {one}" if what in ("kill", "suspend", "continue", "hang") else what


def play(role: str, seed: int, directory: Path) -> Machine:
    """A random sequence."""
    random = Random(seed)
    delays = (0.01, 0.2, 0.2, 0.2, 1.5)
    with machine(role, directory, lambda what: random.choice((*delays, 7) if what == "start" else delays)) as lab:
        lab.start()
        for _ in range(random.randint(1, 6)):
            lab.run(random.choice(PAUSES))
            if lab.ended is None:
                lab.note(f"* {step(lab, random)}")
        lab.finish()
    return lab


EDGES = """
LOADING   AwaitsState WAITING, begin STARTING, leave LEAVING
WAITING   begin STARTING, leave LEAVING
STARTING  Ready WORKING, stop STOPPING, leave LEAVING
WORKING   hand_over HANDING_OVER, stop STOPPING
HANDING_OVER answer FROZEN, unfreeze WORKING, stop STOPPING
FROZEN    unfreeze WORKING, leave LEAVING, stop STOPPING
"""
"""How a process can go on from each phase. Each process can also die in each phase."""


def edges() -> set[tuple[Phase, Phase]]:
    found = set()
    for row in EDGES.strip().splitlines():
        before, _, ways = row.partition(" ")
        found |= {(Phase[before], Phase[way.split()[1]]) for way in ways.split(",")}
    return found


class Watched:
    """Stands for the attribute `WorkerProcess.phase`, and collects its changes."""

    def __init__(self) -> None:
        self.changes = set[tuple[Phase, Phase]]()
        self.awaited: Phase | None = None
        self.reached: Callable[[], object] = lambda: None
        """Called once when a process is in the awaited phase."""

    def __get__(self, process: WorkerProcess, owner: object) -> Phase:
        return process.__dict__["phase"]  # type: ignore[no-any-return]

    def __set__(self, process: WorkerProcess, phase: Phase) -> None:
        before = process.__dict__.get("phase", phase)
        if before is not phase:
            self.changes.add((before, phase))
        process.__dict__["phase"] = phase
        if phase is self.awaited:
            self.awaited = None
            self.reached()


@pytest.mark.slow
def test_random_sequences(tmp_path: Path) -> None:
    for seed in range(50):
        for role in ("vrrp", "checkers", "bfd", "units"):
            lab = play(role, seed, tmp_path)
            assert not lab.problems, "\n".join([f"seed {seed}", *lab.log])


FAULTS = {
    "kill": lambda lab, process: process.signal(signal.SIGKILL),
    "suspend": lambda lab, process: process.signal(signal.SIGSTOP),
    "hang": lambda lab, process: process.hang(),
    "reload": lambda lab, process: lab.reload(),
    "more rights": lambda lab, process: lab.reload(more_rights=True),
    "fewer rights": lambda lab, process: lab.reload(more_rights=False),
    "needless": lambda lab, process: lab.reload(is_needed=False),
    "systemd": lambda lab, process: lab.loop.create_task(lab.restart_by_systemd()),
    "stop": lambda lab, process: lab.end("it is stopped"),
}


@pytest.mark.slow
def test_each_fault_in_each_phase_of_a_handover(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The old worker answers, or hangs. All changes of phases in the table occur, and no others."""
    watched = Watched()
    monkeypatch.setattr(WorkerProcess, "phase", watched, raising=False)
    few = ("kill", "suspend", "systemd", "stop")
    reasons = product(("vrrp", "checkers", "bfd"), ("restart", "more rights"), ((False, 0), (False, 1), (True, 0)))
    for (role, reason, (hangs, number)), phase in product(reasons, Phase):
        for fault in few if hangs or number else FAULTS:
            with machine(role, tmp_path) as lab:
                watched.awaited = None
                lab.start()
                lab.run(20)
                if reason == "restart":
                    lab.loop.create_task(lab.restart())
                    lab.run(0.19)  # the program is replaced soon
                if hangs:
                    lab.alive[0].hang()

                def happen(lab: Machine = lab, fault: str = fault, number: int = number) -> None:
                    lab.note(f"* {fault}, process {number}")
                    FAULTS[fault](lab, lab.alive[min(number, len(lab.alive) - 1)])

                watched.reached, watched.awaited = partial(lab.loop.call_soon, happen), phase
                if reason == "more rights":
                    lab.reload(more_rights=True)
                lab.run(20)
                if watched.awaited is None:
                    lab.finish()
            assert not lab.problems, "\n".join([f"{role} {reason} {hangs} {phase.name} {fault} {number}", *lab.log])
    assert watched.changes == edges()


@pytest.mark.slow
def test_a_worker_dies_while_the_supervisor_is_busy(tmp_path: Path) -> None:
    """It is busy before it reads that the worker is ready, or much later. Then there is more to do at once."""
    for role, ran, fault in product(("vrrp", "checkers", "bfd"), (0.3, 20), FAULTS):
        for after in (0.05, 1.5):
            with machine(role, tmp_path) as lab:
                lab.start()
                lab.run(ran)
                lab.loop.create_task(lab.restart())
                lab.run(0.19)  # the program is replaced soon
                lab.program.be_busy(2)
                lab.run(after)
                first = lab.alive[0]
                first.signal(signal.SIGKILL)
                FAULTS[fault](lab, first)
                lab.finish()
            assert not lab.problems, "\n".join([f"{role} {ran} {fault} {after}", *lab.log])


def test_a_worker_is_suspended_shortly_before_another_program_begins(tmp_path: Path) -> None:
    with machine("vrrp", tmp_path) as lab:
        lab.start()
        lab.run(20)
        lab.loop.create_task(lab.restart())
        lab.run(0.19)
        lab.program.be_busy(2)
        lab.run(0.5)
        lab.alive[0].signal(signal.SIGSTOP)
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


def test_the_status_forgets_a_worker_that_died_while_its_successor_started(tmp_path: Path) -> None:
    with machine("vrrp", tmp_path) as lab:
        lab.start()
        lab.run(20)
        lab.reload(more_rights=True)
        lab.run(0.3)
        worker, successor = lab.alive
        assert successor.configs, "it has begun to start"
        worker.signal(signal.SIGKILL)
        lab.run(20)
        (role,) = lab.workers
        assert role.describe().pid == successor.pid
        assert role.describe().problem is None
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


def test_the_pid_file_names_the_worker_that_continues(tmp_path: Path) -> None:
    with machine("vrrp", tmp_path) as lab:
        lab.start()
        lab.run(20)
        lab.reload(more_rights=True)
        lab.run(0.3)
        worker, successor = lab.alive
        assert successor.configs, "it has begun to start"
        assert lab.pid_file.pid == worker.pid
        successor.signal(signal.SIGKILL)
        lab.run(0.1)
        assert lab.pid_file.pid == worker.pid
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


def test_a_worker_that_continues_while_the_supervisor_is_busy_is_kept(tmp_path: Path) -> None:
    with machine("vrrp", tmp_path) as lab:
        lab.start()
        lab.run(20)
        (worker,) = lab.alive
        worker.signal(signal.SIGSTOP)
        lab.run(0.5)
        lab.program.be_busy(3)
        lab.run(0.5)
        worker.signal(signal.SIGCONT)
        lab.run(5)
        assert lab.alive == [worker]
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


def test_a_busy_supervisor_finds_a_worker_that_hangs(tmp_path: Path) -> None:
    with machine("vrrp", tmp_path) as lab:
        lab.start()
        lab.run(20)
        lab.alive[0].hang()
        for _ in range(10):
            lab.program.be_busy(2)
            lab.run(7)
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


@pytest.mark.slow
@pytest.mark.parametrize(("how", "within"), [("blocked", 5), ("uses_cpu", 9), ("is_unkillable", 7)])
def test_a_master_that_hangs_gives_up_all_when_the_backup_takes_over(tmp_path: Path, how: str, within: int) -> None:
    for ran in (20, 20.7, 21.4):  # at different times between two pings
        with machine("units", tmp_path) as lab:
            lab.start()
            lab.run(ran)
            (worker,) = lab.alive
            setattr(worker, how, True)
            worker.hang()
            lab.run(DOWN)
            assert lab.address
            assert lab.unit_runs
            lab.run(within - DOWN)
            assert not lab.address
            assert not lab.unit_runs
            assert [process.works for process in lab.alive if process is not worker] == [True]
            worker.exit(signal.SIGKILL)
            worker.is_reaped = True
            lab.finish()
        assert not lab.problems, "\n".join(lab.log)


@pytest.mark.slow
@pytest.mark.parametrize("case", ["short", "busy machine", "long reload", "no backup", "whole daemon"])
def test_a_stall_costs_nothing(tmp_path: Path, case: str) -> None:
    duration = {"short": 1.9, "busy machine": 5.5}.get(case, 14)
    for ran in (20, 20.7, 21.4):
        with machine("units", tmp_path) as lab:
            lab.start()
            lab.run(ran)
            (worker,) = lab.alive
            worker.uses_cpu, lab.has_backup = case in ("busy machine", "long reload"), case != "no backup"
            worker.hang()
            if case == "long reload":
                lab.reload()
            elif case == "whole daemon":
                lab.run(0.5)
                lab.program.be_busy(duration - 1)  # the supervisor continues a little earlier
            lab.run(duration - 0.5 * (case == "whole daemon"))
            worker.recover()
            lab.run(40)
            assert lab.alive == [worker]
            assert not lab.notes, "the instance has stayed MASTER"
            lab.finish()
        assert not lab.problems, "\n".join(lab.log)


def test_without_a_backup_the_successor_of_a_hanging_worker_keeps_the_address(tmp_path: Path) -> None:
    with machine("units", tmp_path) as lab:
        lab.has_backup = False
        lab.start()
        lab.run(20)
        (worker,) = lab.alive
        worker.hang()
        for _ in range(400):
            lab.run(0.1)
            assert lab.address
            assert lab.unit_runs
        assert not worker.is_alive
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


def test_a_daemon_whose_processes_are_all_suspended_keeps_its_worker(tmp_path: Path) -> None:
    """The supervisor is suspended last, and continues first."""
    with machine("vrrp", tmp_path) as lab:
        lab.has_backup = False
        lab.start()
        lab.run(20)
        (worker,) = lab.alive
        worker.signal(signal.SIGSTOP)
        lab.run(0.01)
        lab.program.be_busy(10)
        lab.run(10.2)
        worker.signal(signal.SIGCONT)
        lab.run(5)
        assert lab.alive == [worker]
        assert not lab.notes
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


@pytest.mark.parametrize("lacks", ["memory", "processes"])
def test_a_worker_that_cannot_be_started_blocks_no_reload(tmp_path: Path, lacks: str) -> None:
    with machine("checkers", tmp_path) as lab:
        lab.start()
        lab.reload(is_needed=False)
        lab.run(5)
        lab.is_full = lacks == "processes"
        with patch.object(worker_process, "order_frame", side_effect=MemoryError):
            reloads = lab.reload(is_needed=True), lab.reload(is_needed=False)
            lab.run(5)
        assert [reload.done() for reload in reloads] == [True, True]
        assert "checkers worker cannot be started: " in "".join(lab.log)
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


@pytest.mark.parametrize("role", ["units", "vrrp"])
def test_only_workers_can_have_mails_sent_and_events_written(tmp_path: Path, role: str) -> None:
    """Helpers talk to other machines, and run with fewer rights."""
    with machine("units", tmp_path) as lab:
        lab.start()
        lab.run(20)
        lab.workers.mail = Mock()
        (process,) = lab.helpers if role == "units" else lab.alive
        process.report(Mail("subject", "body"))
        process.report(Happened((Note(kind=Kind.STATE, subject="A", text="forged"),)))
        lab.run(1)
        assert lab.workers.mail.call_count == len(lab.notes) == (role == "vrrp")
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


def test_a_former_worker_hangs_while_no_process_can_be_started(tmp_path: Path) -> None:
    """After `pyvrrp restart`. Another director takes over meanwhile."""
    with machine("vrrp", tmp_path) as lab:
        lab.start()
        lab.run(20)
        (worker,) = lab.alive
        lab.loop.create_task(lab.restart())
        lab.is_full = True
        lab.run(20)
        assert lab.alive == [worker]
        worker.hang()
        lab.run(40)
        assert not lab.alive
        assert not lab.address
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


def test_the_events_say_that_a_dead_master_has_lost_its_address(tmp_path: Path) -> None:
    """No process can be started."""
    with machine("vrrp", tmp_path) as lab:
        lab.start()
        lab.run(20)
        lab.is_full = True
        lab.alive[0].signal(signal.SIGKILL)
        lab.run(20)
        assert not lab.address
        assert [(note.text, note.state) for note in lab.notes] == [("MASTER to FAULT", "FAULT")]
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


@pytest.mark.parametrize(
    ("deaths", "handed_over", "gets_state"),
    [(FRESH_START - 1, False, True), (FRESH_START, False, False), (FRESH_START, True, True)],
)
def test_only_early_deaths_in_a_row_cost_the_state(tmp_path: Path, deaths, handed_over, gets_state) -> None:
    """The snapshot may have caused the crashes. A worker that hands over has proven that it did not."""
    with machine("checkers", tmp_path) as lab:
        lab.start()
        lab.run(1)
        (running,) = (worker for worker in lab.workers if worker.role == "checkers")
        state = SimpleNamespace(snapshot=b"{}", is_final=handed_over)
        worker = SimpleNamespace(config=lab.config, traits=running.traits, state=state, deaths=deaths)
        assert lab.workers.start_order(worker, lab.config).previous == (b"{}" if gets_state else None)
        lab.finish()


def test_what_killed_processes_have_left_is_removed(tmp_path: Path) -> None:
    """The next start has the instance with its unit, or not."""
    for is_needed in (True, False):
        with machine("units", tmp_path) as lab:
            lab.start()
            lab.run(20)
            assert lab.unit_runs
            lab.is_needed = is_needed
            lab.crash()
            lab.run(3)
            assert not lab.unit_runs, "it is not MASTER yet"
            lab.finish()
        assert not lab.problems, "\n".join(lab.log)


def test_a_suspended_helper_is_replaced_soon(tmp_path: Path) -> None:
    with machine("units", tmp_path) as lab:
        lab.start()
        lab.run(20)
        (helper,) = lab.helpers
        helper.signal(signal.SIGSTOP)
        lab.run(3)
        assert [process.works for process in lab.helpers] == [True]
        assert lab.helpers != [helper]
        assert lab.unit_runs
        lab.finish()
    assert not lab.problems, "\n".join(lab.log)


def main() -> None:
    role, number = sys.argv[1], int(sys.argv[2])
    first = int(sys.argv[3]) if len(sys.argv) > 3 else 0
    found: Counter[str] = Counter()
    examples: dict[str, Machine] = {}
    seeds: dict[str, int] = {}
    with tempfile.TemporaryDirectory() as directory:
        for seed in range(first, first + number):
            lab = play(role, seed, Path(directory))
            for problem in lab.problems[:1]:
                problem = problem.split(":")[0]
                found[problem] += 1
                if problem not in examples or len(lab.log) < len(examples[problem].log):
                    examples[problem], seeds[problem] = lab, seed
    for problem, times in found.most_common():
        print(f"==== {times} of {number}: {problem} (seed {seeds[problem]})", *examples[problem].log, sep="\n")  # noqa: T201
    print(f"{number} sequences, {sum(found.values())} problems")  # noqa: T201


if __name__ == "__main__":
    main()
