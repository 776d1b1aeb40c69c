"""`pyvrrp status --plugin` prints one line and exits with 0 to 3, whatever happens."""

from __future__ import annotations

import re
import stat
import subprocess
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from pyvrrp import __version__
from pyvrrp.cli import plugin
from pyvrrp.core.lvs.snapshot import LvsSnapshot
from pyvrrp.observe.control import NotAllowedError, status_line
from pyvrrp.observe.status import Status
from tests.unit.cli.helpers.commands import PYVRRP, run
from tests.unit.observe.helpers.example_status import DEAD, EXAMPLE_STATUS, SERVER, SERVICE, WORST, serving
from tests.unit.observe.helpers.samples import ALONE, HEARD, of

WORDS = ("OK", "WARNING", "CRITICAL", "UNKNOWN")
LINE = r"PYVRRP (\w+) - [^|<\n]+( \|( \w+=\d+(c|;;;0;\d+))+)?\n"


def checked(done: subprocess.CompletedProcess[str]) -> str:
    """The line, if it has the right form and agrees with the exit status."""
    found = re.fullmatch(LINE, done.stdout)
    assert found is not None, done
    assert found[1] == WORDS[done.returncode]
    assert len(done.stdout.encode()) < 1024
    return done.stdout


def check(path: Path, *words: str) -> str:
    return checked(run("status", "--plugin", "--socket", str(path), "--timeout", "60", *words))


def line_of(status: Status, directory: Path, *words: str) -> str:
    with serving(directory / "1.sock", status):
        return check(directory / "1.sock", *words)


def test_the_problem_comes_first(tmp_path: Path) -> None:
    assert line_of(EXAMPLE_STATUS, tmp_path) == (
        "PYVRRP WARNING - 1 of 2 real servers is down: 10.71.12.76:15000. This machine has 192.0.2.10 and 10.71.12.1."
        " | master=1;;;0;1 backup=0;;;0;1 fault=0;;;0;1 takeovers=1c"
        " virtual_servers_up=1;;;0;1 real_servers_up=1;;;0;2 worker_restarts=0c\n"
    )


@pytest.mark.parametrize(
    ("status", "words", "start"),
    [
        (of(ALONE), (), "OK - This machine has"),
        (of(replace(ALONE, **HEARD)), (), "OK - 192.0.2.1 has"),
        (WORST, (), "CRITICAL - Two masters"),
        (EXAMPLE_STATUS, ("vrrp",), "OK - This machine has"),
        (EXAMPLE_STATUS, ("bfd",), "UNKNOWN - The name bfd selects no"),
        (EXAMPLE_STATUS, ("typo",), "UNKNOWN - the daemon has no instance"),
    ],
)
def test_verdicts(tmp_path: Path, status: Status, words: tuple[str, ...], start: str) -> None:
    assert line_of(status, tmp_path, *words).startswith(f"PYVRRP {start}")


@pytest.mark.parametrize("name", ["a|b=1", "a\nb", "a\\nb", "<b>", "\x1b[2J", "\udcff", "ü" * 2000], ids=range(7))
def test_a_name_stays_text(tmp_path: Path, name: str) -> None:
    line = line_of(of(replace(ALONE, name=name, addresses=())), tmp_path)
    assert line.startswith("PYVRRP OK")
    assert line.rstrip("\n").isprintable()
    assert "\\n" not in line
    assert " | master=1;" in line


def test_a_stopped_daemon_is_critical(tmp_path: Path) -> None:
    assert check(tmp_path / "1.sock").startswith("PYVRRP CRITICAL - no daemon listens")


@pytest.mark.parametrize(
    "words",
    [
        "status --plugin --typo",
        "status --plugin --json",
        "status --plugin --exit-code",
        "status --plugin --watch",
        "status --plugin -t never",
        "status --plugin -t",
        "status --plugin a b",
        "status --plugin=yes",
        "stauts --plugin",
        "show --plugin",
        "--plugin",
    ],
)
def test_a_wrong_call_is_unknown(words: str) -> None:
    assert checked(run(*words.split())).startswith("PYVRRP UNKNOWN - The command line is wrong: ")


def test_a_replaced_python_is_a_warning(tmp_path: Path) -> None:
    (tmp_path / "pid").touch()
    status = of(ALONE)
    daemon = replace(status.daemon, python=str(tmp_path / "python3"), pid_file=str(tmp_path / "pid"))
    line = line_of(replace(status, daemon=daemon), tmp_path)
    assert line.startswith("PYVRRP WARNING - pyvrrpd cannot send mail or replace a crashed worker")
    assert "Run: pyvrrp restart." in line


@pytest.mark.parametrize("words", ["--plugin -V", "-V --plugin", "--plugin --version"])
def test_the_version_needs_no_daemon_and_is_no_success(words: str) -> None:
    done = run("status", *words.split(), "--socket", "/nonexistent")
    assert done.stdout.startswith(f"pyvrrp {__version__}")
    assert done.returncode == 3


def test_help_is_no_success_and_other_commands_keep_their_status() -> None:
    assert run("status", "--plugin", "--help").returncode == 3
    assert run("check", "--plugin").returncode == 2
    assert run("status", "--timeout", "1").returncode == 2


@pytest.mark.parametrize(("error", "text"), [(NotAllowedError("no"), "group pyvrrp"), (MemoryError(), "MemoryError")])
def test_a_failure_of_the_check_is_unknown(
    error: Exception, text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(plugin, "find_daemon", Mock(side_effect=error))
    line = check(tmp_path / "1.sock")
    assert line.startswith("PYVRRP UNKNOWN")
    assert text in line


@pytest.mark.slow
def test_the_timeout_also_ends_the_wait_for_a_restart(tmp_path: Path) -> None:
    path = tmp_path / "1.sock"
    command = [*PYVRRP, "status", "--plugin", "-t", "0.2", "--socket", str(path)]
    with serving(path) as daemon:
        daemon.respond = lambda request: None
        path.chmod(stat.S_ISVTX | 0o600)  # other commands then wait for a minute
        done = subprocess.run(command, capture_output=True, text=True, timeout=50, check=False)
    assert checked(done) == "PYVRRP UNKNOWN - pyvrrpd did not answer within 0.2 s.\n"


@pytest.mark.parametrize(("is_drained", "word"), [(True, "OK"), (False, "WARNING")])
def test_servers_that_the_overview_leaves_out_count(tmp_path: Path, is_drained: bool, word: str) -> None:
    listed = replace(SERVICE, real_servers=(SERVER, replace(DEAD, drained=True)))
    hidden = replace(SERVICE, name="other", real_servers=(SERVER, replace(DEAD, drained=is_drained)))
    whole = LvsSnapshot(ipvs_ready=True, ipvs_problem=None, virtual_servers=(listed, hidden))
    overview = replace(whole, virtual_servers=(listed,), totals=whole.count())
    with serving(tmp_path / "1.sock") as daemon:
        daemon.respond = lambda request: status_line(replace(of(ALONE), lvs=overview if b"part" in request else whole))
        assert check(tmp_path / "1.sock").startswith(f"PYVRRP {word}")
