"""The script starter and its client, with real processes."""

from __future__ import annotations

import asyncio
import marshal
import os
import pwd
import resource
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from pyvrrp.checkers import misc
from pyvrrp.checkers.outcome import CheckFailed, Passed
from pyvrrp.core.notes import Level
from pyvrrp.daemon import startup_scripts
from pyvrrp.kernel.process import system
from pyvrrp.kernel.user_scripts import processes
from pyvrrp.kernel.user_scripts.processes import Process, Programs, Starter, launch
from pyvrrp.kernel.user_scripts.starter import PING
from pyvrrp.model.checkers import CheckTiming, MiscCheck
from pyvrrp.model.scripts import Command, ScriptRules, VrrpScript
from pyvrrp.notify import scripts
from pyvrrp.time_units import SECOND
from pyvrrp.trackers.scripts import ScriptTracker
from tests.topology.helpers.silent_disk import EXECUTION, silent
from tests.waiting import WITHIN, eventually, lives, stretched

CHILD = "sh -c 'echo $$ >{}/child; exec sleep 600'"


class Client:
    def __init__(self, listener: socket.socket | None = None) -> None:
        self.warnings: list[str] = []
        self.starter = Starter(self.warnings.append, listener)
        self.starter.attach()
        self.programs = Programs(None, self.starter)

    def shell(self, text: str, user: str | None = None, **options: Any) -> Process:
        return self.programs.start(Command(("/bin/sh", "-c", text), user), **options)

    async def running(self, text: str = "exec sleep 600", **options: Any) -> Process:
        process = self.shell(text, **options)
        await eventually(lambda: process.pid)
        return process

    async def starter_pid(self) -> int:
        return int((await ended(self.shell("echo $PPID >&2", listen=True))).last_error_line)


@pytest_asyncio.fixture
async def client() -> AsyncIterator[Client]:
    client = Client()
    yield client
    client.starter.close()


async def ended(process: Process) -> Process:
    await eventually(lambda: process.has_ended)
    return process


async def suspend(pid: int) -> None:
    os.kill(pid, signal.SIGSTOP)
    await eventually(lambda: "State:\tT" in Path(f"/proc/{pid}/status").read_text())


async def child_in(directory: Path) -> int:
    """The process id of the command `CHILD`."""
    file = directory / "child"
    await eventually(lambda: file.exists() and file.read_text())
    return int(file.read_text())


def ignore(level: Level, text: str) -> None:
    pass


async def test_scripts_start_in_order_and_checks_do_not_wait_for_them(client: Client) -> None:
    pid = await client.starter_pid()
    os.kill(pid, signal.SIGSTOP)
    notifications = [client.shell("") for _ in range(8)]
    check = client.shell("", mortal=True)
    os.kill(pid, signal.SIGCONT)
    await eventually(lambda: all(process.has_ended for process in [*notifications, check]))
    began = [process.began or 0 for process in notifications]
    assert began == sorted(began)
    assert 0 < (check.began or 0) <= began[1]


@pytest.mark.slow
async def test_a_burst_of_notifications_leaves_the_cpu_to_a_busy_client(client: Client, tmp_path: Path) -> None:
    pid = await client.starter_pid()
    os.kill(pid, signal.SIGSTOP)
    notifications = [client.shell(f"echo >> {tmp_path}/notes") for _ in range(30)]
    os.kill(pid, signal.SIGCONT)
    end = time.monotonic() + 0.3
    while time.monotonic() < end:
        pass
    assert not (tmp_path / "notes").exists() or (tmp_path / "notes").stat().st_size < 15
    await eventually(lambda: all(process.has_ended for process in notifications))


