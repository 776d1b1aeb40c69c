from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from pyvrrp import __version__
from tests.releases import ROOT, git
from tests.unit.cli.helpers.commands import run

CONFIG = """\
global_defs {
    router_id here
    bogus 1
}
"""


def test_version() -> None:
    done = run("--version")
    commit = git("rev-parse", "HEAD").stdout.decode()[:8] if (ROOT / ".git").exists() and shutil.which("git") else ""
    assert (done.returncode, done.stdout) == (0, f"pyvrrp {__version__}{commit and f' (commit {commit})'}\n")


@pytest.mark.parametrize("arguments", [["--help"], ["-h"]])
def test_help_names_the_commands(arguments: list[str]) -> None:
    done = run(*arguments)
    assert done.returncode == 0
    for words in ("show", "check", "--version"):
        assert words in done.stdout


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        ("server weight 192.0.2.1:80 x", "'x' is not a whole number"),
        ("server weight 192.0.2.1:80 2147483648", "2147483648 is too large: the maximum is 2147483647"),
        ("show --watch=0", "0 is too small: the minimum is 0.1s"),
        ("show --watch=nan", "'nan' is not a duration; examples: 10s, 1.5s, 200ms, 1h30m"),
    ],
)
def test_a_wrong_number_is_explained(arguments: str, reason: str) -> None:
    done = run(*arguments.split())
    assert done.returncode == 2
    assert done.stderr.endswith(f": {reason}\n")


def test_check_passes_on_its_options_and_exit_status(tmp_path: Path) -> None:
    path = tmp_path / "keepalived.conf"
    path.write_text(CONFIG)
    done = run("check", "--json", str(path))
    reported = json.loads(done.stdout)
    assert done.returncode == reported["status"] != 0
    assert [(row["line"], row["severity"]) for row in reported["problems"]] == [(3, "error")]
    path.write_text(CONFIG.replace("bogus 1", "@other bogus 1"))
    assert run("check", "--strict", "-i", "this", str(path)).returncode == 0
    assert run("check", "--strict", "--config-id", "other", str(path)).returncode != 0


def test_record_without_a_daemon_names_the_socket(tmp_path: Path) -> None:
    done = run("record", "stop", "--socket", str(tmp_path / "absent.sock"))
    assert done.returncode == 1
    assert "no daemon listens at" in done.stderr
