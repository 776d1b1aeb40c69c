"""Scripts and children of another user end in a container without CAP_KILL."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest
import pytest_asyncio

from pyvrrp.checkers import misc
from pyvrrp.checkers.outcome import CheckFailed
from pyvrrp.kernel.user_scripts import starter
from pyvrrp.kernel.user_scripts.processes import Process, Programs, Starter
from pyvrrp.model.checkers import CheckTiming, MiscCheck
from pyvrrp.model.scripts import Command, VrrpScript
from pyvrrp.time_units import MILLISECOND
from pyvrrp.trackers.scripts import ScriptTracker
from tests.waiting import eventually, lives

pytestmark = pytest.mark.root

WITHOUT_KILL = ["setpriv", "--bounding-set=-kill"]
HANGS = Command(("/bin/sleep", "600"), "nobody")
# As with sudo, a script gets CAP_SETUID when it starts, although the starter lacks it.
POWERLESS = "from pyvrrp.kernel.process.rights import keep_capabilities; keep_capabilities(())"
AS_OTHER_USER = ("/usr/bin/setpriv", "--reuid=65534")


@dataclass
class Scripts:
    programs: Programs
    warnings: list[str]
    runs: list[Process] = field(default_factory=list)

    def start(self, command: Command) -> Process:
        self.runs.append(self.programs.start(command, listen=True, mortal=True))
        return self.runs[-1]

    def living(self) -> list[int]:
        return [run.pid for run in self.runs if run.pid and lives(run.pid)]

    def kill_all(self) -> None:
        for pid in self.living():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


@pytest_asyncio.fixture
async def launch() -> AsyncIterator[Callable[..., Scripts]]:
    """Launches a real starter without CAP_KILL, after some more code."""

    def launch(code: str = "") -> Scripts:
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        code += "\nimport os, pyvrrp.kernel.user_scripts.starter as starter"
        code += f"\nos.dup2(0, {starter.LISTENER_FD}); starter.main()"
        with theirs:
            stack.enter_context(subprocess.Popen([*WITHOUT_KILL, sys.executable, "-c", code], stdin=theirs))
        warnings: list[str] = []
        client = Starter(warnings.append, ours)
        client.attach()
        scripts = Scripts(Programs(None, client), warnings)
        stack.callback(scripts.kill_all)
        stack.callback(client.close)
        return scripts

    with ExitStack() as stack:
        yield launch


def child_of(pid: int) -> int:
    return int(Path(f"/proc/{pid}/task/{pid}/children").read_text())


async def sleeping(process: Process) -> Process:
    await eventually(lambda: process.pid and Path(f"/proc/{process.pid}/comm").read_text() == "sleep\n")
    return process


async def test_a_script_of_another_user_is_killed_with_its_children(launch) -> None:
    scripts = launch()
    text = "(trap '' TERM; exec sleep 600) & exec sleep 600"
    process = await sleeping(scripts.start(Command(("/bin/sh", "-c", text), "nobody")))
    child = child_of(process.pid)
    await eventually(lambda: Path(f"/proc/{child}/comm").read_text() == "sleep\n")
    process.end(kill=False, whole_group=True)
    await eventually(lambda: process.has_ended and not lives(child))
    assert scripts.living() == []
    assert scripts.warnings == []

    later = scripts.start(Command(("/bin/sh", "-c", "id -u >&2"), "root"))
    await eventually(lambda: later.has_ended)
    assert later.last_error_line == "0"


async def test_a_misc_check_of_another_user_times_out(launch) -> None:
    scripts = launch()
    with pytest.raises(CheckFailed, match="timed out"):
        await misc.check(MiscCheck(command=HANGS, timeout=200 * MILLISECOND, timing=CheckTiming()), scripts.start)
    assert scripts.living() == []


async def test_a_script_that_cannot_be_killed_fails_and_does_not_pile_up(launch, tmp_path: Path) -> None:
    scripts = launch(POWERLESS)
    healed = tmp_path / "healed"
    command = Command(("/bin/sh", "-c", f"[ -e {healed} ] || exec {' '.join(AS_OTHER_USER)} sleep 600"))
    first = await sleeping(scripts.start(command))
    first.end(kill=False, whole_group=True)
    await eventually(lambda: first.has_ended)
    assert first.status() == -signal.SIGTERM

    results = []
    tracker = ScriptTracker(
        lambda script: scripts.start(script.script), lambda *_: None, lambda name, is_up, text: results.append(is_up)
    )
    tracker.run([VrrpScript(name="web", script=command, interval=100 * MILLISECOND)])
    await eventually(lambda: len(scripts.runs) > 4)
    assert results == [False]
    assert scripts.living() == [first.pid]
    (warning,) = scripts.warnings
    assert "--cap-add KILL" in warning
    tracker.stop()

    healed.touch()
    waiting = scripts.start(command)
    await eventually(lambda: waiting.began)
    os.kill(first.pid, signal.SIGKILL)
    await eventually(lambda: waiting.has_ended)
    assert waiting.status() == 0


async def test_a_script_that_cannot_change_its_user_names_the_capabilities(launch) -> None:
    process = launch(POWERLESS).start(HANGS)
    await eventually(lambda: process.has_ended)
    assert "--cap-add SETUID --cap-add SETGID" in process.problem


def test_a_child_that_has_become_nobody_is_killed_and_the_parent_keeps_its_rights() -> None:
    code = """
import ctypes, os, time
from pyvrrp.kernel.process.child import fork, signal_child
from pyvrrp.kernel.process.rights import change_to_nobody

def rights():
    lines = [line for line in open("/proc/self/status") if line.startswith(("Uid", "Cap"))]
    return lines, ctypes.CDLL(None).prctl(3, 0, 0, 0, 0)

before = rights()
reading, writing = os.pipe()
pid = fork(lambda: (change_to_nobody(), os.write(writing, b"!"), time.sleep(60)), [writing])
os.read(reading, 1)
signal_child(pid, 9)
assert os.waitpid(pid, 0)[1] == 9
assert rights() == before
"""
    subprocess.run([*WITHOUT_KILL, sys.executable, "-c", code], check=True)


@pytest.mark.parametrize(
    "drop",
    [
        "keep_capabilities(['CAP_NET_ADMIN'], for_programs=True)",
        "keep_for_other_user(); change_to_nobody(); use_only(['CAP_NET_ADMIN', 'CAP_SETUID'])",
    ],
    ids=["worker", "not root"],
)
@pytest.mark.parametrize("user", [0, 1])
def test_a_refused_signal_changes_no_capabilities(drop: str, user: int) -> None:
    code = f"""
import subprocess
from pyvrrp.kernel.process.child import give_up
from pyvrrp.kernel.process.rights import change_to_nobody, keep_capabilities, keep_for_other_user, use_only
from pyvrrp.kernel.user_scripts.starter import _signal_group

def rights():
    return [line for line in open("/proc/self/status") if line.startswith(("Uid", "Cap"))]

child = subprocess.Popen(["cat"], stdin=subprocess.PIPE, user={user}, process_group=0)
{drop}
before = rights()
_signal_group(child.pid, 9)
give_up(child.pid)
assert rights() == before
"""
    subprocess.run([*WITHOUT_KILL, sys.executable, "-c", code], check=True)
