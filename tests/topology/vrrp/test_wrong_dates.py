"""Directors with `auth_hmac` and a wrong date. Only their Python sees that date: the kernel's clock stays as it is."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS, crash
from tests.topology.helpers.findings import doctor, of
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root
HOOK = """import os, time
real, file = time.time_ns, os.path.dirname(__file__) + "/behind"
time.time_ns = lambda: real() - os.stat(file).st_size * 10**9
time.time = lambda: time.time_ns() / 1e9
"""
"""The size of the file is the number of seconds by which the date is behind."""
PYVRRP = str(Path(sys.executable).with_name("pyvrrp"))


def start(lab: Lab, name: str, behind: int = 0, mode: str = "monotonic", key: str = "k", more: str = "") -> None:
    folder = lab.directory / f"date-{name}"
    folder.mkdir(exist_ok=True)
    (folder / "sitecustomize.py").write_text(HOOK)
    (folder / "behind").write_bytes(bytes(behind))
    signed = f"auth_hmac {{\n key 1 {32 * key}\n active_key 1\n anti_replay {mode}\n }}\n {more}"
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(folder), prepend=os.pathsep)
        lab.start(name, OURS, instance(priority=150 if name == "d1" else 100, interval=0.2, more=signed))


def counter(lab: Lab, name: str) -> int:
    """A counter of d2. Asking d1 would give its supervisor a new snapshot."""
    return lab.daemons["d2"].instance("VI_1")["stats"][name]


def until_accepted(lab: Lab) -> None:
    before = counter(lab, "advert_rcvd")
    lab.until(lambda: counter(lab, "advert_rcvd") > before + 8, what="d2 accepts the advertisements")
    lab.until_master("d1")


def assert_new_worker_is_accepted(lab: Lab) -> None:
    refused = counter(lab, "auth_ext_replay")
    crash(lab.daemons["d1"].vrrp_worker())
    until_accepted(lab)
    assert counter(lab, "auth_ext_replay") == refused


@pytest.mark.parametrize(
    "other_behind", [0, pytest.param(3600, marks=pytest.mark.release)], ids=["old date", "the date was ahead"]
)
def test_a_restart_with_an_earlier_date(lab: Lab, other_behind: int) -> None:
    start(lab, "d1")
    start(lab, "d2", other_behind)
    until_accepted(lab)
    assert of(doctor(lab.hosts["d2"], "--listen", "0"), "sequence-number") == []
    lab.stop("d1")
    start(lab, "d1", 7200)
    lab.until_logged("d1", "raising our sequence number")
    until_accepted(lab)
    assert_new_worker_is_accepted(lab)
    lab.hosts["d1"].run(PYVRRP, "restart")
    until_accepted(lab)
    assert lab.daemons["d1"].log().count("raising our sequence number") == 1
    (notice,) = of(doctor(lab.hosts["d1"], "--listen", "0"), "sequence-number")
    assert notice["severity"] == "notice"
    assert "UTC" in lab.hosts["d1"].run("sh", "-c", notice["command"])


def test_a_failover_to_a_backup_with_an_earlier_date(lab: Lab) -> None:
    start(lab, "d1")
    start(lab, "d2")
    until_accepted(lab)
    lab.stop("d1")
    lab.until_master("d2")
    start(lab, "d1", 3600, more="nopreempt")
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["master_address"], what="d1 follows d2")
    assert "192.0.2.1 is master of VI_1" in lab.hosts["d2"].run(PYVRRP, "failover")
    lab.until_master("d1")
    assert counter(lab, "auth_ext_replay") > 0
    assert lab.daemons["d2"].instance("VI_1")["failover"] == "on"


def test_a_worker_crashes_after_the_clock_was_set_back(lab: Lab) -> None:
    start(lab, "d1")
    start(lab, "d2")
    until_accepted(lab)
    os.truncate(lab.directory / "date-d1/behind", 3600)
    until_accepted(lab)
    assert_new_worker_is_accepted(lab)


@pytest.mark.parametrize(
    ("mode", "behind", "key", "cause"), [("time", 3600, "k", "clock"), ("monotonic", 0, "x", "key")]
)
def test_show_and_doctor_name_the_cause(lab: Lab, mode: str, behind: int, key: str, cause: str) -> None:
    start(lab, "d1", behind, mode, key)
    start(lab, "d2", 0, mode)
    until_named(lab, cause)


def test_show_and_doctor_name_the_clock_if_the_other_director_raises_no_number(lab: Lab) -> None:
    """With `anti_replay time`, it keeps its number, as earlier releases do."""
    start(lab, "d1")
    start(lab, "d2")
    until_accepted(lab)
    lab.stop("d1")
    start(lab, "d1", 3600, "time")
    until_named(lab, "clock")


def until_named(lab: Lab, cause: str) -> None:
    host = lab.hosts["d2"]
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are master")
    lab.until(lambda: cause in host.run("sh", "-c", f"{PYVRRP} show | head -n 3"), what="show names the cause")
    (found,) = of(doctor(host, "--listen", "2"), "other-master", "two-masters", "address-in-use")
    assert cause in found["message"]
