from __future__ import annotations

import fcntl
import json
import os
import pty
import select
import signal
import subprocess
import termios
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.cli.main import complete_watch
from pyvrrp.cli.show import statuses
from pyvrrp.observe.control import ControlError, NoDaemonError, SilentError
from pyvrrp.observe.daemon_snapshot import DaemonSnapshot
from pyvrrp.observe.selection import FoundDaemon, find_daemon
from pyvrrp.time_units import SECOND
from tests.unit.cli.helpers.commands import PYVRRP
from tests.unit.observe.helpers.example_status import DAEMON, EXAMPLE_STATUS, MASTER, NOW, serving

DEADLINE = 30.0


@pytest.mark.parametrize(
    ("given", "completed"),
    [
        (["show", "--watch"], ["show", "--watch", "1"]),
        (["show", "--watch", "vrrp"], ["show", "--watch", "1", "vrrp"]),
        (["show", "-w", "--json"], ["show", "-w", "1", "--json"]),
        (["show", "--watch", "0.5", "VI_1"], ["show", "--watch", "0.5", "VI_1"]),
        (["show", "--watch=2", "lvs"], ["show", "--watch=2", "lvs"]),
        (["show", "--watch", "192.0.2.1"], ["show", "--watch", "1", "192.0.2.1"]),
        (["show", "--watch", "2s"], ["show", "--watch", "2s"]),
        (["show", "--watch", "10.10.10.10"], ["show", "--watch", "1", "10.10.10.10"]),
        (["show", "lvs"], ["show", "lvs"]),
    ],
)
def test_the_interval_is_optional(given: list[str], completed: list[str]) -> None:
    assert complete_watch(given) == completed


class Watch:
    """A running ``pyvrrp show --watch`` and what it has written."""

    def __init__(self, process: subprocess.Popen[bytes], output: int, settings: object) -> None:
        self.process = process
        self.text = ""
        self.output = output
        self.settings = settings
        """Those of its terminal before it started."""

    def press(self, keys: bytes) -> None:
        """Press a key in its terminal."""
        os.write(self.output, keys)

    def until(self, *wanted: str, times: int = 1) -> str:
        """Read the output until it has each text `times` times."""
        deadline = time.monotonic() + DEADLINE
        while not all(self.text.count(text) >= times for text in wanted):
            assert time.monotonic() < deadline, f"waited for {wanted}, got:\n{self.text}"
            self._read(0.1)
        return self.text

    def end(self, number: int) -> int:
        """Send the signal; the exit status, with all that was written until then in `text`."""
        self.process.send_signal(number)
        deadline = time.monotonic() + DEADLINE
        while self._read(0.1):
            assert time.monotonic() < deadline, "does not end"
        return self.process.wait(DEADLINE)

    def _read(self, wait: float) -> bool:
        """False at the end."""
        if not select.select([self.output], [], [], wait)[0]:
            return True
        try:
            chunk = os.read(self.output, 65536)
        except OSError:  # how a terminal ends
            return False
        self.text += chunk.decode()
        return bool(chunk)


def take_terminal() -> None:
    os.setsid()
    fcntl.ioctl(0, termios.TIOCSCTTY, 0)


@contextmanager
def watching(*arguments: str, terminal: bool = False, kind: str = "xterm-256color") -> Iterator[Watch]:
    ours, theirs = pty.openpty() if terminal else os.pipe()
    settings = termios.tcgetattr(ours) if terminal else None
    environment = {**os.environ, "TERM": kind, "COLUMNS": "80", "LINES": "24"}
    environment.pop("NO_COLOR", None)
    process = subprocess.Popen(
        [*PYVRRP, "show", *arguments],
        stdin=theirs if terminal else None,
        stdout=theirs,
        stderr=subprocess.STDOUT,
        env=environment,
        # It controls the terminal, like the foreground job of a shell.
        preexec_fn=take_terminal if terminal else None,
    )
    os.close(theirs)
    try:
        yield Watch(process, ours, settings)
    finally:
        if process.poll() is None:
            process.kill()
            process.wait()
        os.close(ours)


@pytest.mark.slow
def test_without_a_terminal_each_update_is_printed(tmp_path: Path) -> None:
    path = tmp_path / "1.sock"
    with serving(path) as daemon, watching("--watch", "0.1", "--socket", str(path)) as watch:
        watch.until(f"pyvrrpd {DAEMON.version}", times=2)
        assert "\n\nThis machine has " in watch.text
        assert "NEW/S" in watch.text
        assert EXAMPLE_STATUS.lvs is not None
        service = EXAMPLE_STATUS.lvs.virtual_servers[0]
        assert service.traffic is not None
        busier = replace(service, traffic=replace(service.traffic, connections=service.traffic.connections + 20 * 777))
        daemon.picture = replace(
            EXAMPLE_STATUS, taken=NOW + 20 * SECOND, lvs=replace(EXAMPLE_STATUS.lvs, virtual_servers=(busier,))
        )
        watch.until(" 777 ")
        assert watch.end(signal.SIGINT) == 0
        assert "Traceback" not in watch.text


@pytest.mark.slow
def test_a_terminal_that_cannot_move_the_cursor(tmp_path: Path) -> None:
    path = tmp_path / "1.sock"
    with serving(path), watching("-w", "0.1", "--socket", str(path), terminal=True, kind="dumb") as watch:
        watch.until(f"pyvrrpd {DAEMON.version}", times=2)
        assert "\x1b" not in watch.text


