"""File descriptors: many interfaces under a low limit, and a takeover when none is free."""

from __future__ import annotations

import itertools
import os
import resource
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyvrrp.observe.control import RefusedError, read_status
from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import Host, Net
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.normal_priority]

INTERFACES = 600
VIP6 = "2001:db8::100"


def subnet(number: int) -> str:
    return f"10.{number // 250}.{number % 250}"


@pytest.fixture(scope="module")
def joined() -> Iterator[tuple[Host, Host]]:
    """Two hosts. Interfaces with the same name are connected."""
    net = Net()
    try:
        one, two = net.add_host("one"), net.add_host("two")
        devices, peers = [], []
        for number in range(INTERFACES):
            devices.append(f"link add e{number} type veth peer name e{number} netns {two.namespace}")
            for lines, last in ((devices, 1), (peers, 2)):
                lines += [f"addr add {subnet(number)}.{last}/24 dev e{number}", f"link set e{number} up"]
        for host, lines in ((one, devices), (two, peers)):
            subprocess.run(["ip", "-n", host.namespace, "-batch", "-"], input="\n".join(lines), text=True, check=True)
        yield one, two
    finally:
        net.close()


def configuration(count: int, priority: int, version: int) -> str:
    return "".join(
        instance(
            f"V{number}",
            priority=priority,
            vrid=number % 250 + 1,
            device=f"e{number}",
            interval=1,
            version=version,
            vips=(f"{subnet(number)}.100/24",),
        )
        for number in range(count)
    )


def held(host: Host) -> int:
    return host.run("ip", "-o", "-4", "addr", check=False).count(".100/24 ")


@pytest.mark.parametrize("version", [pytest.param(2, marks=pytest.mark.release), 3])
def test_600_interfaces_with_1024_files(joined: tuple[Host, Host], tmp_path: Path, version: int) -> None:
    one, two = joined
    with (
        Daemon(OURS, one, tmp_path, configuration(INTERFACES, 150, version), open_files=1024) as master,
        Daemon(OURS, two, tmp_path, configuration(INTERFACES, 100, version), open_files=1024) as backup,
    ):
        until(lambda: (held(one), held(two)) == (INTERFACES, 0), "all addresses are on the one", within=60)
        master.stop()
        until(lambda: (held(one), held(two)) == (0, INTERFACES), "all addresses are on the other", within=60)
        backup.stop()
        assert held(two) == 0
        for daemon in (master, backup):
            assert "open files" not in daemon.log()
            assert "Traceback" not in daemon.log()


def test_instances_without_a_socket_are_logged_once(joined: tuple[Host, Host], tmp_path: Path) -> None:
    """Instances without a socket are in FAULT state, the others work."""
    one, _ = joined
    with Daemon(OURS, one, tmp_path, configuration(60, 150, 3), open_files=64) as daemon:
        until(lambda: held(one) > 10, "some addresses are there")
        until(lambda: daemon.instance("V59")["state"] == "FAULT", "the last instance has no socket")
        assert "limit of 64 open files" in daemon.log()
        daemon.reload()
        until(lambda: "reload" in daemon.log().lower(), "the configuration is read again")
        assert daemon.instance("V59")["state"] == "FAULT"
        assert daemon.log().count("limit of 64 open files") == 1
        assert "Traceback" not in daemon.log()
        daemon.stop()
        assert held(one) == 0


@pytest.mark.parametrize("address", [VIP, VIP6])
def test_takeover_without_a_free_file(lab: Lab, address: str) -> None:
    length = 64 if ":" in address else 24
    conf = [instance(priority=priority, vips=(f"{address}/{length}",)) for priority in (150, 100)]
    lab.start("d1", OURS, conf[0])
    lab.until_master("d1", address)
    lab.start("d2", OURS, conf[1])
    lab.until_backup("d2")
    worker = (lab.directory / "d2.vrrp.pid").read_text().strip()
    subprocess.run(["prlimit", "--pid", worker, "--nofile=3:3"], check=True)
    killed = lab.kill("d1")
    lab.until(lambda: lab.hosts["d2"].holds(address), what="d2 holds the address")
    lab.until(lambda: lab.garps("d2", address, since=killed), what="d2 announces the address")
    assert "Traceback" not in lab.daemons["d2"].log()


def test_the_first_status_needs_only_the_file_of_its_connection(lab: Lab, state_directory: Path) -> None:
    """The supervisor then imports its modules, with a spare file descriptor."""
    lab.start("d1", OURS, instance(priority=150))
    lab.until(lambda: list(state_directory.glob("*/events-*.jsonl")), what="the work after the start is done")
    pid = lab.daemons["d1"].pid
    listings: list[set[int]] = [set()]

    def has_the_same_files() -> bool:
        listings.append(set(map(int, os.listdir(f"/proc/{pid}/fd"))))
        return listings[-1] == listings[-2]

    def answers() -> bool:
        try:
            return read_status(f"/run/pyvrrp/{pid}.sock").daemon.pid == pid
        except RefusedError:  # the daemon has just opened another file
            return False

    lab.until(has_the_same_files, lasting=1, what="the writer of the events has ended")
    free = next(number for number in itertools.count() if number not in listings[-1])
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (free + 1, resource.prlimit(pid, resource.RLIMIT_NOFILE)[1]))
    lab.until(answers, what="the daemon answers")
