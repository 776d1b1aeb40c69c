"""Start, reload and stop of the daemon, and errors at the start."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import BIN, OURS, PROGRAMS
from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = pytest.mark.root

PYVRRPD = str(BIN / OURS)


def files(lab: Lab, name: str = "d1") -> list[str]:
    """Options for a configuration and pid files in the directory."""
    base = str(lab.directory / name)
    return ["-G", "-f", f"{base}.conf", "-p", f"{base}.pid", "-r", f"{base}.vrrp.pid", "-c", f"{base}.checkers.pid"]


def pid(lab: Lab, name: str, role: str = "") -> int:
    return int((lab.directory / f"{name}.{role}{'.' if role else ''}pid").read_text())


def write(lab: Lab, *conf: str, name: str = "d1") -> None:
    (lab.directory / f"{name}.conf").write_text("".join(conf))


def call(lab: Lab, *arguments: str, inside: bool = True) -> subprocess.CompletedProcess[str]:
    """Run pyvrrpd until it ends, or until the daemon runs in the background."""
    command = [PYVRRPD, *arguments]
    if inside:
        command = lab.hosts["d1"].command(*command)
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)


def test_from_start_to_stop(lab: Lab) -> None:
    lab.start("d1", OURS, instance())
    supervisor, worker = pid(lab, "d1"), pid(lab, "d1", "vrrp")
    assert supervisor == lab.daemons["d1"].pid
    lab.until(lambda: sorted(lab.hosts["d1"].processes()) == sorted([supervisor, worker]), what="two processes")
    assert not (lab.directory / "d1.checkers.pid").exists(), "nothing to check, no worker"
    lab.until_master("d1")
    lab.stop("d1")
    assert not lab.hosts["d1"].processes()
    assert not lab.hosts["d1"].holds(VIP)
    assert not list(lab.directory.glob("*.pid"))
    assert not Path(f"/run/pyvrrp/{supervisor}.sock").exists()


def test_only_modules_that_vrrp_needs_are_imported(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    """Python prints all imports of both processes on standard error."""
    monkeypatch.setenv("PYTHONPROFILEIMPORTTIME", "1")
    lab.start("d1", OURS, instance())
    loaded = set(re.findall(r"^import time: +\d+ \| +\d+ \| +(\S+)$", lab.daemons["d1"].log(), re.MULTILINE))
    assert {"asyncio", "pyvrrp.workers.vrrp.performer", "pyvrrp.daemon.supervisor"} <= loaded
    roots = {module.partition(".")[0] for module in loaded}
    # asyncio tries to import ssl, which fails. A successful import would load _ssl.
    assert not roots & {"typer", "pydantic", "click", "rich", "scapy", "pyroute2", "_ssl", "asyncio_dgram"}
    assert not [module for module in loaded if module.startswith("pyvrrp.workers.checkers.")]


def test_a_reload_refuses_a_damaged_file(lab: Lab) -> None:
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    worker = pid(lab, "d1", "vrrp")
    cut = instance().rsplit("}", 2)[0]
    lab.reload("d1", cut)
    lab.until(lambda: "Reload refused" in lab.daemons["d1"].log(), what="the refusal")
    said = lab.daemons["d1"].show()["daemon"]
    assert "the running configuration stays" in said["last_reload"]
    assert lab.hosts["d1"].holds(VIP)
    assert pid(lab, "d1", "vrrp") == worker
    lab.reload("d1", instance(priority=120))
    lab.until(lambda: "Reload complete" in lab.daemons["d1"].log(), what="the repaired file")
    assert lab.daemons["d1"].instance("VI_1")["priority"] == 120
    assert lab.hosts["d1"].holds(VIP)


def test_an_instance_waits_for_its_interface(lab: Lab) -> None:
    """The interface is created late, deleted, created with another index, and renamed twice."""
    host = lab.hosts["d1"]
    lab.start("d1", OURS, instance(device="late0", vips=(f"{VIP}/24",)))
    lab.until(lambda: "Entering FAULT STATE" in lab.daemons["d1"].log(), what="the instance waits in FAULT")
    lab.until_logged("d1", "an interface is missing: late0")

    def create() -> None:
        lab.net.plug(host, "late0", "br0")
        host.add_address("late0", "203.0.113.1/24")
        host.set_link("late0", up=True)
        lab.until_master("d1")

    create()
    host.netlink.link("del", index=host.index("late0"))
    lab.until(lambda: not host.holds(VIP), what="it is gone")
    create()
    index = host.index("late0")
    for name in ("other0", "late0"):
        host.netlink.link("set", index=index, state="down")
        host.netlink.link("set", index=index, ifname=name)
        host.netlink.link("set", index=index, state="up")
        if name == "other0":
            lab.until(lambda: lab.daemons["d1"].instance("VI_1")["state"] == "FAULT", what="renamed away")
    lab.until_master("d1")
    lab.reload("d1", instance(device="late0", priority=120))
    lab.until(lambda: "Reload complete" in lab.daemons["d1"].log(), what="a reload that changes the priority")


def test_a_reload_refuses_a_missing_interface(lab: Lab) -> None:
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    lab.reload("d1", instance(device="eth7"))
    lab.until(lambda: "Reload refused" in lab.daemons["d1"].log(), what="the refusal")
    assert "eth7 does not exist" in lab.daemons["d1"].show()["daemon"]["last_reload"]
    assert lab.hosts["d1"].holds(VIP)


def test_a_killed_worker_is_replaced_and_stays_master(lab: Lab) -> None:
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    old = pid(lab, "d1", "vrrp")
    os.kill(old, signal.SIGKILL)
    lab.until(lambda: _worker(lab) not in (None, old), what="a new worker")
    lab.until(lambda: _restarts(lab) == 1, what="one restart is reported")
    lab.until_master("d1")
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["state"] == "MASTER", what="MASTER")


def _worker(lab: Lab) -> int | None:
    text = (lab.directory / "d1.vrrp.pid").read_text().strip()
    return int(text) if text else None


def _restarts(lab: Lab) -> int:
    return int(lab.daemons["d1"].show()["daemon"]["workers"][0]["restarts"])


def test_a_second_daemon_on_the_same_pid_file_is_refused(lab: Lab) -> None:
    lab.start("d1", OURS, instance())
    second = call(lab, "-n", *files(lab))
    assert second.returncode == 0  # keepalived's status
    assert "daemon is already running" in second.stderr
    assert str(pid(lab, "d1")) in second.stderr
    third = call(lab, "-n", *files(lab), "-p", str(lab.directory / "other.pid"))
    assert third.returncode == 0
    assert f"d1.vrrp.pid belongs to process {pid(lab, 'd1', 'vrrp')}" in third.stderr
    assert lab.daemons["d1"].process.poll() is None


def test_two_daemons_side_by_side(lab: Lab) -> None:
    for number, name in enumerate(("d1", "d2")):
        lab.start(name, OURS, instance(vrid=51 + number, vips=(f"192.0.2.{100 + number}/24",)))
    lab.until_master("d1", "192.0.2.100")
    lab.until_master("d2", "192.0.2.101")
    lab.stop("d1")
    assert lab.holders("192.0.2.101") == ["d2"]
    assert lab.daemons["d2"].show()["daemon"]["pid"] == pid(lab, "d2")


def test_the_command_returns_when_the_daemon_is_ready(lab: Lab) -> None:
    write(lab, instance())
    launched = call(lab, *files(lab))
    assert (launched.returncode, launched.stderr) == (0, "")
    daemon = pid(lab, "d1")
    assert os.readlink(f"/proc/{daemon}/cwd") == "/"
    assert os.readlink(f"/proc/{pid(lab, 'd1', 'vrrp')}/fd/2") == "/dev/null"
    assert os.getsid(daemon) == daemon
    os.kill(daemon, signal.SIGTERM)
    lab.until(lambda: not lab.hosts["d1"].processes(), what="the end")


def test_the_option_for_a_network_namespace(lab: Lab) -> None:
    """The default pid files are in a directory with the name of the namespace, as with keepalived."""
    namespace = lab.hosts["d1"].namespace
    write(lab, instance())
    launched = call(lab, "-G", "-f", str(lab.directory / "d1.conf"), "-s", namespace, inside=False)
    assert launched.returncode == 0, launched.stderr
    pids = Path("/run/keepalived", namespace)
    assert {file.name for file in pids.iterdir()} == {"keepalived.pid", "vrrp.pid"}
    known = sorted(int(file.read_text()) for file in pids.iterdir())
    lab.until(lambda: sorted(lab.hosts["d1"].processes()) == known, what="no other process")
    lab.until_master("d1")
    os.kill(int((pids / "keepalived.pid").read_text()), signal.SIGTERM)
    lab.until(lambda: not lab.hosts["d1"].processes() and not pids.exists(), what="the end")


@pytest.mark.parametrize("foreground", [True, False])
def test_a_start_that_fails_says_why(lab: Lab, foreground: bool) -> None:
    write(lab, instance(vrid=0))
    failed = call(lab, *(["-n"] if foreground else []), *files(lab))
    assert failed.returncode == 2
    assert "virtual_router_id" in failed.stderr
    assert f"{lab.directory}/d1.conf:" in failed.stderr
    lab.until(lambda: not lab.hosts["d1"].processes(), what="the daemon has ended")
    assert not list(lab.directory.glob("*.pid"))


def test_a_missing_file(lab: Lab) -> None:
    failed = call(lab, "-n", *files(lab))
    assert failed.returncode == 6
    assert "d1.conf" in failed.stderr


def test_a_missing_namespace(lab: Lab) -> None:
    write(lab, instance())
    failed = call(lab, "-n", *files(lab), "-s", "no-such-namespace")
    assert failed.returncode == 0  # keepalived's status
    assert "no-such-namespace" in failed.stderr


@pytest.mark.skipif(shutil.which("setpriv") is None, reason="needs util-linux' setpriv")
def test_missing_privileges(lab: Lab) -> None:
    write(lab, instance())
    drop = ["setpriv", "--bounding-set=-net_admin,-net_raw", "--inh-caps=-net_admin,-net_raw"]
    failed = subprocess.run(
        lab.hosts["d1"].command(*drop, PYVRRPD, "-n", *files(lab)), capture_output=True, text=True, check=False
    )
    assert failed.returncode == 4
    assert "CAP_NET_ADMIN is missing" in failed.stderr
    assert "CAP_NET_RAW is missing" in failed.stderr


def test_disabled_ipv6_is_reported(lab: Lab) -> None:
    lab.hosts["d1"].set_sysctls("net.ipv6.conf.eth0.disable_ipv6=1")
    excluded = "virtual_ipaddress_excluded {\n 2001:db8::5/64\n}"
    lab.start("d1", OURS, instance(more=excluded))
    lab.until(lambda: "add 2001:db8::5/64" in lab.daemons["d1"].log(), what="the refusal")
    line = next(line for line in lab.daemons["d1"].log().splitlines() if "add 2001:db8::5/64" in line)
    assert "set sysctl net.ipv6.conf.eth0.disable_ipv6 to 0" in line
    assert "root" not in line


def test_the_error_in_a_rootless_container(lab: Lab) -> None:
    write(lab, instance())
    command = lab.hosts["d1"].command("unshare", "--user", "--map-root-user", PYVRRPD, "-n", *files(lab))
    failed = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert failed.returncode == 4
    assert "rootless" in failed.stderr


def children(pid: int) -> dict[int, str]:
    """The child processes with their states. Z: it has ended, but nobody has read its exit status."""
    listing = subprocess.run(
        ["ps", "--ppid", str(pid), "-o", "pid=,stat="], capture_output=True, text=True, check=False
    )
    return {int(child): state for child, state in map(str.split, listing.stdout.splitlines())}


def test_the_first_process_of_a_container(lab: Lab, tmp_path: Path) -> None:
    """It gets the signals for the daemon, and the processes that scripts leave behind."""
    left = tmp_path / "left"
    script = f"vrrp_script S {{\n script \"/bin/sh -c 'sleep 0 & echo >> {left}'\"\n interval 1\n user root\n}}\n"
    write(lab, script, instance(more="track_script {\n S\n}"))
    namespace = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
    command = lab.hosts["d1"].command(*namespace, PYVRRPD, "-n", "-l", *files(lab))
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as outside:
        lab.until(lambda: left.exists() and left.read_text().count("\n") > 2, what="the script runs")
        (first,) = children(outside.pid)
        lab.until(lambda: "Z" not in "".join(children(first).values()), what="it has read each exit status")
        os.kill(first, signal.SIGTERM)
        assert outside.communicate(timeout=60)[1].endswith("Stopped\n")
    assert outside.returncode == 0
    assert not lab.hosts["d1"].holds(VIP)


def test_a_parent_that_ignores_sigchld_does_not_hide_failed_scripts(
    lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "parent"
    program.write_text(f"#!/bin/bash\ntrap '' CHLD\nexec {PYVRRPD} \"$@\"\n")
    program.chmod(0o755)
    monkeypatch.setitem(PROGRAMS, OURS, str(program))
    failing = "vrrp_script S {\n script /bin/false\n user root\n}\n"
    startup = "global_defs {\n startup_script /bin/false\n script_user root\n}\n"
    lab.start("d1", OURS, startup, failing, instance(more="track_script {\n S\n}"))
    lab.until(lambda: "Entering FAULT STATE" in lab.daemons["d1"].log(), what="the fault")
    assert "startup_script exited with status 1" in lab.daemons["d1"].log()
    lab.stop("d1")


def test_startup_and_shutdown_scripts(lab: Lab, tmp_path: Path) -> None:
    notes = tmp_path / "notes"
    say = f"/bin/sh -c 'ip -br address show eth0 | grep -c {VIP}/ >> {notes}; echo $0 >> {notes}'"
    scripts = f'startup_script "{say} first"\n    shutdown_script "{say} last"'
    lab.start("d1", OURS, f"global_defs {{\n    script_user root\n    {scripts}\n}}\n", instance())
    lab.until_master("d1")
    assert notes.read_text().split() == ["0", "first"]
    lab.stop("d1")
    assert notes.read_text().split() == ["0", "first", "0", "last"]


def test_the_log_warns_if_no_worker_has_work(lab: Lab) -> None:
    lab.start("d1", OURS, "static_routes {\n}\n")
    assert "The configuration has nothing to run" in lab.daemons["d1"].log()
