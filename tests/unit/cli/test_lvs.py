"""``pyvrrp lvs diff``."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.cli.lvs import diff, differences
from pyvrrp.core.lvs.snapshot import LvsSnapshot
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, WORST, serving


@pytest.fixture
def sockets(tmp_path: Path) -> Path:
    return tmp_path


def test_differences_are_printed_and_change_the_exit_status(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert WORST.lvs is not None
    found = replace(WORST.lvs, ipvs_ready=True, ipvs_problem=None)
    with serving(sockets / "1.sock", replace(WORST, lvs=found)):
        assert diff(directory=str(sockets)) == 1
        out = capsys.readouterr().out
        assert diff(json_output=True, directory=str(sockets)) == 1
        printed = json.loads(capsys.readouterr().out)
    lines = out.splitlines()
    assert lines[0].split() == ["SERVICE", "SERVER", "WANTED", "PRESENT"]
    assert lines[-1].split() == ["FWM", "7", "10.71.12.69:0", "DR", "weight", "1", "-"]
    assert len(printed) == len(differences(found)) == len(lines) - 1
    assert printed[0] == {
        "service": "UDP [2001:db8:0:1::10]:53",
        "destination": None,
        "wanted": "wlc",
        "present": None,
    }


def test_without_differences(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with serving(sockets / "1.sock", EXAMPLE_STATUS):
        assert diff(directory=str(sockets)) == 0
    assert capsys.readouterr() == ("", "")


def test_without_ipvs_or_without_a_daemon(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with serving(sockets / "1.sock", WORST):
        assert diff(directory=str(sockets)) == 1
    assert capsys.readouterr().err.startswith("pyvrrp: no load balancing: this kernel has no IPVS")
    assert diff(directory=str(sockets)) == 3


def test_a_worker_without_pools_has_nothing_to_compare(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """A worker also runs for a virtual_server that is ignored, because it has no real server."""
    idle = LvsSnapshot(ipvs_ready=True, ipvs_problem=None)
    with serving(sockets / "1.sock", replace(EXAMPLE_STATUS, lvs=idle)):
        assert diff(directory=str(sockets)) == 1
    assert capsys.readouterr().err.startswith("pyvrrp: the daemon has no virtual servers to compare")
