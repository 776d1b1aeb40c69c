"""Which processes count as the reader of a FIFO."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from pyvrrp.notify import left_programs

SEARCH = """
import os
from pyvrrp.notify.left_programs import has_reader
path = os.environ["FIFO"]
print(has_reader(-1, path, os.open(path, os.O_RDWR | os.O_NOFOLLOW)))
"""


class LeftPrograms:
    """A FIFO that the daemon has open, and the only processes that the search sees."""

    def __init__(self, path: Path, stack: ExitStack) -> None:
        self.path, self._stack = path, stack
        self.pids = [os.getpid()]
        os.mkfifo(path)
        self._descriptor = os.open(path, os.O_RDWR | os.O_NOFOLLOW)
        stack.callback(os.close, self._descriptor)

    def start(self, argument: str = "nothing", opened: int | None = None) -> subprocess.Popen[bytes]:
        """Start a process in a session of its own. With the flags `opened`, it has the FIFO open."""
        files = [] if opened is None else [os.open(self.path, opened)]
        words, pipe = ["/bin/sh", "-c", "echo; read line", argument], subprocess.PIPE
        process = subprocess.Popen(words, stdin=pipe, stdout=pipe, pass_fds=files, start_new_session=True)
        self._stack.enter_context(process)
        for descriptor in files:
            os.close(descriptor)
        process.stdout.readline()
        self.pids.append(process.pid)
        return process

    def has_reader(self, group: int = -1) -> bool:
        return left_programs.has_reader(group, str(self.path), self._descriptor)


@pytest.fixture
def left(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LeftPrograms]:
    with ExitStack() as stack:
        programs = LeftPrograms(tmp_path / "fifo", stack)
        monkeypatch.setattr(left_programs, "process_ids", lambda: programs.pids)
        monkeypatch.setattr(left_programs, "use_permitted_capabilities", lambda: None)
        yield programs


def test_a_member_of_the_scripts_group_is_a_reader_until_it_ends(left: LeftPrograms) -> None:
    member = left.start()
    assert left.has_reader(group=member.pid)
    member.kill()
    os.waitid(os.P_PID, member.pid, os.WEXITED | os.WNOWAIT)
    assert not left.has_reader(group=member.pid), "a zombie reads nothing"


def test_a_service_that_the_script_has_started_is_no_reader(left: LeftPrograms) -> None:
    """A script that handles one line and exits must start again for the next one."""
    left.start()
    assert not left.has_reader()


@pytest.mark.parametrize(
    ("argument", "is_reader"),
    [("{}", True), ("--fifo={}", True), ("cat <{};", True), ("{}.log", False), ("{}2", False), ("/mnt{}", False)],
)
def test_the_path_on_a_command_line(left: LeftPrograms, argument: str, is_reader: bool) -> None:
    left.start(argument.format(left.path))
    assert left.has_reader() is is_reader


@pytest.mark.parametrize(
    ("flags", "is_reader"),
    [(os.O_RDONLY, True), (os.O_RDWR, True), (os.O_WRONLY, False), (os.O_RDWR | os.O_NOFOLLOW, False)],
    ids=["reads", "reads and writes", "only writes", "another worker"],
)
def test_a_process_that_has_the_fifo_open(left: LeftPrograms, flags: int, is_reader: bool) -> None:
    left.start(opened=flags)
    assert left.has_reader() is is_reader


def test_the_command_that_has_started_the_daemon_is_no_reader(tmp_path: Path) -> None:
    """The first process of a container can have `mkfifo PATH && pyvrrpd` on its command line for ever."""
    path = tmp_path / "fifo"
    command = ["/bin/sh", "-c", f'mkfifo {path} && "$0" -c "$1"; exit', sys.executable, SEARCH]
    done = subprocess.run(command, env={**os.environ, "FIFO": str(path)}, capture_output=True, text=True, check=True)
    assert done.stdout == "False\n"
