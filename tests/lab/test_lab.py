"""Tests `examples/lab/run` as a user runs it: all acts, mistakes on the command line, and Ctrl-C."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.waiting import until

REPOSITORY = Path(__file__).resolve().parents[2]
RUN = REPOSITORY / "examples" / "lab" / "run"
MASTER_DOWN = 3 + (256 - 90) / 256
"""Seconds; advert_int 1, of the director with priority 90."""

pytestmark = pytest.mark.root


@pytest.fixture(autouse=True)
def users_environment(state_directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The lab stores its state in the default directory, and removes it."""
    monkeypatch.delenv("STATE_DIRECTORY")


def traces() -> list[str]:
    """Namespaces, directories and processes of a lab that still exist."""
    found = [f"namespace {name}" for name in listed("/run/netns") if name.startswith("pyvrrp-lab-")]
    found += [f"/run/{name}" for name in listed("/run") if name.startswith("pyvrrp-lab")]
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        try:
            command = Path(f"/proc/{pid}/cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
        except OSError:
            continue
        if str(REPOSITORY / "examples" / "lab") in command:
            found.append(f"process {pid}: {command}")
    return found


def listed(directory: str) -> list[str]:
    return os.listdir(directory) if os.path.isdir(directory) else []


@contextmanager
def kept_lab() -> Iterator[subprocess.Popen[str]]:
    """A lab that runs until the end of the test."""
    lab = subprocess.Popen(
        [RUN, "--fast", "--json", "--keep"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    )
    try:
        yield lab
    finally:
        lab.terminate()
        lab.communicate(timeout=60)
        subprocess.run([RUN, "--clean"], capture_output=True)


def pyvrrp(host: str, *arguments: str, status: int | tuple[int, ...] = 0) -> str:
    """The output of a command on a host of the lab."""
    done = subprocess.run([RUN, "--exec", host, "pyvrrp", *arguments], capture_output=True, text=True)
    allowed = status if isinstance(status, tuple) else (status,)
    assert done.returncode in allowed, f"{arguments}: {done.returncode}, not {status}\n{done.stdout}{done.stderr}"
    return done.stdout


def has_half_open_connection(server: str) -> bool:
    """Whether director1 has an incomplete handshake with a real server. IPVS counts it as active for a minute."""
    table = subprocess.check_output([RUN, "--exec", "director1", "ipvsadm", "-Lnc"], text=True)
    return any("SYN_RECV" in row and row.endswith(server) for row in table.splitlines())


def operate_directors() -> None:
    """Use the commands on the directors, as in daily work. director1 is master."""
    assert "NC-MAIN-API-PUB" in pyvrrp("director2", "status", "--exit-code", status=10)
    assert "BACKUP to MASTER" in pyvrrp("director1", "events", "--since", "1h")
    server = "10.71.12.69:15000"
    pyvrrp("director1", "drain", server)
    until(lambda: not has_half_open_connection(server), "interrupted handshakes have expired", within=120)
    # If the wait fails, the report shows the connections.
    subprocess.run([RUN, "--exec", "director1", "grep", "-v", "TIME_WAIT", "/proc/net/ip_vs_conn_sync"])
    pyvrrp("director1", "drain", server, "--wait", "20s")
    pyvrrp("director1", "undrain", server)
    pyvrrp("director1", "failover", "NC-MAIN-API")
    pyvrrp("director1", "resume", "NC-MAIN-API")
    pyvrrp("director2", "restart")
    assert "MASTER" in pyvrrp("director2", "status", "--exit-code")
    assert "nothing changes" in pyvrrp("director1", "reload", "--plan")
    # It depends on the machine whether doctor has something to say about its clock.
    assert "connections break" not in pyvrrp("director2", "doctor", "--listen", "0", status=(0, 1))


@pytest.mark.usefixtures("high_priority")
def test_all_acts_and_commands_succeed_and_the_lab_is_removed() -> None:
    with kept_lab() as lab:
        assert lab.stdout is not None
        assert lab.stderr is not None
        progress = []
        for line in lab.stderr:  # a guest waits for Ctrl-C, on a host the lab ends
            progress.append(line)
            if "until you press Ctrl-C" in line:
                break
        operate_directors()
        lab.send_signal(signal.SIGINT)
        output, errors = lab.communicate(timeout=60)

    assert output, "".join(progress) + errors
    report: dict[str, Any] = json.loads(output)
    acts = {act["key"]: act for act in report["acts"]}
    failed = {key: (act["text"], act["expected"]) for key, act in acts.items() if not act["ok"]}
    assert lab.returncode == 0, f"{failed}, slowness {report['slowness']}\n{errors}"
    assert report["ok"]
    assert list(acts) == [
        *("election", "pool", "traffic", "test", "cut-off", "kill", "return"),
        *("server-down", "server-up", "stop", "restart", "power-off", "power-on", "pool-lost", "pool-back"),
    ]
    # Measured times must fit to each other and to the protocol.
    assert acts["test"]["took"] >= (256 - 90) / 256 - 0.01, "the skew time of director2"
    assert "director2 waits in FAULT" in acts["cut-off"]["text"]
    assert acts["kill"]["took"] > MASTER_DOWN - 1.3
    assert acts["kill"]["gap"] < acts["kill"]["took"] / 2, "the dead master's kernel goes on forwarding"
    assert acts["server-down"]["lost"] < 8 or report["slowness"] > 1, "with keepalived, at least 10 are lost"
    assert acts["power-off"]["gap"] > acts["power-off"]["took"] / 2, "without power nobody forwards"
    assert acts["power-off"]["lost"] > 10 or report["slowness"] > 1, "on a slow machine, the client waits longer"
    assert acts["power-off"]["download"]["continued"]
    assert acts["power-off"]["download"]["pause"] > 1, "the download has noticed the failure"
    assert acts["pool-lost"]["gap"] > acts["pool-lost"]["took"] / 2, "no client is served until the takeover"
    assert acts["stop"]["took"] < acts["kill"]["took"]
    assert min(report["client"]["by"].values()) > 100 / report["slowness"]
    assert report["left"] == []
    until(lambda: not traces(), "nothing is left", describe=lambda: str(traces()))


def test_ctrl_c_removes_the_lab() -> None:
    lab = subprocess.Popen([RUN, "--fast"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert lab.stdout is not None
    try:
        for line in lab.stdout:
            if "Entering MASTER" in line:
                break
        lab.send_signal(signal.SIGINT)
        rest = lab.stdout.read()
    finally:
        lab.stdout.close()
        lab.terminate()
        lab.wait(30)

    assert lab.returncode == 130, rest
    assert "ended before all acts were complete" in rest
    until(lambda: not traces(), "nothing is left", describe=lambda: str(traces()))


def test_a_daemon_that_does_not_start_fails_the_lab() -> None:
    done = subprocess.run([RUN, "--fast", "--json", "--daemon", "false"], capture_output=True, text=True)

    report = json.loads(done.stdout)
    assert done.returncode == 1
    assert not report["ok"]
    assert [act["text"] for act in report["acts"]] == ["director1 ended with exit status 1"]


def test_exec_without_a_lab_explains_how_to_start_one() -> None:
    done = subprocess.run([RUN, "--exec", "director1", "true"], capture_output=True, text=True)

    assert done.returncode == 2
    assert "no lab is running; to start one: examples/lab/run --keep" in done.stderr
