"""A reload with SIGHUP does not disturb what did not change."""

from __future__ import annotations

import contextlib
import itertools
import os
import time
from pathlib import Path

import pytest

from tests.topology.helpers.commands import until_reloaded
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import VIP, Lab, instance, master_down

pytestmark = pytest.mark.root

OTHER = "192.0.2.101"


def elect(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100))
    lab.until_backup("d2")


def test_a_master_stays_master_and_takes_a_new_address(lab: Lab) -> None:
    elect(lab)
    garps = len(lab.garps("d1"))
    # The backup first, as an administrator does it. From then on, it sees different addresses.
    both = (f"{VIP}/24", f"{OTHER}/24")
    reloaded = lab.reload("d1", instance(priority=150, vips=both))
    lab.until(lambda: lab.holders(OTHER) == ["d1"], what="d1 has the new address")
    lab.until(lambda: lab.garps("d1", OTHER), what="gratuitous ARP is sent")
    until_reloaded(lab, "d1")

    assert lab.hosts["d1"].holds(VIP)
    assert lab.daemons["d1"].log().count("Entering MASTER STATE") == 1
    assert garps >= 5
    times = [advert.at for advert in lab.adverts("d1", since=reloaded - 0.3)]
    longest = max(later - earlier for earlier, later in itertools.pairwise(times))
    assert longest < 0.3, "no advertisement was missed"
    assert {advert.priority for advert in lab.adverts("d1")} == {150}
    assert lab.adverts("d1")[-1].addresses == (VIP, OTHER)


def test_a_reload_without_changes_does_nothing(lab: Lab) -> None:
    elect(lab)
    before = lab.daemons["d1"].instance("VI_1")["since"]
    lab.reload("d1")
    lab.reload("d2")
    until_reloaded(lab, "d1")
    until_reloaded(lab, "d2")
    lab.holds_for(lambda: lab.holders() == ["d1"], seconds=0.6, what="d1 keeps the VIP")
    assert not lab.adverts("d2")
    assert lab.daemons["d1"].instance("VI_1")["since"] == before


def test_a_removed_instance_releases_its_addresses(lab: Lab) -> None:
    elect(lab)
    second = instance("VI_2", priority=150, vrid=52, vips=(f"{OTHER}/24",))
    lab.reload("d1", instance(priority=150), second)
    lab.until(lambda: lab.holders(OTHER) == ["d1"], what="the new instance becomes master")
    lab.reload("d1", instance(priority=150))
    lab.until(lambda: not lab.holders(OTHER), what="the address of the removed instance is gone")
    assert lab.adverts("d1", vrid=52)[-1].priority == 0
    assert lab.holders() == ["d1"]
    assert not lab.adverts("d2")


def test_an_unusable_configuration_changes_nothing(lab: Lab) -> None:
    elect(lab)
    lab.daemons["d1"].conf.unlink()
    lab.reload("d1")
    until_reloaded(lab, "d1", "refused")
    lab.holds_for(lambda: lab.holders() == ["d1"], seconds=0.6, what="d1 keeps the VIP")
    assert not lab.adverts("d2")


def changing(number: int) -> str:
    """A configuration that differs each time in instances, scripts and checks."""
    script = f"vrrp_script s {{\nscript /bin/true\ninterval {1 + number % 3}\n}}\n"
    tracking = "track_script {\ns\n}\n"
    servers = "".join(
        f"real_server 127.0.{pool}.{server} 9 {{\nweight {1 + number % 7}\nTCP_CHECK {{\nconnect_timeout 1\n}}\n}}\n"
        for pool in range(40)
        for server in range(3 + number % 2)
    )
    pool = f"virtual_server {VIP} 80 {{\ndelay_loop 60\nlb_algo rr\nlb_kind NAT\nprotocol TCP\n{servers}}}\n"
    vips = (f"{VIP}/24", f"192.0.2.{110 + number % 5}/24")
    return script + instance(priority=100 + number % 9, vips=vips, more=tracking) + pool


def belongings(lab: Lab) -> dict[int, tuple[int, int]]:
    """Private memory in MiB and number of open files, for each process of the daemon."""
    found = {}
    for pid in lab.hosts["d1"].processes():
        with contextlib.suppress(OSError):
            status = Path(f"/proc/{pid}/status").read_text(encoding="ascii").splitlines()
            if b"pyvrrp" in Path(f"/proc/{pid}/cmdline").read_bytes():
                anonymous = next(line.split()[1] for line in status if line.startswith("RssAnon:"))
                found[pid] = int(anonymous) // 1024, len(os.listdir(f"/proc/{pid}/fd"))
    return found


