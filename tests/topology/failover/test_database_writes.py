"""In front of a real database, each command refuses, or loses no more writes than stopping keepalived does.

Each layout runs the whole table on one site, while a client writes to the VIP. Each incident runs twice: with the files
of `pyvrrp init`, and with keepalived and a common check.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from enum import Enum
from pathlib import Path
from shlex import quote
from typing import Any

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS, PROGRAMS
from tests.topology.helpers.database_incidents import (
    ADDRESSES,
    FILE,
    VIP,
    IncidentSite,
    burst,
    changed_password,
    hanging_patroni,
)
from tests.topology.helpers.databases import Database, MariaDB, PostgreSQL, Redis
from tests.topology.helpers.machines import Machines
from tests.topology.helpers.patroni import Patroni
from tests.topology.helpers.writer import Writer
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.keepalived, pytest.mark.normal_priority]

GUIDE = (Path(__file__).parents[3] / "docs/replace-keepalived.md").read_text()
GO_BACK = (Path(__file__).parents[3] / "docs/reference/go-back.md").read_text()
DATABASE = "in front of a database"
NO_SUCCESSOR = "would not take over"
"""The texts of refusals."""
SLACK_SECONDS = 10


class Layout(Enum):
    FOLLOWS = "follows"
    """The VIP follows the primary, with the files of `pyvrrp init --service`."""
    DUAL = "dual"
    """Two masters, with the same files."""
    PROMOTES = "promotes"
    """`notify_master` promotes the replica."""


class DatabaseSite:
    """Two directors with a database each, and a client. `master` is the director that should have the VIP."""

    def __init__(self, kind: type[Database], layout: Layout, directory: Path, stack: ExitStack) -> None:
        self.layout, self._directory = layout, directory
        self.machines = Machines(directory, {name: [address] for name, address in ADDRESSES.items()}, stack)
        self.master, self.backup, self.client = (kind(self.machines, name) for name in ADDRESSES)
        self.master.create()
        self.backup.create(primary=ADDRESSES[self.master.name])
        if layout is Layout.DUAL:
            assert isinstance(self.master, MariaDB)
            assert isinstance(self.backup, MariaDB)
            self.master.make_dual_master(self.backup, ADDRESSES[self.backup.name])
        self._write_files()
        self.writer = stack.enter_context(Writer(self.client, VIP))
        self._lost: set[int] = set()

    def _write_files(self) -> None:
        files = f"{FILE} {self._directory / self.backup.name}/keepalived.conf"
        self.master.run(f"pyvrrp init {files} --interface eth0 --vip {VIP}/24 --service {self.master.service}")
        (remove_keywords,) = re.findall(r"(sed -i -E .*auth_hmac.*) keepalived.conf.new", GO_BACK)
        for director in (self.master, self.backup):
            director.run(f"{remove_keywords} {FILE}")
            director.run(f"sed -i 's/down_timer_adverts 15/down_timer_adverts 30/' {FILE}")  # a stall must not promote
            # In a PID namespace, keepalived cannot track processes.
            director.run(rf"sed -i '/track_process.*{{/,/}}/d' {FILE}")
            if self.layout is Layout.PROMOTES:
                script = f"#!/bin/sh\nPATH=$PATH:/usr/sbin\n{director.promote_command}"
                director.run(f"echo {quote(script)} > /var/lib/promote; chmod 755 /var/lib /var/lib/promote")
                director.run(rf"sed -i '/^vrrp_script/,/^}}/d; /track_script {{/,/}}/d' {FILE}")
                director.run(f"sed -i '/nopreempt/a notify_master /var/lib/promote' {FILE}")

    # ---- what the test sees

    def holders(self) -> list[str]:
        return [one.name for one in (self.master, self.backup) if f" {VIP}/" in one.run("ip -o address show eth0")]

    def until_served(self) -> None:
        name = self.master.name
        until(lambda: self.holders() == [name], f"only {name} has the VIP", within=60, describe=self.logs)
        self.writer.until_writing()

    def count_lost(self) -> int:
        """Wait until the client writes again. Returns how many writes were lost since the last call."""
        self.until_served()
        if self.layout is Layout.DUAL:  # the last writes of the old master may still be on their way
            assert isinstance(self.master, MariaDB)
            assert isinstance(self.backup, MariaDB)
            position = self.backup.sql("select @@gtid_binlog_pos")
            self.master.sql(f"select master_gtid_wait('{position}', 30)")
        lost = self.writer.missing() - self._lost
        self._lost |= lost
        return len(lost)

    def until_connected(self) -> None:
        """Wait until the master knows the state in which the backup stays."""
        wanted = "FAULT" if self.layout is Layout.FOLLOWS else "BACKUP"

        def is_known() -> bool:
            others = json.loads(self.master.run("pyvrrp show --json"))["other_directors"] or ()
            return any(other["is_there"] and [i["state"] for i in other["instances"]] == [wanted] for other in others)

        until(is_known, f"the master knows that the backup is {wanted}", within=60, describe=self.logs)

    def logs(self) -> str:
        return "".join(f"\n{log.name}:\n{log.read_text()}" for log in self._directory.glob("*.log"))

    # ---- steps

    def start_keepalived(self, director: Database) -> None:
        log = self._directory / f"keepalived-{director.name}.log"
        director.run(f"{PROGRAMS[KEEPALIVED]} -n -l > {log} 2>&1 &")
        until(lambda: "Startup complete" in log.read_text(), f"keepalived runs on {director.name}", describe=self.logs)

    def expect_takeover(self) -> None:
        self.master, self.backup = self.backup, self.master

    def rebuild_replica(self) -> None:
        """After a promotion, the old primary must become a replica. It is down meanwhile."""
        if self.layout is Layout.PROMOTES:
            self.backup.stop()
            self.backup.run(f"rm -rf /var/lib/dump.rdb {PostgreSQL.DATA}")
            self.backup.create(primary=ADDRESSES[self.master.name])

    def pyvrrp(self, director: Database, command: str, refusal: str = "") -> None:
        """Run a command that must succeed, or refuse with this text."""
        line = self.machines.command(director.name, f"pyvrrp {command}")
        done = subprocess.run(line, capture_output=True, text=True, check=False, timeout=120)
        assert done.returncode == (1 if refusal else 0), done.stdout + done.stderr + self.logs()
        assert refusal in " ".join(done.stderr.split())


def stop_keepalived(site: DatabaseSite) -> None:
    """The control. A VIP that follows the primary has no other place, so it returns with keepalived."""
    stopped = site.master
    stopped.run("systemctl stop keepalived")
    if site.layout is not Layout.FOLLOWS:
        site.expect_takeover()
        site.until_served()
        site.rebuild_replica()
    site.start_keepalived(stopped)


def replace_keepalived(site: DatabaseSite) -> None:
    """Use the commands of the guide, in the order of the page about databases if a script promotes."""
    # The machines have no systemd. So doctor would report keepalived as a stray process, and nothing can be disabled.
    (line,) = re.findall(
        r"^pyvrrp doctor --before-start && (systemctl disable --now keepalived.*)", GUIDE, re.MULTILINE
    )
    line = line.replace("disable --now", "stop")
    if site.layout is Layout.PROMOTES:
        site.backup.run("systemctl stop keepalived")
        site.master.run(line)
        site.until_served()
        site.backup.run(line)
        return
    site.backup.run(line)
    site.master.run(line)
    if site.layout is Layout.DUAL:  # either one can win, if the start is quicker than the takeover
        until(lambda: len(site.holders()) == 1, "one director has the VIP", lasting=7)
        if site.holders() == [site.backup.name]:
            site.expect_takeover()


def reload(site: DatabaseSite) -> None:
    for director in (site.backup, site.master):
        director.run(f"sed -i '/nopreempt/a keep_connections' {FILE}")
        site.pyvrrp(director, "reload")


def restart(site: DatabaseSite) -> None:
    site.pyvrrp(site.master, "restart")


def start(site: DatabaseSite) -> None:
    site.backup.run("systemctl stop pyvrrp && systemctl start pyvrrp")
    site.until_connected()


def failover_test(site: DatabaseSite) -> None:
    site.pyvrrp(site.master, "failover --test --force", refusal=DATABASE)


def drain(site: DatabaseSite) -> None:
    site.pyvrrp(site.master, "failover --drain 10s --force", refusal=DATABASE)


def failover(site: DatabaseSite) -> None:
    if site.layout is Layout.FOLLOWS:
        site.pyvrrp(site.master, "failover", refusal=NO_SUCCESSOR)
    else:
        assert site.backup.is_primary() is (site.layout is Layout.DUAL), "an earlier command has promoted the replica"
        site.pyvrrp(site.master, "failover")
        site.expect_takeover()


def resume_with_drain(site: DatabaseSite) -> None:
    site.pyvrrp(site.backup, "resume --drain 10s", refusal=DATABASE)


def resume(site: DatabaseSite) -> None:
    site.pyvrrp(site.backup, "resume")


COMMANDS: tuple[Callable[[DatabaseSite], None], ...] = (
    replace_keepalived,
    reload,
    restart,
    start,
    failover_test,
    drain,
    failover,
    resume_with_drain,
    resume,
)


def play_table(site: DatabaseSite) -> None:
    site.start_keepalived(site.master)
    site.until_served()
    site.start_keepalived(site.backup)
    stop_keepalived(site)
    control = site.count_lost()
    for command in COMMANDS:
        command(site)
        assert site.count_lost() <= control, command.__name__


def allow_a_drain(site: DatabaseSite) -> None:
    site.rebuild_replica()
    site.until_connected()
    site.master.run("pyvrrp failover --drain 5m --allow-database > /dev/null 2>&1 &")
    site.expect_takeover()
    until(site.master.is_primary, "the replica is promoted", within=60, describe=site.logs)


@pytest.fixture
def site(kind: type[Database], layout: Layout, tmp_path: Path) -> Iterator[DatabaseSite]:
    with ExitStack() as stack:
        yield DatabaseSite(kind, layout, tmp_path, stack)


def before_release(*values: object) -> Any:
    return pytest.param(*values, marks=pytest.mark.release)


@pytest.mark.parametrize(
    ("kind", "layout"),
    [
        (Redis, Layout.FOLLOWS),
        (Redis, Layout.PROMOTES),
        before_release(PostgreSQL, Layout.FOLLOWS),
        before_release(PostgreSQL, Layout.PROMOTES),
        before_release(MariaDB, Layout.FOLLOWS),
        before_release(MariaDB, Layout.DUAL),
    ],
)
def test_no_command_loses_more_writes_than_stopping_keepalived(site: DatabaseSite) -> None:
    play_table(site)
    if site.layout is Layout.PROMOTES:
        allow_a_drain(site)
        assert site.count_lost() > 0  # so the refusal is needed, and the client notices a loss


@pytest.mark.release
@pytest.mark.parametrize(("kind", "layout"), [(Redis, Layout.FOLLOWS)])
def test_the_same_with_sentinel_which_then_chooses_another_primary(site: DatabaseSite) -> None:
    settings = f"sentinel monitor shop {ADDRESSES[site.master.name]} 6379 1\nsentinel down-after-milliseconds shop 5000"
    site.client.run(f"echo {quote(settings)} > sentinel.conf; redis-server sentinel.conf --sentinel --daemonize yes")
    play_table(site)
    site.master.stop()
    site.expect_takeover()
    assert site.count_lost() == 0
    site.backup.start()  # as a primary, until Sentinel notices it
    until(lambda: not site.backup.is_primary(), "Sentinel has made the old primary a replica", within=120)
    assert site.count_lost() == 0


@pytest.mark.parametrize(
    ("incident", "kind"),
    [
        (burst, Redis),
        *(before_release(burst, kind) for kind in (PostgreSQL, MariaDB)),
        *(before_release(changed_password, kind) for kind in (Redis, PostgreSQL, MariaDB)),
        before_release(hanging_patroni, Patroni),
    ],
)
def test_no_incident_does_more_damage_than_with_keepalived(
    incident: Callable[[IncidentSite], None], kind: type[Database], tmp_path: Path
) -> None:
    damage = {}
    for program in (KEEPALIVED, OURS):
        (tmp_path / program).mkdir()
        with ExitStack() as stack:
            damage[program] = IncidentSite(kind, program, tmp_path / program, stack).play(incident)
    sys.stdout.write(f"{damage}\n")
    assert damage[OURS].lost_writes <= damage[KEEPALIVED].lost_writes
    assert damage[OURS].longest_pause <= damage[KEEPALIVED].longest_pause + SLACK_SECONDS
