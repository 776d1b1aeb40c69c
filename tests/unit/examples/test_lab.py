"""The parts of the failover lab that need neither root nor a kernel."""

import asyncio
import io
import json
import os
import re
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

import pytest
from rich.console import Console

from pyvrrp.config import load
from pyvrrp.kernel.config_files import expand_pattern
from pyvrrp.time_units import SECOND
from pyvrrp.tools.compare.compare import compare_all
from pyvrrp.tools.diagnosis.case import Case

LAB = Path(__file__).resolve().parents[3] / "examples" / "lab"


@pytest.fixture
def lab_modules(monkeypatch):
    """Lets a test import the modules of the lab, whose names are too common to stay."""
    monkeypatch.syspath_prepend(str(LAB))
    yield
    for path in LAB.glob("*.py"):
        sys.modules.pop(path.stem, None)


@pytest.fixture
def view(lab_modules):
    """examples/lab/view.py, which finds its neighbours as a program does."""
    import view

    return view


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "shown"),
    [
        (["--help"], "--keep"),
        (["-h"], "--keep"),
        (["--fast", "--help"], "--keep"),
        (["--acts", "?"], "server-down"),
        (["--ecmp", "--acts=?"], "quorum-lost"),
    ],
)
def test_help_and_the_list_of_acts_install_nothing(tmp_path, arguments, shown):
    """Not even a virtual environment is made."""
    environment = {**os.environ, "PYVRRP_VENV": str(tmp_path / "venv")}
    done = subprocess.run([LAB / "run", *arguments], env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert shown in done.stdout
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("answered", "lost", "style"),
    [(10, 0, "green"), (2, 0, "green"), (0, 0, "green"), (9, 1, "yellow"), (0, 10, "red")],
)
def test_the_bar_is_red_only_if_connections_are_lost(view, answered, lost, style):
    console = Console(file=open(os.devnull, "w"), force_terminal=True, width=80, height=24)  # noqa: SIM115
    live = view.LiveView(console, "lab")
    try:
        live.bins = {0: [10, 0], 1: [answered, lost]}
        assert [span.style for span in live.sparkline(10, 2).spans] == ["green", style]
    finally:
        live.close()
        console.file.close()


def test_directors_behind_a_router(view):
    """Four of them fit on a screen of 80 columns and 24 lines."""
    director = {"powered": True, "running": True, "vip": True, "used": True, "pool": {"rs1": {"active": 83}}}
    states = {"director1": director, "director2": director | {"running": False, "vip": False, "used": False}}
    states |= {"director3": director, "director4": director | {"powered": False, "pool": {}}}
    client = {"sent": 0, "answered": 0, "lost": 0, "by": {}, "open": 200, "cut": 3, "address": "203.0.113.10:80"}
    output = io.StringIO()
    live = view.LiveView(Console(file=output, force_terminal=True, width=80, height=24), "lab")
    try:
        live.show({"event": "state", "at": 1.0, "directors": states, "client": client})
        screen = Console(file=(shown := io.StringIO()), width=80, height=24)
        screen.print(live.live.renderable)
    finally:
        live.close()
    text = shown.getvalue()
    assert text.endswith("╯")
    assert len(text.splitlines()) == 24
    for part in ("running  ● announced  ● in use", "stopped  ○ withdrawn  ○ not in use", "rs1 83", "no power"):
        assert part in text
    assert "client: 200 long connections (3 cut) and new ones to 203.0.113.10:80" in text


def test_a_download_is_in_the_view_and_in_the_report(view):
    client = {"sent": 0, "answered": 0, "lost": 0, "by": {}, "download": {"seconds": 5.0, "pause": 2.1}}
    output = io.StringIO()
    live = view.LiveView(Console(file=io.StringIO(), force_terminal=True, width=80, height=24), "lab")
    try:
        live.show({"event": "state", "at": 1.0, "directors": {}, "client": client})
        Console(file=output, width=80, height=24).print(live.live.renderable)
    finally:
        live.close()
    assert "a download: 5 s, longest pause 2.1 s" in output.getvalue()

    act = {"title": "the master loses power", "ok": True, "took": 3.2}
    for continued, text in (
        (True, "continued after the power loss: 14 s, longest pause 3.2 s."),
        (False, "broke off at"),
    ):
        act["download"] = {"seconds": 14.1, "pause": 3.2, "continued": continued}
        view.report(Console(file=(report := io.StringIO()), width=110), [act], client, 1, 1.0)
        assert f"A download {text}" in report.getvalue()


def test_the_example_with_many_directors_has_no_problems():
    """Its directors choose the same servers, and connections can move between them."""
    path = str(LAB.parent / "ecmp" / "director" / "keepalived.conf")
    source = expand_pattern(path, "host")
    director = Case(path, load(source), source=source)
    assert director.loaded.problems == ()
    assert compare_all([director, director]) == ()


