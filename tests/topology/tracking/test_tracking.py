"""Trackers with real devices, files and processes."""

from __future__ import annotations

import subprocess
from functools import partial
from pathlib import Path

import pytest

from pyvrrp.kernel.devices.link_state import LinkQuery, Method
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root


def test_methods_to_read_the_link_state(lab: Lab) -> None:
    host = lab.hosts["d1"]
    with inside(host.namespace):
        beat = LinkQuery()
    try:
        assert beat.best("eth0") is Method.ETHTOOL, "veth has no MII"
        for method in (Method.ETHTOOL, Method.IOCTL):
            assert beat.is_up("eth0", method)
        lab.set_cable("d1", up=False)
        for method in (Method.ETHTOOL, Method.IOCTL):
            lab.until(lambda method=method: not beat.is_up("eth0", method), what="no link")  # type: ignore[misc]
    finally:
        beat.close()


def test_link_polling_sees_a_pulled_cable(lab: Lab) -> None:
    lab.start("d1", OURS, "linkbeat_use_polling\n", instance())
    lab.until_master("d1")
    lab.until_logged("d1", "its link state is polled once a second (ETHTOOL)")
    lab.set_cable("d1", up=False)
    lab.until(lambda: lab.holders() == [], what="the VIP is removed")
    assert lab.daemons["d1"].instance("VI_1")["faults"] == ["interface down: eth0"]
    lab.set_cable("d1", up=True)
    lab.until_master("d1")


def test_a_short_link_failure_causes_no_failover(lab: Lab) -> None:
    lab.start("d1", OURS, "interface_up_down_delays {\n    eth0 1.5\n}\n", instance(interval=1))
    lab.until_master("d1")
    for _ in range(3):
        lab.set_cable("d1", up=False)
        lab.set_cable("d1", up=True)
    lab.holds_for(lambda: lab.holders() == ["d1"], seconds=2, what="d1 keeps the VIP")
    assert [t["new"] for t in lab.daemons["d1"].instance("VI_1")["transitions"]] == ["BACKUP", "MASTER"]
    lab.set_cable("d1", up=False)
    lab.until(lambda: lab.holders() == [], what="the VIP is removed")


def test_the_log_has_the_reason_of_a_fault(lab: Lab, tmp_path: Path) -> None:
    users = "global_defs {\n    script_user root\n}\n"
    script = "vrrp_script fit {\n    script \"/bin/sh -c 'echo too bad >&2; exit 3'\"\n    timeout 60\n}\n"
    lab.start("d1", OURS, users, script, instance(more="track_script {\n        fit\n    }"))
    daemon = lab.daemons["d1"]
    lab.until(lambda: "Entering FAULT STATE" in daemon.log(), what="FAULT")
    cause = "tracked script failed: fit: exit status 3 after "
    (fault,) = daemon.instance("VI_1")["faults"]
    assert fault.startswith(cause)
    assert fault.endswith(" s")
    lab.until_logged("d1", " s: too bad")
    lab.until_logged("d1", f"(VI_1) a {cause}")
    (tracker,) = daemon.part("vrrp")["trackers"]
    assert (tracker["kind"], tracker["name"], tracker["state"]) == ("track_script", "fit", "fails")
    assert tracker["stderr"] == "too bad"


def test_init_file_overwrites_at_the_start_only(lab: Lab, tmp_path: Path) -> None:
    file = tmp_path / "number"
    block = f"track_file number {{\n    file {file}\n    init_file 7 overwrite\n}}\n"
    file.write_text("1")
    conf = block + instance(more="track_file {\n        number\n    }")
    lab.start("d1", OURS, conf)
    lab.until_master("d1")
    assert file.read_text() == "7\n"
    daemon = lab.daemons["d1"]
    assert daemon.instance("VI_1")["effective_priority"] == 107
    file.write_text("9")
    lab.until(lambda: daemon.instance("VI_1")["effective_priority"] == 109, what="the number counts")
    lab.reload("d1")
    lab.until(lambda: "Reload complete" in daemon.log(), what="reloaded")
    assert file.read_text() == "9"


def test_a_reload_creates_a_new_file_with_init_file(lab: Lab, tmp_path: Path) -> None:
    file = tmp_path / "number"
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    block = f"track_file number {{\n    file {file}\n    init_file 7\n}}\n"
    lab.reload("d1", block + instance(more="track_file {\n        number\n    }"))
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["effective_priority"] == 107, what="it counts")
    assert file.read_text() == "7\n"


def test_tracked_processes_in_a_network_namespace(lab: Lab, tmp_path: Path) -> None:
    program = tmp_path / "trackedprog"
    program.symlink_to("/bin/sleep")
    block = "vrrp_track_process p {\n    process trackedprog\n}\n"
    lab.start("d1", OURS, block, instance(more="track_process {\n        p\n    }"))
    daemon = lab.daemons["d1"]
    lab.until(lambda: "Entering FAULT STATE" in daemon.log(), what="FAULT")
    assert daemon.instance("VI_1")["faults"] == ["tracked process: p: none runs"]
    child = subprocess.Popen([program, "60"])
    try:
        lab.until_master("d1")
    finally:
        child.kill()
        child.wait()
    lab.until(lambda: lab.holders() == [], what="the VIP is removed")


@pytest.mark.parametrize(
    ("limits", "good"),
    [("", {1, 2}), ("quorum 2", {2}), ("quorum_max 1", {1}), ("quorum_max 0", {0}), ("param_match partial", {1, 2})],
)
def test_quorum_of_tracked_processes(lab: Lab, tmp_path: Path, limits: str, good: set[int]) -> None:
    """The priority depends on the number of processes: 0, 1, 2, 1 and 0."""
    path = tmp_path / "tprogram"
    path.symlink_to("/bin/sleep")
    block = f"vrrp_track_process p {{\n    process {path} 60\n    {limits}\n    weight 50\n}}\n"
    more = "track_process {\n        p\n    }"
    lab.start("d1", OURS, block, instance(priority=100, more=more))
    lab.until_master("d1")
    children: list[subprocess.Popen[bytes]] = []
    try:
        for count in (0, 1, 2, 1, 0):
            while len(children) < count:
                children.append(subprocess.Popen([path, "60"]))
            while len(children) > count:
                end(children.pop())
            wanted = 150 if count in good else 100
            lab.until(partial(advertises, lab, wanted), what=f"{count} processes: priority {wanted}")
    finally:
        for child in children:
            end(child)


def end(child: subprocess.Popen[bytes]) -> None:
    child.kill()
    child.wait()


def advertises(lab: Lab, wanted: int) -> bool:
    return lab.adverts("d1")[-1].priority == wanted
