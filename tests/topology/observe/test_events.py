"""`pyvrrp events` shows what happened and why."""

from __future__ import annotations

import json
import signal
import subprocess
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from tests.topology.helpers.commands import events
from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = pytest.mark.root

SCRIPT = """global_defs {{
    script_user root
}}
vrrp_script fit {{
    script "/bin/sh -c 'test ! -e {file} || {{ echo broken; exit 3; }}'"
    interval 0.2
    timeout 60
    weight -100
}}
"""
TRACKED = "track_script {\n        fit\n    }"
SERVICE = f"""virtual_server {VIP} 80 {{
    delay_loop 1
    lb_algo rr
    lb_kind NAT
    protocol TCP
    real_server 192.0.2.1 81 {{
        TCP_CHECK {{
            connect_timeout 1
            retry 0
        }}
    }}
}}
"""


def test_an_event_shows_its_causes(lab: Lab, tmp_path: Path) -> None:
    broken = tmp_path / "broken"
    more = f"{TRACKED}\n    down_timer_adverts 15"  # later it must stay BACKUP, even if d2 pauses
    lab.start("d1", OURS, SCRIPT.format(file=broken), instance(priority=150, more=more), SERVICE)
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100))
    lab.until_backup("d2")
    broken.touch()
    lab.until_master("d2")
    daemon = lab.daemons["d1"]
    lab.until(lambda: "MASTER to BACKUP" in [event["text"] for event in events(daemon, "VI_1")], what="the event")
    states = [event for event in events(daemon, "VI_1") if event["kind"] == "state"]
    assert [event["text"] for event in states] == ["INIT to BACKUP", "BACKUP to MASTER", "MASTER to BACKUP"]
    because = states[-1]["causes"]
    assert because[:-1] == [
        "there was an advertisement of higher priority: 192.0.2.2, priority 100",
        "the priority of VI_1 changed from 150 to 50",
        "a tracker lowers the priority by 100: track_script fit fails",
    ]
    assert because[-1].startswith("the script ended with exit status 3 after")

    def last_quorum() -> dict[str, Any]:
        return [{}, *(event for event in events(daemon, VIP) if event["kind"] == "quorum")][-1]

    lab.until(lambda: last_quorum().get("state") == "DOWN", what="the first check fails")
    quorum = last_quorum()
    assert quorum["causes"][1] == f"192.0.2.1:81 went DOWN in the pool of {VIP}:80"
    assert "connection refused" in quorum["causes"][2]


def states_in(found: Iterable[dict[str, Any]]) -> Iterator[str]:
    """A busy machine adds events about pauses of the master."""
    return (event["state"] for event in found if event["kind"] != "pause")


def test_events_survive_a_crash_and_follow_continues(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    socket = lab.daemons["d1"].socket
    lab.until(lambda: len([*states_in(events(lab.daemons["d1"], "VI_1"))]) == 2, what="events")
    follow = subprocess.Popen(
        [str(BIN / "pyvrrp"), "events", "VI_1", "--follow", "--json", "--socket", socket], stdout=subprocess.PIPE
    )
    try:
        assert follow.stdout is not None
        followed = states_in(map(json.loads, follow.stdout))
        seen = [*islice(followed, 2)]
        lab.daemons["d1"].kill()
        lab.start("d1", OURS, instance(priority=150))
        seen += islice(followed, 3)
        assert seen == ["BACKUP", "MASTER", "STOP", "BACKUP", "MASTER"]
        follow.send_signal(signal.SIGINT)
        assert follow.wait(60) == 0
    finally:
        follow.kill()
        follow.communicate()
    assert [*states_in(events(lab.daemons["d1"], "VI_1"))] == seen


def test_changes_by_a_reload_stand_between_its_beginning_and_its_end(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    daemon = lab.daemons["d1"]
    lab.reload("d1", instance(priority=120))
    wanted = {"reload complete", "priority 150 to 120"}  # from two processes
    lab.until(lambda: wanted <= {event["text"] for event in events(daemon)}, what="events")
    found = events(daemon)
    assert [event["at"] for event in found] == sorted(event["at"] for event in found)
    texts = [event["text"] for event in found]
    begin, end = texts.index("reload begins"), texts.index("reload complete")
    (change,) = (place for place, event in enumerate(found) if event["kind"] == "priority")
    assert begin < change < end
    assert "a reload began" in found[change]["causes"]


def test_the_daemon_works_with_a_full_disk(lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    disk = tmp_path / "disk"
    disk.mkdir()
    monkeypatch.setenv("STATE_DIRECTORY", str(disk))
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64k", "tmpfs", disk], check=True)
    try:
        (disk / "other").write_bytes(bytes(65536))
        lab.start("d1", OURS, instance(priority=150))
        lab.until_master("d1")
        daemon = lab.daemons["d1"]
        problem = f"cannot write events to {disk}"
        lab.until(lambda: problem in daemon.log(), what="the log line")
        (disk / "other").unlink()
        daemon.reload()
        lab.until(lambda: any(event["kind"] == "reload" for event in events(daemon)), what="events")
        assert [*states_in(events(daemon, "VI_1"))] == ["BACKUP", "MASTER"]
        assert daemon.log().count(problem) == 1
    finally:
        lab.daemons["d1"].kill()
        subprocess.run(["umount", disk], check=True)


def test_two_masters_are_reported_with_the_reason(lab: Lab) -> None:
    for name, password in (("d1", "one"), ("d2", "two")):
        lab.start(name, OURS, instance(version=2, interval=1, password=password))
    both = (
        "192.0.2.1 (this director) and 192.0.2.2 advertise, and neither yields: we refuse its advertisements: password"
    )
    daemon = lab.daemons["d1"]
    lab.until(
        lambda: (daemon.instance("VI_1")["second_master"] or "").startswith(both),
        what="pyvrrp show reports it",
    )
    lab.until_logged("d1", "(VI_1) two masters: 192.0.2.1 (priority 100, this director) and 192.0.2.2")

    def kinds() -> list[str]:
        return [event["kind"] for event in events(daemon, "VI_1") if event["kind"] in ("refused", "two masters")]

    lab.until(lambda: kinds() == ["refused", "two masters"], what="the events")
    lab.stop("d2")
    lab.until(lambda: kinds() == ["refused", "two masters", "two masters"], what="one master is left")