async def test_queued_notifications_are_not_dropped(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """Neither by the limit of running scripts, nor by a socket that is full."""
    monkeypatch.setattr(scripts, "RUNNING_MAX", 2)
    monkeypatch.setattr(processes, "_BUFFER", 1)
    notifier = scripts.Notifier(lambda command, variables: client.programs.start(command), ignore)
    started = [notifier.run("(V)", "notify", Command(("/bin/true",))) for _ in range(40)]
    await notifier.settle(60)
    assert [process and process.status() for process in started] == [0] * 40


@pytest.mark.slow
async def test_time_in_the_queue_is_no_timeout(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(processes, "_PING_INTERVAL_SECONDS", 60)
    pid = await client.starter_pid()
    os.kill(pid, signal.SIGSTOP)
    asyncio.get_running_loop().call_later(2.2, os.kill, pid, signal.SIGCONT)
    results: list[bool | None] = []
    command = Command(("/bin/true",))
    tracker = ScriptTracker(lambda one: client.programs.start(one.script), ignore, lambda _, up, __: results.append(up))
    tracker.run([VrrpScript(name="S", script=command, interval=60 * SECOND, timeout=2 * SECOND)])
    check = MiscCheck(timing=CheckTiming(), command=command, timeout=2 * SECOND)
    assert await misc.check(check, client.programs.start) == Passed()
    await eventually(lambda: results)
    tracker.stop()
    assert results == [True]


@pytest.mark.root
async def test_a_script_whose_disk_hangs_delays_no_other_one(client: Client, tmp_path: Path) -> None:
    far = tmp_path / "far"
    far.write_text("#!/bin/sh\n")
    far.chmod(0o755)
    with silent(far, EXECUTION):
        hanging = client.programs.start(Command((str(far),)))
        await eventually(lambda: hanging.pid)
        assert (await ended(client.shell("exit 3"))).status() == 3
        assert (await ended(client.shell("exit 4", "nobody"))).status() == 4
        assert not hanging.has_ended
        status = Path("/proc", str(await client.starter_pid()), "status")
        await eventually(lambda: "Threads:\t1\n" in status.read_text())  # a user can signal a thread that has its id
        files = Path(f"/proc/{hanging.pid}/fd")
        await eventually(lambda: len(list(files.iterdir())) == 4)  # with the pipe for the error of execve(2)
        hanging.end(kill=False)
        assert (await ended(hanging)).status() == -signal.SIGTERM
        check = MiscCheck(timing=CheckTiming(), command=Command((str(far),)), timeout=SECOND // 10)
        with pytest.raises(CheckFailed, match="timed out"):
            await misc.check(check, client.programs.start)


async def test_a_user_database_that_hangs(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    client.programs.prepare([Command(("/bin/true",))])
    await eventually(lambda: client.programs._users)
    monkeypatch.setattr(pwd, "getpwnam", lambda name: time.sleep(600))
    waiting = client.shell("", "unknown")
    assert (await ended(client.shell("exit 3"))).status() == 3
    waiting.end(kill=False)
    assert (await ended(waiting)).status() == -signal.SIGTERM


@pytest.mark.slow
@pytest.mark.parametrize(("number", "why"), [(signal.SIGKILL, "has ended"), (signal.SIGSTOP, "does not answer")])
async def test_a_starter_that_dies_or_hangs_is_replaced(
    client: Client, monkeypatch: pytest.MonkeyPatch, number: int, why: str
) -> None:
    pid = await client.starter_pid()
    check, notification = await client.running(mortal=True), await client.running()

    def warn(text: str) -> None:  # the short interval is not for the new starter
        client.warnings.append(text)
        monkeypatch.setattr(processes, "_PING_INTERVAL_SECONDS", 60)

    for script in (check, notification):  # a new child still has the sockets of the starter, and hides its end
        await eventually(lambda pid=script.pid: Path(f"/proc/{pid}/comm").read_text() == "sleep\n")
    monkeypatch.setattr(client.starter, "_warn", warn)
    monkeypatch.setattr(processes, "_PING_INTERVAL_SECONDS", 0.05)
    monkeypatch.setattr(processes, "_BUSY_PING_LIMIT", 1000)
    os.kill(pid, number)
    assert (await ended(client.shell("exit 3"))).status() == 3
    assert client.warnings == [f"The script starter {why}; a new one starts the next scripts"]
    assert (check.is_transient, check.problem) == (True, f"/bin/sh has no exit status: the script starter {why}")
    await eventually(lambda: not lives(check.pid) and not lives(pid))
    assert lives(notification.pid)
    os.kill(notification.pid, signal.SIGKILL)


async def test_many_short_checks(client: Client) -> None:
    """Their pipes close while the starter still has events for them, and get the numbers of other descriptors."""
    for _ in range(50):
        process = await ended(client.shell("echo no >&2; exit 3", listen=True))
        assert (process.status(), process.last_error_line) == (3, "no")
    assert client.warnings == []


async def test_an_error_of_the_starter_is_logged(client: Client) -> None:
    client.starter.connect().send(b"\xff")
    await eventually(lambda: client.warnings)
    assert client.warnings[0].startswith("The script starter has failed with ")


async def test_a_starter_that_cannot_run(client: Client, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(sys, "executable", "/bin/false")
        assert (await ended(client.shell(""))).is_transient
    assert (await ended(client.shell("exit 3"))).status() == 3


async def test_scripts_start_after_the_installation_was_removed(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "executable", "/no/such/python")
    assert (await ended(client.shell("exit 3"))).status() == 3
    assert client.warnings == []


async def test_a_cancelled_script_does_not_start_in_the_next_starter(client: Client, tmp_path: Path) -> None:
    pid = await client.starter_pid()
    await suspend(pid)
    cancelled, wanted = client.shell(f"touch {tmp_path}/cancelled"), client.shell("exit 3")
    cancelled.end(kill=False)
    os.kill(pid, signal.SIGKILL)
    assert (await ended(wanted)).status() == 3
    assert (await ended(cancelled)).problem == "/bin/sh did not start: the script starter has ended"
    assert not (tmp_path / "cancelled").exists()


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["MISC_CHECK", "vrrp_script", "startup_script"])
async def test_the_children_of_a_script_do_not_survive_its_timeout(
    client: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    """The script ends at SIGTERM, and its child ignores it. The timeout begins when both run."""
    command = Command(("/bin/sh", "-c", f"(trap '' TERM; {CHILD.format(tmp_path)}) & wait"))
    process = (Programs(None) if kind == "startup_script" else client.programs).start(command)
    child = await child_in(tmp_path)
    if kind == "MISC_CHECK":
        with pytest.raises(CheckFailed, match="timed out"):
            await misc.check(MiscCheck(timing=CheckTiming(), command=command, timeout=1), lambda _: process)
    elif kind == "vrrp_script":
        tracker = ScriptTracker(lambda _: process, ignore, lambda *_: None)
        tracker.run([VrrpScript(name="S", script=command, interval=600 * SECOND, timeout=1)])
        await ended(process)
        tracker.stop()
    else:
        monkeypatch.setattr(startup_scripts, "start", lambda *_: process)
        startup_scripts.run_script(kind, command, 1, ScriptRules(), ignore)
    assert process.status() == -signal.SIGTERM
    await eventually(lambda: not lives(child))


async def test_a_script_that_handles_sigterm_can_leave_a_child(client: Client, tmp_path: Path) -> None:
    """As with keepalived."""
    process = await client.running(f"trap 'exit 3' TERM; (trap '' TERM; {CHILD.format(tmp_path)}) & wait")
    child = await child_in(tmp_path)
    process.end(kill=False, whole_group=True)
    assert (await ended(process)).status() == 3
    await suspend(child)
    os.kill(child, signal.SIGKILL)


@pytest.mark.slow
@pytest.mark.parametrize("who_ends", ["client", "starter"])
async def test_a_pipeline_ends_with_its_client_or_starter(client: Client, tmp_path: Path, who_ends: str) -> None:
    """Otherwise the old reader of a FIFO would take events from the new one."""
    pid = await client.starter_pid()
    await client.running(f"{CHILD.format(tmp_path)} | cat", mortal=True)
    child = await child_in(tmp_path)
    if who_ends == "client":
        client.starter.close()
    else:
        os.kill(pid, signal.SIGKILL)
    await eventually(lambda: not lives(child))


async def test_the_end_of_a_client_does_not_interrupt_the_cleanup_of_a_script(client: Client, tmp_path: Path) -> None:
    pid = await client.starter_pid()
    cleanup = "sh -c 'touch cleaning; until [ -e go ]; do sleep 0.02; done; touch done'"
    text = f"cd {tmp_path}; clean() {{ {cleanup}; exit; }}; trap clean TERM; touch ready; sleep 600 & wait"
    process = await client.running(text, mortal=True)
    await eventually((tmp_path / "ready").exists)
    process.end(kill=False)
    await eventually((tmp_path / "cleaning").exists)
    client.starter.close()
    await eventually(lambda: not lives(pid))
    (tmp_path / "go").touch()
    await eventually((tmp_path / "done").exists)


async def test_a_client_that_does_not_read_delays_no_other_one() -> None:
    """The replies are more than its socket holds. It gets all of them later."""
    with launch() as listener:
        stalled, other = Starter(listener=listener.dup()).connect(), Client(listener.dup())
    with stalled, closing(other.starter):
        stalled.settimeout(stretched(WITHIN))
        for _ in range(2000):
            stalled.send(marshal.dumps((PING, 0)))
        assert (await ended(other.shell("exit 3"))).status() == 3
        assert other.warnings == []
        assert [marshal.loads(stalled.recv(4096))[0] for _ in range(2001)] == [PING] * 2001  # one is the greeting


async def test_a_check_that_ends_with_its_parent(client: Client) -> None:
    """For the kernel, the parent is a thread."""
    if shutil.which("setpriv") is None:
        pytest.skip("needs the program setpriv")
    command = Command(("setpriv", "--pdeathsig", "KILL", "sleep", "0.1"))
    checks = [client.programs.start(command, mortal=True) for _ in range(20)]
    assert [(await ended(check)).status() for check in checks] == [0] * 20


@pytest.mark.slow
@pytest.mark.parametrize("locale", [None, "C", "POSIX", "C.UTF-8"])
@pytest.mark.parametrize("starter", ["None", "Starter()"], ids=["single", "shared"])
def test_the_environment_of_a_script(locale: str | None, starter: str, tmp_path: Path) -> None:
    """That of the daemon before Python changed it, without the variables that change how programs run."""
    kept = {"PATH": os.defpath, "PYTHONPYCACHEPREFIX": sys.pycache_prefix or "", "ODD": "a=b\n\udcff"}
    kept |= {"LC_CTYPE": locale} if locale else {}
    hidden = {"IFS": ":", "LD_PRELOAD": "", "NOTIFY_SOCKET": "@x", "LD_LIBRARY_PATH": os.getenv("LD_LIBRARY_PATH", "")}
    code = f"""
from pyvrrp.kernel.user_scripts.processes import Command, Programs, Starter
command = Command(("cp", "/proc/self/environ", "{tmp_path}/seen"))
raise SystemExit(Programs(None, {starter}).start(command, variables={{"MORE": "1"}}).status())
"""
    subprocess.run([sys.executable, "-c", code], env=kept | hidden, check=True)
    seen = os.fsdecode((tmp_path / "seen").read_bytes()).split("\0")[:-1]
    assert dict(variable.split("=", 1) for variable in seen) == kept | {"MORE": "1"}


@pytest.mark.root
@pytest.mark.parametrize("executable", [sys.executable, "/no/such/python"], ids=["installed", "removed"])
def test_a_script_of_another_user_loses_ambient_capabilities(executable: str) -> None:
    """The client has dropped its effective capabilities, like a worker."""
    code = f"""
import sys
from pyvrrp.kernel.user_scripts.processes import Command, Programs, Starter
from pyvrrp.kernel.process.rights import keep_capabilities
keep_capabilities((), for_programs=True)
sys.executable = "{executable}"
command = Command(("/bin/sh", "-c", "echo $(id -u; grep -E 'Cap(Prm|Eff|Amb)' /proc/$$/status) >&2"), "nobody")
process = Programs(None, Starter()).start(command, listen=True)
print(process.status(), process.last_error_line)
"""
    ambient = ["setpriv", "--inh-caps", "+net_admin", "--ambient-caps", "+net_admin"]
    said = subprocess.check_output([*ambient, sys.executable, "-c", code], text=True)
    assert said == f"0 65534 CapPrm: {0:016} CapEff: {0:016} CapAmb: {0:016}\n"


@pytest.mark.slow
async def test_the_end_of_a_client(tmp_path: Path) -> None:
    """Its checks end and its last notifications start, even after SIGTERM to all processes. Other clients continue."""
    with launch() as listener:
        first, second = Client(listener.dup()), Client(listener.dup())
    pid = await first.starter_pid()
    assert await second.starter_pid() == pid
    checks = [await each.running(mortal=True) for each in (first, second)]
    os.kill(pid, signal.SIGTERM)
    for number in range(5):
        first.shell(f"touch {tmp_path}/{number}")
    first.starter.close()
    await eventually(lambda: len(list(tmp_path.iterdir())) == 5 and not lives(checks[0].pid))
    assert lives(checks[1].pid)
    second.starter.close()
    await eventually(lambda: not lives(checks[1].pid) and not lives(pid))


async def test_a_running_notify_script_outlives_its_client(client: Client, tmp_path: Path) -> None:
    notification = await client.running(f"until [ -e {tmp_path}/go ]; do sleep 0.05; done; touch {tmp_path}/done")
    check = await client.running(mortal=True)
    client.starter.close()
    await eventually(lambda: not lives(check.pid))  # so the starter has handled both
    (tmp_path / "go").touch()
    await eventually(lambda: not lives(notification.pid))
    assert (tmp_path / "done").exists()


@pytest.mark.slow
@pytest.mark.parametrize("script_ends", [True, False])
async def test_a_background_program_can_write_to_stderr(client: Client, tmp_path: Path, script_ends: bool) -> None:
    """Also after the end of the daemon, and more than a pipe holds."""
    pid = await client.starter_pid()
    service = "touch ready; until [ -e go ]; do sleep 0.02; done; head -c 300000 /dev/zero >&2 && touch done"
    text = f"cd {tmp_path}; setsid sh -c '{service}' & {'exit' if script_ends else 'wait'}"
    process = client.shell(text, listen=True, mortal=True)
    await eventually(lambda: (tmp_path / "ready").exists() and process.has_ended == script_ends)
    client.starter.close()
    await eventually(lambda: not lives(pid))
    (tmp_path / "go").touch()
    await eventually((tmp_path / "done").exists)


@pytest.mark.root
async def test_another_user_has_no_rights_of_root_and_can_open_stderr(client: Client) -> None:
    text = "echo $(grep -E '^(Uid|Gid|Groups|CapPrm)' /proc/self/status) >/dev/stderr"
    ids = " 65534" * 4
    said = (await ended(client.shell(text, "nobody", listen=True))).last_error_line
    assert said == f"Uid:{ids} Gid:{ids} Groups: 65534 CapPrm: {0:016}"
    assert (await ended(client.shell("id -u >&2", "root", listen=True))).last_error_line == "0"


async def test_what_a_script_inherits(client: Client, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The first limit of open files, although the starter needs more; the present umask and CPUs; no signal or file."""
    monkeypatch.setattr(system, "_OPEN_FILES", (16, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    (without_shebang := tmp_path / "check").write_text("exec sleep 600\n")
    without_shebang.chmod(0o755)
    checks = [client.programs.start(Command((str(without_shebang),)), mortal=True, listen=True) for _ in range(20)]
    await eventually(lambda: all(check.pid for check in checks))
    cpus, umask = os.sched_getaffinity(0), os.umask(0o27)
    os.sched_setaffinity(0, {min(cpus)})
    try:
        process = client.programs.start(Command(("sleep", "600")), mortal=True, listen=True)
    finally:
        os.umask(umask)
        os.sched_setaffinity(0, cpus)
    await eventually(lambda: process.pid)
    folder = Path(f"/proc/{process.pid}")
    await eventually(lambda: (folder / "comm").read_text() == "sleep\n")
    await eventually(lambda: sorted(os.listdir(folder / "fd")) == ["0", "1", "2"])
    status = (folder / "status").read_text()
    assert all(line in status for line in ("Umask:\t0027", f"SigBlk:\t{0:016}", f"SigIgn:\t{0:016}"))
    assert resource.prlimit(process.pid, resource.RLIMIT_NOFILE)[0] == 16
    assert os.sched_getaffinity(process.pid) == {min(cpus)}
    assert [check.problem for check in checks if check.has_ended] == []


@pytest.mark.parametrize("word", ["a\0b", "x" * 200_000], ids=["NUL", "long"])
async def test_an_impossible_argument(client: Client, word: str) -> None:
    assert ((await ended(client.shell(word))).problem or "").startswith("cannot run /bin/sh: ")


def test_a_single_script_needs_no_interpreter(monkeypatch: pytest.MonkeyPatch) -> None:
    """Such as shutdown_script, after the standard library was removed."""
    monkeypatch.setattr(sys, "executable", "/bin/false")
    assert processes.spawn(("/bin/sh", "-c", "exit 3"), None).status() == 3