@pytest.mark.slow
def test_watch_continues_when_the_daemon_stops(tmp_path: Path) -> None:
    path = tmp_path / "1.sock"
    with ExitStack() as stack:
        with serving(path):
            watch = stack.enter_context(watching("-w", "0.1", "--socket", str(path)))
            watch.until("MASTER")
        path.unlink()
        watch.until("waiting for the daemon...", f"no daemon listens at {path}")
        shown = watch.text.count("MASTER")
        stack.enter_context(serving(path, replace(EXAMPLE_STATUS, daemon=replace(DAEMON, pid=99))))
        watch.until("pid 99")
        watch.until("MASTER", times=shown + 1)
        assert watch.end(signal.SIGINT) == 0


@pytest.mark.slow
def test_json_lines(tmp_path: Path) -> None:
    path = tmp_path / "1.sock"
    with ExitStack() as stack:
        with serving(path) as daemon:
            watch = stack.enter_context(watching(MASTER.name, "--json", "--watch", "0.1", "--socket", str(path)))
            watch.until("\n", times=3)
            daemon.picture = replace(EXAMPLE_STATUS, vrrp=None)
            watch.until(f"called {MASTER.name}")
        path.unlink()
        watch.until("no daemon listens")
        before = watch.text.count('"taken_epoch"')
        stack.enter_context(serving(path))
        # Documents, not lines: the line about the missing daemon may still be on its way.
        watch.until('"taken_epoch"', times=before + 3)
        assert watch.end(signal.SIGINT) == 0
    documents = [json.loads(line) for line in watch.text.splitlines() if not line.startswith("pyvrrp: ")]
    assert len(documents) >= 6
    assert all(document["vrrp"]["instances"][0]["name"] == MASTER.name for document in documents)
    assert watch.text.count("pyvrrp: ") <= 3


@pytest.mark.slow
@pytest.mark.parametrize(("number", "status"), [(signal.SIGINT, 0), (signal.SIGTERM, 128 + signal.SIGTERM)])
def test_the_terminal_is_restored(tmp_path: Path, number: int, status: int) -> None:
    path = tmp_path / "1.sock"
    with serving(path), watching("--watch", "0.1", "--socket", str(path), terminal=True) as watch:
        watch.until("10.71.12.76:15000", times=2)
        assert "\x1b[?1049h" in watch.text  # the second screen
        assert "\x1b[?25l" in watch.text  # without a cursor
        assert watch.end(number) == status
        assert watch.text.rindex("\x1b[?1049l") > watch.text.rindex("10.71.12.76:15000")
        assert watch.text.rindex("\x1b[?25h") > watch.text.rindex("\x1b[?25l")
        assert "Traceback" not in watch.text


@pytest.mark.slow
def test_q_ends_a_watch(tmp_path: Path) -> None:
    path = tmp_path / "1.sock"
    with serving(path), watching("--watch", "60", "--socket", str(path), terminal=True) as watch:
        watch.until("10.71.12.76:15000")
        watch.press(b"x \r")
        watch.press(b"q")
        assert watch.process.wait(DEADLINE) == 0
        watch.until("\x1b[?1049l")
        assert "Traceback" not in watch.text
        assert termios.tcgetattr(watch.output) == watch.settings


@pytest.mark.slow
def test_output_is_cut_to_the_screen(tmp_path: Path) -> None:
    assert EXAMPLE_STATUS.lvs is not None
    service = EXAMPLE_STATUS.lvs.virtual_servers[0]
    many = replace(service, real_servers=service.real_servers[:1] * 100)
    path = tmp_path / "1.sock"
    with (
        serving(path, replace(EXAMPLE_STATUS, lvs=replace(EXAMPLE_STATUS.lvs, virtual_servers=(many,)))),
        watching("lvs", "--watch", "0.1", "--socket", str(path), terminal=True) as watch,
    ):
        watch.until("more lines")
        assert watch.end(signal.SIGINT) == 0


@pytest.mark.slow
def test_a_terminal_has_colours_without_watch(tmp_path: Path) -> None:
    path = tmp_path / "1.sock"
    with serving(path), watching("--socket", str(path), terminal=True) as watch:
        assert "\x1b[32mMASTER\x1b[0m" in watch.until("BYTES", "timed")


@pytest.mark.slow
def test_an_unknown_name_at_the_start_is_an_error(tmp_path: Path) -> None:
    path = tmp_path / "1.sock"
    with serving(path), watching("VI_99", "--watch", "--socket", str(path)) as watch:
        watch.until("called VI_99")
        assert watch.process.wait(DEADLINE) == 1


def test_only_the_same_daemon_is_found_after_a_restart(tmp_path: Path) -> None:
    directory = str(tmp_path)

    def look(like: DaemonSnapshot) -> FoundDaemon:
        return find_daemon(like=like, directory=directory, namespaces=directory, timeout=DEADLINE)

    other = replace(EXAMPLE_STATUS, daemon=replace(DAEMON, pid=5, config_file="/etc/other.conf"))
    with serving(tmp_path / "5.sock", other):
        with serving(tmp_path / "10.sock") as before:
            stream = statuses(FoundDaemon(f"{directory}/10.sock", EXAMPLE_STATUS), look, 0.01)
            assert next(stream) == EXAMPLE_STATUS
            assert next(stream) == EXAMPLE_STATUS
            before.respond = lambda _: b""
            assert isinstance(next(stream), SilentError)
        (tmp_path / "10.sock").unlink()
        assert isinstance(next(stream), NoDaemonError)
        after = replace(EXAMPLE_STATUS, daemon=replace(DAEMON, pid=20))
        with serving(tmp_path / "20.sock", after):
            seen = next(stream)
            assert not isinstance(seen, ControlError)
            assert seen.daemon.pid == 20
            assert next(stream) == after
