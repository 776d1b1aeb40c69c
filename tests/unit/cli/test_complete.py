"""`pyvrrp show <TAB>` completes names of the running daemon, and never prints errors."""

import os
import subprocess
import time

import pytest

from pyvrrp.cli.complete import (
    complete_electors,
    complete_names,
    complete_servers,
    complete_subjects,
    complete_virtual_servers,
)
from pyvrrp.observe.selection import PARTS
from tests.unit.cli.helpers.commands import PYVRRP
from tests.unit.observe.helpers.example_status import WORST, serving
from tests.waiting import until


@pytest.fixture
def long_timeouts(monkeypatch):
    """A busy machine needs more time than a completion has."""
    monkeypatch.setattr("pyvrrp.cli.complete._ANSWER_TIMEOUT_SECONDS", 60)
    monkeypatch.setattr("pyvrrp.cli.complete._TOTAL_TIMEOUT_SECONDS", 60)


def test_names_of_the_running_daemon(tmp_path, long_timeouts):
    with serving(tmp_path / "1.sock", WORST):
        found = complete_names("", directory=str(tmp_path))
        assert {"vrrp", "lvs", "VI_6", "NC-MAIN-API", "192.0.2.10:15000", "10.71.12.69:15000"} <= set(found)
        assert len(found) == len(set(found))
        assert complete_names("VI", directory=str(tmp_path)) == ["VI_6"]
        assert complete_names("", socket=str(tmp_path / "1.sock")) == found
        assert complete_subjects("", directory=str(tmp_path)) == [name for name in found if name not in PARTS]


def test_names_for_failover_and_drain(tmp_path, long_timeouts):
    with serving(tmp_path / "1.sock", WORST):
        electors = complete_electors("", directory=str(tmp_path))
        assert {"NC-MAIN-API", "VI_6"} <= set(electors)
        assert "NC-MAIN-API-PUB" not in electors, "its sync group stands for it"
        assert complete_servers("10.71.12.6", directory=str(tmp_path)) == ["10.71.12.69:15000"]
        assert complete_virtual_servers("192.0.2.10:", directory=str(tmp_path)) == ["192.0.2.10:15000"]
    assert complete_electors("", directory=str(tmp_path)) == complete_servers("", directory=str(tmp_path)) == []


@pytest.mark.parametrize("reply", [None, b"", b"{}\n", b" " * 1000, b"\xff\n"], ids=repr)
def test_a_daemon_with_a_wrong_answer(tmp_path, capfd, reply):
    with serving(tmp_path / "1.sock") as daemon:
        daemon.respond = lambda _: reply
        began = time.monotonic()
        assert complete_names("", directory=str(tmp_path)) == ["vrrp", "lvs", "bfd"]
        assert time.monotonic() - began < 20
    assert capfd.readouterr() == ("", "")


def test_no_daemon_or_no_permission(tmp_path, capfd):
    assert complete_names("l", directory=str(tmp_path / "none")) == ["lvs"]
    assert complete_names("x", directory=str(tmp_path)) == []
    assert capfd.readouterr() == ("", "")


@pytest.mark.slow
@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
@pytest.mark.parametrize(
    ("command", "begun", "expected"),
    [("show", ["VI"], "VI_6"), ("server add", ["10.0.0.14:80", "--to", "192"], "192.0.2.10")],
)
def test_through_the_command(tmp_path, shell, command, begun, expected):
    path = tmp_path / "1.sock"
    words = ["pyvrrp", *command.split(), "--socket", str(path), *begun]
    environment = {
        "_PYVRRP_COMPLETE": f"complete_{shell}",
        "COMP_WORDS": "\n".join(words),
        "COMP_CWORD": str(len(words) - 1),
        "_TYPER_COMPLETE_ARGS": " ".join(words),
        "_TYPER_COMPLETE_FISH_ACTION": "get-args",
    }

    def completions():
        done = subprocess.run(
            PYVRRP, env={**os.environ, **environment}, capture_output=True, text=True, check=False, timeout=60
        )
        assert done.stderr == ""
        return done.stdout

    with serving(path, WORST):
        until(lambda: expected in completions(), "a completion ends before its timeout")
