"""The completions of `pyvrrp`, typed into interactive shells beside a daemon."""

import os
import re
import shutil
import subprocess
import time
from select import select

import pytest

from tests.packaging.helpers.checkout import CONF
from tests.topology.helpers.daemons import BIN
from tests.unit.observe.helpers.example_status import WORST, serving
from tests.waiting import until

FILES = CONF / "completions"
SHELLS = {
    "bash": (["bash", "--norc", "-i"], f"source {FILES}/pyvrrp.bash"),
    "zsh": (["zsh", "-f", "-i"], f"fpath=({FILES} $fpath); autoload -Uz compinit; compinit -u -D"),
    "fish": (["fish", "--no-config", "-i"], f"source {FILES}/pyvrrp.fish"),
}


class Terminal:
    """A shell that is typed into."""

    def __init__(self, argv, home, first=BIN):
        self.descriptor, terminal = os.openpty()
        self.shell = subprocess.Popen(
            ["setsid", "--ctty", *argv],
            stdin=terminal,
            stdout=terminal,
            stderr=terminal,
            env=os.environ | {"PATH": f"{first}:{os.environ['PATH']}", "TERM": "dumb", "HOME": str(home)},
            cwd=home,  # so that lines stay shorter than the terminal is wide
        )
        os.close(terminal)
        self.text = ""

    def type(self, text):
        os.write(self.descriptor, text.encode())

    def until(self, wanted):
        """Read on until it is on the screen."""
        deadline = time.monotonic() + 60
        while re.search(wanted, self.text) is None:
            assert time.monotonic() < deadline, f"waited for {wanted!r}, got {self.text!r}"
            if select([self.descriptor], [], [], 0.1)[0]:
                self.text += os.read(self.descriptor, 65536).decode(errors="replace")

    def complete(self, line):
        """Type a line and Tab. Returns the line as the shell has completed it."""
        self.text = ""
        self.type(f"{line}\tEN''D\x01echo BEG''IN\n")  # Ctrl-A moves to the beginning
        self.until(r"BEGIN.*END")
        return re.search(r"BEGIN(.*)END", self.text)[1]

    def close(self):
        self.shell.kill()
        self.shell.wait()
        os.close(self.descriptor)


@pytest.mark.parametrize("shell", SHELLS)
def test_names_of_the_running_daemon(shell, tmp_path):
    argv, setup = SHELLS[shell]
    if shutil.which(argv[0]) is None:
        pytest.skip(f"{shell} is not installed")
    with serving(tmp_path / "1.sock", WORST):
        terminal = Terminal(argv, tmp_path)
        try:
            terminal.type(f"{setup}; echo rea''dy\n")
            terminal.until("ready")
            show = "pyvrrp show --socket 1.sock "
            for typed, completed in (("VI", "VI_6 "), ("192.0.2.10:15", "192.0.2.10:15000 "), ("lv", "lvs ")):
                # The completion has a timeout of one second. On a busy machine, a user presses Tab again.
                until(
                    lambda typed=typed, completed=completed: terminal.complete(show + typed) == show + completed,
                    f"{typed} becomes {completed}",
                    describe=lambda: terminal.text,
                )
        finally:
            terminal.close()


@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.parametrize("command", ["check", "doctor", "init"])
def test_names_of_files(shell, command, tmp_path):
    argv, setup = SHELLS[shell]
    if shutil.which(argv[0]) is None:
        pytest.skip(f"{shell} is not installed")
    (tmp_path / "director.conf").touch()
    terminal = Terminal(argv, tmp_path)
    try:
        terminal.type(f"{setup}; echo rea''dy\n")
        terminal.until("ready")
        terminal.type(f"pyvrrp {command} dir\t")
        terminal.until("ector.conf")
    finally:
        terminal.close()


@pytest.mark.parametrize("shell", SHELLS)
def test_what_an_interrupted_program_prints_is_not_shown(shell, tmp_path):
    """After Ctrl-C, Python prints a traceback."""
    argv, setup = SHELLS[shell]
    if shutil.which(argv[0]) is None:
        pytest.skip(f"{shell} is not installed")
    program = tmp_path / "pyvrrp"
    program.write_text(f"#!/bin/sh\necho Traceback >&2\n: >{tmp_path}/asked\n")
    program.chmod(0o755)
    terminal = Terminal(argv, tmp_path, first=tmp_path)
    try:
        terminal.type(f"{setup}; echo rea''dy\n")
        terminal.until("ready")
        terminal.type("pyvrrp sh\t")
        until((tmp_path / "asked").exists, "the shell asks the program")
        terminal.type("\x15echo do''ne\n")
        terminal.until("done")
        assert "Traceback" not in terminal.text
    finally:
        terminal.close()