def test_many_reloads_leak_neither_memory_nor_files(lab: Lab) -> None:
    looks: list[dict[int, tuple[int, int]]] = []

    def reload_often(first: int, last: int) -> None:
        for number in range(first, last):
            done = lab.daemons["d1"].log().count("Reload complete")
            lab.reload("d1", changing(number))
            lab.until(lambda: lab.daemons["d1"].log().count("Reload complete") > done, what=f"{number}")  # noqa: B023

    def look() -> bool:
        looks.append(belongings(lab))
        return len(looks[-1]) == 4  # supervisor, two workers, script starter

    lab.start("d1", OURS, changing(0))
    lab.until_master("d1")
    reload_often(1, 16)
    lab.until(look, what="no script is being started")
    before = looks[-1]
    reload_often(16, 46)
    lab.until(look, what="no script is being started")
    after = looks[-1]
    assert after.keys() == before.keys(), "no process was replaced"
    for pid, (memory, files) in before.items():
        # If the daemon kept all 30 configurations (0.4 MiB each), it would be 12 MiB.
        assert after[pid][0] - memory < 6, (before, after)
        assert after[pid][1] <= files + 4, (before, after)


def test_a_reload_does_not_restart_the_master_down_timer(lab: Lab) -> None:
    """keepalived restarts it."""
    lab.start("d1", OURS, instance(priority=150, interval=1))
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100, interval=1))
    lab.until_backup("d2")
    seen = len(lab.adverts("d1"))
    lab.until(lambda: len(lab.adverts("d1")) > seen, what="d2 receives d1's advertisements")
    lab.kill("d1")
    last = lab.adverts("d1")[-1].at
    wait = master_down(100, interval=1)
    lab.until(lambda: time.time() - last > wait / 2, what="half of the wait is over")
    reloaded = lab.reload("d2", instance(priority=100, interval=1, vips=(f"{VIP}/24", f"{OTHER}/24")))
    lab.until(lambda: lab.adverts("d2"), what="d2 takes over")
    assert lab.adverts("d2")[0].at < reloaded + wait
    assert lab.adverts("d2")[0].addresses == (VIP, OTHER)


def test_a_reload_keeps_the_schedule_of_tracked_scripts(lab: Lab, tmp_path: Path) -> None:
    """An unchanged script keeps its schedule and its numbers of successes and failures."""
    runs, flag = tmp_path / "runs", tmp_path / "flag"
    script = tmp_path / "script"
    script.write_text(f"#!/bin/sh\ndate +%s.%N >> {runs}\ntest -e {flag}\n")
    script.chmod(0o755)
    flag.touch()
    text = (
        f"global_defs {{\nscript_user root\n}}\nvrrp_script s {{\nscript {script}\ninterval 3\nfall 2\nweight -50\n}}\n"
    )
    more = "track_script {\ns\n}\n"
    lab.start("d1", OURS, text, instance(priority=150, more=more))
    lab.until_master("d1")

    def times() -> list[float]:
        return [float(line) for line in runs.read_text().split()]

    lab.until(lambda: len(times()) >= 2, what="it has run twice")
    flag.unlink()
    lab.until(lambda: len(times()) == 3, what="it has failed once")
    for vips in ((f"{VIP}/24", f"{OTHER}/24"), (f"{VIP}/24",)):
        lab.reload("d1", text, instance(priority=150, more=more, vips=vips))
        until_reloaded(lab, "d1")
        lab.until(lambda v=vips: len(lab.adverts("d1")[-1].addresses) == len(v), what="reloaded")  # type: ignore[misc]
    lab.until(lambda: lab.adverts("d1")[-1].priority == 100, what="the second failure counts")
    for earlier, later in itertools.pairwise(times()):
        assert 1.5 < later - earlier < 4.5


def test_the_last_instance_is_deleted_as_any_other(lab: Lab) -> None:
    elect(lab)
    daemon = lab.daemons["d1"]
    lab.reload("d1", "global_defs {\n}\n")
    until_reloaded(lab, "d1")
    lab.until_logged("d1", "(VI_1) Entering DELETED STATE")
    assert "Entering STOP" not in daemon.log()
    assert not lab.hosts["d1"].holds(VIP)
    lab.reload("d1", instance(priority=150))
    lab.until_master("d1")
