"""The steps of which the rows in tests/topology/observe/test_alarms.py are made."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable
from operator import methodcaller
from pathlib import Path

import pytest

from tests.kernel.helpers.ipvs_modules import unload
from tests.topology.helpers.monitored_site import START_NGINX, VIP, MonitoredSite

Step = Callable[[MonitoredSite], object]
STOP = "systemctl stop pyvrrp"
STOP_NGINX = "kill $(cat /run/nginx.pid)"
SIGHUP = "kill -HUP $(cat /run/keepalived.pid)"


def on(names: str, script: str) -> Step:
    """Run a script on each of these machines, whose names are separated by spaces."""
    return lambda site: [site.run(name, script) for name in names.split()]


def hold(minutes: float) -> Step:
    return methodcaller("hold", minutes)


def power_off(names: str) -> Step:
    return methodcaller("power_off", names)


def start(name: str) -> Step:
    return methodcaller("start_daemon", name)


def until_master(name: str) -> Step:
    return methodcaller("until_master", name)


def until_metric(name: str, metric: str, value: int = 1) -> Step:
    return methodcaller("until_metric", name, metric, str(value))


def edit(names: str, pattern: str, replacement: str) -> Step:
    return methodcaller("edit", names, pattern, replacement)


def reload(names: str, pattern: str, replacement: str) -> Step:
    """Edit the files, and send SIGHUP."""

    def step(site: MonitoredSite) -> None:
        site.edit(names, pattern, replacement)
        for name in names:
            site.run(name, SIGHUP)
            site.until_metric(name, "pyvrrp_reloads_total")

    return step


def firewall(names: str, rule: str) -> Step:
    chain = "add table ip test; add chain ip test in { type filter hook input priority 0; }"
    return on(names, f"nft '{chain}; add rule ip test in {rule}'")


def unplug(port: str) -> Step:
    """The link stays up."""
    return on("switches", f"ip link set {port} nomaster")


def remove_targets(names: str) -> Step:
    return lambda site: [site.targets.remove(name) for name in names]


def start_monitoring_now(site: MonitoredSite) -> None:
    site.phases.clear()


def stop_prometheus(site: MonitoredSite) -> None:
    """Nothing is stored for twenty minutes."""
    targets, site.targets = site.targets, []
    site.hold(20)
    site.targets = targets


def take_vip(site: MonitoredSite) -> None:
    """A machine without a web server takes the VIP, and the client learns its MAC address."""
    site.run("switches", f"ip link set net192 address 02:00:00:00:00:99; ip address add {VIP}/24 dev net192")
    site.run("client", f"ip neighbor replace {VIP} lladdr 02:00:00:00:00:99 dev eth0")
    site.until_metric("a", "pyvrrp_address_conflict")


def flap(site: MonitoredSite) -> None:
    for _ in range(4):
        site.run("a", STOP_NGINX)
        site.until_master("b")
        site.run("a", START_NGINX)
        site.until_master("a")
        site.hold(1)


def kill_worker(site: MonitoredSite) -> None:
    site.run("b", f"kill -KILL {site.worker('b')}")


def keep_killing_worker(site: MonitoredSite) -> None:
    """The supervisor waits longer and longer before it starts the next one."""
    site.run("b", "for _ in $(seq 3000); do kill -KILL $(cat /run/vrrp.pid); sleep 0.1; done >/dev/null 2>&1 &")


def pause_master(site: MonitoredSite) -> None:
    site.counts_late_timers = True
    site.hold(2)
    pids = f"$(cat /run/keepalived.pid) {site.worker('a')}"
    site.run("a", f"kill -STOP {pids}; sleep 1.2; kill -CONT {pids}")


def open_connection(site: MonitoredSite) -> None:
    script = f"exec bash -c 'exec 3<>/dev/tcp/{VIP}/80; echo open; read'"
    client = subprocess.Popen(site.machines.command("client", script), stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    site.stack.enter_context(client)
    assert client.stdout.readline() == b"open\n"


def crowd_neighbors(site: MonitoredSite) -> None:
    """Active hosts take 900 of the 1,024 entries. Both directors report that, because they share the kernel."""
    if os.environ.get("UML") == "host":
        pytest.skip("the test fills a table of all namespaces, so it runs only in a guest kernel")
    site.run("a", "sysctl -w net.ipv4.neigh.eth1.base_reachable_time_ms=1000000")
    entry = "neighbor add 10.8.{}.{} lladdr 02:00:00:00:00:99 dev eth1 nud reachable\n"
    (site.folder / "hosts").write_text("".join(entry.format(*divmod(number, 256)) for number in range(900)))
    site.run("a", f"ip -batch {site.folder}/hosts")
    site.stack.callback(site.run, "a", "ip neighbor flush dev eth1")


def remove_ipvs(site: MonitoredSite) -> None:
    """The daemons start again on a kernel that cannot load the module."""
    if os.environ.get("UML") == "host":
        pytest.skip("the test removes modules, so it runs only in a guest kernel")
    on("b a", STOP)(site)
    unload()
    rule = Path("/etc/modprobe.d/pyvrrp-test.conf")
    rule.write_text("install ip_vs /bin/false\n")
    site.stack.callback(subprocess.run, ["modprobe", "ip_vs"], check=True)
    site.stack.callback(rule.unlink)
    site.start_daemon("a")
    site.until_master("a")
    site.start_daemon("b")