@pytest.mark.slow
def test_every_act_has_a_method():
    """In a process of its own, because the lab's modules have common names."""
    program = """
import ecmp_scenario, remote, scenario
for each in scenario.Scenario, remote.RemoteScenario, ecmp_scenario.EcmpScenario:
    assert [act.key for act in each.acts if not callable(getattr(each, act.does, None))] == []
"""
    environment = {**os.environ, "PYTHONPATH": f"{LAB}:{LAB.parents[1]}"}
    subprocess.run([sys.executable, "-c", program], env=environment, check=True)


@pytest.mark.parametrize("folder", ["examples/lvs-nat", "vagrant"])
@pytest.mark.parametrize("director", ["director1", "director2"])
def test_the_acts_expect_the_checks_of_the_files(lab_modules, folder, director):
    import scenario

    source = expand_pattern(str(LAB.parents[1] / folder / director / "keepalived.conf"), "host")
    (pool,) = load(source).config.virtual_servers
    checks = [check for server in pool.real_servers for check in server.checkers]
    found = {(check.timing.retry, check.connect.connect_timeout) for check in checks}
    assert found == {(scenario.RETRIES, scenario.CHECK_TIMEOUT * SECOND)}


@pytest.mark.slow
def test_the_daemons_of_frr_wait_for_zebra(tmp_path):
    """Otherwise the router may have no BFD sessions. Scripts stand in for the daemons; that of zebra is slow."""
    listen = "import socket; socket.socket(socket.AF_UNIX).bind('zserv.api')"
    needs_zebra = "test -S zserv.api"
    for name, line in ("zebra", f'{sys.executable} -c "{listen}"'), ("bgpd", needs_zebra), ("bfdd", needs_zebra):
        (tmp_path / name).write_text(f"#!/bin/sh\n{line}\n")
        (tmp_path / name).chmod(0o755)
    program = """
import re, routing, subprocess
commands = [[re.sub("/usr/lib/frr|/run/frr", ".", word) for word in words] for words in routing.DAEMONS["frr"]]
assert [process.wait() for process in list(map(subprocess.Popen, commands))] == [0, 0, 0]
"""
    environment = {**os.environ, "PYTHONPATH": f"{LAB}:{LAB.parents[1]}"}
    subprocess.run([sys.executable, "-c", program], env=environment, cwd=tmp_path, check=True)


@pytest.mark.slow
def test_a_traceback_fails_the_lab_although_all_acts_succeed(tmp_path):
    """A program that prints the events of a lab stands in for run_local.py."""
    events = [
        {"event": "start", "acts": 1},
        {"event": "log", "host": "director1", "line": "Traceback (most recent call last):"},
        {"event": "log", "host": "director1", "line": "asyncio.exceptions.CancelledError"},
        {"event": "done", "ok": True, "title": "stop", "text": "stopped"},
        {"event": "report", "answered": 1, "lost": 0, "by": {"rs1": 1}, "slowness": 1},
    ]
    (tmp_path / "events").write_text("".join(json.dumps(event | {"at": 0}) + "\n" for event in events))
    program = f"import lab; lab.lab_command = lambda *_: ['cat', '{tmp_path}/events']; raise SystemExit(lab.main())"
    done = subprocess.run([sys.executable, "-c", program, "--uml"], cwd=LAB, capture_output=True, text=True)
    assert done.returncode == 1
    assert "director1 logged a traceback:\nTraceback (most recent call last):\nasyncio.exc" in done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("lost", [0, 1])
async def test_late_answers_pass_and_lost_ones_fail(lab_modules, monkeypatch, lost):
    """On a busy machine, the client opens few connections in its first seconds."""
    from control import RATE, Request
    from ecmp_control import EcmpControl
    from ecmp_scenario import EcmpScenario

    lab = EcmpControl(["pyvrrpd"], fast=True, kind="bird", patient=True)

    async def start_client():
        lab.open, lab.answered = lab.crowd, float("inf")

    def answer():
        now = time.monotonic()
        lab.requests += [Request(now, now, name) for name in ["rs1"] * 2 * RATE + [None] * lost]

    monkeypatch.setattr(lab, "start_client", start_client)
    monkeypatch.setattr(lab, "shares", Counter)
    asyncio.get_running_loop().call_later(2.5, answer)
    result = await EcmpScenario(lab).traffic()
    assert result.text.endswith(f"{2 * RATE} new ones answered, {lost} lost")
    assert result.ok == (not lost)


def test_the_script_for_the_picture_copies_files_that_exist() -> None:
    found = re.search(r"(?m)^cp (\S+)/\{(\S+)\} ", (LAB / "picture").read_text())
    assert found is not None
    assert [name for name in found[2].split(",") if not (LAB.parents[1] / found[1] / name).exists()] == []
