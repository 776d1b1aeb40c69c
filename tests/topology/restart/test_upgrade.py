"""Upgrade of a running director from each released version. The new version reads all stored data."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import time
import zipfile
from contextlib import suppress
from pathlib import Path

import pytest

from pyvrrp import __version__
from pyvrrp.observe.events import last_events
from pyvrrp.tools.replay.recording import Recording
from pyvrrp.tools.replay.replay import replay
from tests.releases import ROOT, VERSIONS, require_upgrade_in_place, unpack
from tests.topology.helpers import daemons
from tests.topology.helpers.commands import install_program, replace_files, restart, watched_address
from tests.topology.helpers.daemons import BIN, OURS, crash, pyvrrp
from tests.topology.helpers.lab import CALM, VIP_2, Lab, instance, sync_group
from tests.topology.helpers.metrics import ADDRESS, serves
from tests.topology.helpers.net import monitored
from tests.waiting import lives

pytestmark = [pytest.mark.root, pytest.mark.normal_priority]

CONF = instance(priority=150) + instance("VI_2", vrid=52, vips=(f"{VIP_2}/24",))
IN_CI = list(VERSIONS)[-1]


def releases(without: str = "") -> list[object]:
    """The commits as parameters. CI tests only the last release."""
    commits = [commit for commit in VERSIONS if commit != without]
    return [pytest.param(commit, marks=() if commit == IN_CI else pytest.mark.release) for commit in commits]


def run_commands(package: Path, commands: list[str], socket: str, status: int = 0) -> str:
    """Run commands of the `pyvrrp` of a release. Returns their output, in one line."""
    code = f"""
import sys
sys.path.insert(0, {str(package)!r})
from pyvrrp.cli.main import main
for command in {commands!r}:
    sys.argv = ["pyvrrp", *command.split(), "--socket", {socket!r}]
    try:
        main()
    except SystemExit as end:
        if end.code:
            raise
"""
    done = subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, text=True, timeout=100)
    assert done.returncode == status, done.stdout + done.stderr
    return " ".join((done.stdout + done.stderr).split())


def kill_worker(lab: Lab, role: str = "vrrp") -> None:
    """Kill a worker, and wait until the next one is master."""
    file = lab.directory / f"d1.{role}.pid"
    before = file.read_text()
    crash(int(before))
    lab.until(lambda: file.read_text() not in ("", before), what=f"there is another {role} worker")
    sent = len(lab.adverts("d1"))
    lab.until(lambda: len(lab.adverts("d1")) > sent, what=f"the new {role} worker advertises")


def stall_worker(lab: Lab) -> None:
    """Suspend the worker of 8a9fe8d until it has noticed a late timer.

    It imports a module when a timer is 20 ms late for the first time, and crashes if an upgrade has removed that file.
    After this call, a busy machine can no longer cause that crash at a random step of the test.
    """
    pid = lab.daemons["d1"].vrrp_worker()
    before = len(lab.daemons["d1"].log())

    def has_noticed() -> bool:
        if re.search("A timer ran out|it is replaced", lab.daemons["d1"].log()[before:]):
            return True
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGSTOP)  # repeated, because no timer is late if it is suspended while it works
            time.sleep(1.2)  # it logs only a delay of a second or more
            os.kill(pid, signal.SIGCONT)
        return False

    lab.until(has_noticed, what="the worker notices the stall")


def own_package(pid: int) -> bytes:
    """`pyvrrp/__init__` from the daemon's copy of its program, which it writes soon after its start."""
    for file in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # closed meanwhile
            if "pyvrrp-program" in os.readlink(file) and zipfile.is_zipfile(file):
                with zipfile.ZipFile(file) as copy:
                    return b"".join(copy.read(name) for name in copy.namelist() if name.startswith("pyvrrp/__init__."))
    return b""


def is_present(lab: Lab) -> bool:
    """Whether the daemon has the modules of the present version."""
    return __version__.encode() in own_package(lab.daemons["d1"].pid)


def children(lab: Lab) -> str:
    """The command lines of the daemon's processes."""
    command = ["ps", "-ww", "-o", "args=", "--ppid", str(lab.daemons["d1"].pid)]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory from which the daemon runs."""
    site, program = tmp_path / "site", tmp_path / "pyvrrpd"
    monkeypatch.setitem(daemons.PROGRAMS, OURS, str(program))
    install_program(program, site)
    return site


@pytest.mark.parametrize("commit", releases())
def test_upgrade_of_a_master(commit: str, lab: Lab, tmp_path: Path, site: Path, state_directory: Path) -> None:
    require_upgrade_in_place(commit)
    old = unpack(commit, tmp_path / "release")
    replace_files(site, old)

    def is_master() -> bool:
        return lab.holders() == lab.holders(VIP_2) == ["d1"]

    lab.start("d1", OURS, CONF)
    lab.until(is_master, what="d1 is master of both")
    daemon = lab.daemons["d1"]
    recording = tmp_path / "recording"
    has_commands = (old / "pyvrrp/daemon/commands/failover.py").exists()
    run_commands(old, [f"record start {recording}"], daemon.socket)
    if has_commands:  # it loads the modules for a dead worker first
        written = "the daemon has written events"
        lab.until(lambda: list(state_directory.glob("*/events-*.jsonl")), what=written)
    else:
        stall_worker(lab)
    has_own_program = any((old / "pyvrrp/daemon").rglob("own_program.py"))
    if has_own_program:
        lab.until(lambda: own_package(daemon.pid), what="the daemon has copied its program")

    replace_files(site, ROOT)
    kill_worker(lab)
    lab.until(is_master, what="the new worker is master of both")
    assert daemon.process.poll() is None
    assert not is_present(lab)
    if not has_own_program:
        daemon.conf.write_text(CONF.replace("priority 150", "priority 160"))
        for options in (["--plan"], ["--previous"]):
            done = pyvrrp("reload", *options, "--socket", daemon.socket)
            assert done.returncode == 1, done.stdout
            assert f"pyvrrp restart replaces it, and loads {daemon.conf} at once" in done.stderr
        assert daemon.instance("VI_1")["priority"] == 150, "the plan has changed nothing"
        daemon.conf.write_text(CONF)
    if has_commands:
        with watched_address(lab):
            command = [BIN / "pyvrrp", "failover", "VI_2", "--force", "--socket", daemon.socket]
            done = subprocess.run(command, capture_output=True, text=True, timeout=100)
        assert done.returncode == 0, done.stderr
        if not has_own_program:  # that daemon cannot load the command from new files
            # A copy of the package knows its commit only if it comes from an archive.
            assert re.search(rf"pyvrrpd {__version__}( \(commit \w+\))? runs instead of 0\.1\.0", done.stderr)
        assert {advert.priority for advert in lab.adverts("d1", vrid=51)} == {150}, "no advertisement of priority 0"
        assert restart(lab).endswith("No state has changed.\n")
    else:
        assert "Stop it and start it once" in restart(lab, status=1)
        lab.stop("d1")
        lab.start("d1", OURS, CONF)
        lab.until(is_master, what="d1 is master of both")
        daemon = lab.daemons["d1"]

    lab.until(lambda: is_present(lab), what="the present version runs")
    states = [instance["state"] for instance in daemon.part("vrrp")["instances"]]
    assert states == (["MASTER", "BACKUP"] if has_commands else ["MASTER", "MASTER"])
    with recording.open("rb") as file:
        assert [decision.difference for decision in replay(Recording(file)) if decision.difference] == []
    if has_commands:
        (directory,) = state_directory.iterdir()

        def starts() -> int:
            return sum(bool(re.match(r"pyvrrpd \S+ started", event.text)) for event in last_events(str(directory), 100))

        lab.until(lambda: starts() > 1, what="the new program has written its events to the same file")
        file = directory / "events-1.jsonl"
        lab.until(  # the daemon may still add events
            lambda: len(last_events(str(directory), 100)) == len(file.read_text().splitlines()) - 1,
            what="each line after the first is read as an event",
        )


@pytest.mark.parametrize(
    "commit",
    [
        pytest.param("287b4ef", marks=pytest.mark.release),
        pytest.param("3e632a49", marks=pytest.mark.release),
        pytest.param("949b8bc4", marks=pytest.mark.release),
        None,
    ],
)
def test_nothing_is_left_of_the_old_fifo_reader(
    commit: str | None, lab: Lab, tmp_path: Path, site: Path, state_directory: Path
) -> None:
    """Nor of the old script starter. A notify script that still runs continues."""
    require_upgrade_in_place(commit)
    reader, pids, notified = tmp_path / "reader", tmp_path / "pids", tmp_path / "notified"
    reader.write_text(f"#!/bin/sh\nsh -c 'echo $$ >>{pids}; exec cat' <$1 | cat\n")
    reader.chmod(0o755)
    pids.touch()
    fifo = f"vrrp_notify_fifo {tmp_path}/fifo\nvrrp_notify_fifo_script {reader}"
    notify = f"notify_master \"/bin/sh -c 'echo $PPID $$ >{notified}; exec sleep 600'\""
    replace_files(site, ROOT if commit is None else unpack(commit, tmp_path / "release"))
    lab.start("d1", OURS, f"global_defs {{\nscript_user root\n{fifo}\n}}\n", instance(more=notify))
    lab.until(lambda: pids.read_text() and notified.exists() and notified.read_text(), what="both scripts run")
    if commit == "287b4ef":  # it has no copy of its program, and loads modules when it first needs them
        lab.until(lambda: list(state_directory.glob("*/events-*.jsonl")), what="the daemon has written events")
        assert lab.daemons["d1"].states() == {"VI_1": "MASTER"}
    else:
        lab.until(lambda: own_package(lab.daemons["d1"].pid), what="the daemon has copied its program")
    replace_files(site, ROOT)
    restart(lab)
    lab.until(lambda: len(pids.read_text().split()) == 2, what="the new reader runs")
    old, new, parent, script = map(int, (pids.read_text() + notified.read_text()).split())
    lab.until(lambda: not lives(old), what="the old reader has ended")
    lab.until(lambda: not Path(f"/proc/{parent}").exists(), what="the old parent of the scripts is gone")
    assert lives(new)
    assert lives(script)


@pytest.mark.parametrize("commit", releases(without="8a9fe8d"))
def test_return_to_a_released_version(commit: str, lab: Lab, tmp_path: Path, site: Path, state_directory: Path) -> None:
    """With the client of that release. The first release cannot take over from a running daemon."""
    replace_files(site, ROOT)
    lab.start("d1", OURS, f"global_defs {{\n metrics_address {ADDRESS}\n}}\n", CONF)
    lab.until(lambda: lab.holders() == ["d1"], what="d1 is master")
    lab.until(lambda: is_present(lab), what="it has its own program")

    old, socket = unpack(commit, tmp_path / "release"), lab.daemons["d1"].socket
    replace_files(site, old)
    kill_worker(lab)
    lab.until(lambda: lab.holders() == ["d1"], what="the new worker is master")
    assert is_present(lab)
    with watched_address(lab):
        version = VERSIONS[commit]
        if version != "0.1.0":  # they can take over the helper
            assert f"pyvrrpd {version} (commit {commit}) runs instead of" in run_commands(old, ["restart"], socket)
            lab.until(lambda: serves(lab.hosts["d1"]), what="metrics are served")
        else:
            refusal = run_commands(old, ["restart"], socket, status=1)
            assert "0.1.0, which cannot take over metrics_address. Stop the daemon and start it again" in refusal
            lab.reload("d1", CONF)
            lab.until_logged("d1", "Reload complete")
            lab.until(lambda: "pyvrrp.exporters.web" not in children(lab), what="the helper has ended")
            assert "pyvrrpd 0.1.0 runs instead of" in run_commands(old, ["restart"], socket)
    assert not is_present(lab)
    assert lab.holders() == ["d1"]


def test_a_downgrade_is_refused_if_its_own_reload_starts_a_helper(lab: Lab, tmp_path: Path, site: Path) -> None:
    replace_files(site, ROOT)
    lab.start("d1", OURS, instance())
    lab.until(lambda: is_present(lab), what="it has its own program")
    replace_files(site, unpack("9b3d5c53", tmp_path / "release"))
    lab.daemons["d1"].conf.write_text(instance(more="keep_connections\n vip_lifetime 10"))
    assert "cannot take over keep_connections, vip_lifetime." in " ".join(restart(lab, status=1).split())
    assert is_present(lab)


@pytest.mark.parametrize("commit", releases())
def test_an_upgraded_daemon_starts_other_parts(
    commit: str, lab: Lab, tmp_path: Path, site: Path, state_directory: Path
) -> None:
    """The reload that needs them comes before `pyvrrp restart`."""
    require_upgrade_in_place(commit)
    replace_files(site, unpack(commit, tmp_path / "release"))
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    is_first = commit == "8a9fe8d"
    if is_first:
        stall_worker(lab)
    else:
        lab.until(lambda: list(state_directory.glob("*/events-*.jsonl")), what="the daemon has written events")
    replace_files(site, ROOT)
    with watched_address(lab):
        lab.reload("d1", f"global_defs {{\n metrics_address {ADDRESS}\n enable_snmp_vrrp\n}}\n", instance())
        lab.until_logged("d1", "Reload complete")
        if not is_first:  # that one needs a stop and a start
            restart(lab)
            lab.until(lambda: is_present(lab), what="the present version runs")
            lab.until(lambda: serves(lab.hosts["d1"]), what="metrics are served")


@pytest.mark.traceback("No module named 'pyvrrp.daemon.standing'")
def test_the_first_release_keeps_the_vip_if_it_stalls_after_an_upgrade(lab: Lab, tmp_path: Path, site: Path) -> None:
    """Its worker crashes, unless it has stalled before. A worker of the present version continues."""
    replace_files(site, unpack("8a9fe8d", tmp_path / "release"))
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    # That worker reports a new state with a delay. Its successor continues with the state that the supervisor knows.
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["state"] == "MASTER", what="the supervisor knows the state")
    with watched_address(lab):
        os.kill(lab.daemons["d1"].vrrp_worker(), signal.SIGSTOP)  # its successor needs all files
        replace_files(site, ROOT)
        stall_worker(lab)
        since = time.time()
        lab.until(lambda: lab.adverts("d1", since=since), what="d1 advertises again")
        lab.until_master("d1")


def test_a_recording_does_not_end_the_worker_of_the_first_release(lab: Lab, tmp_path: Path, site: Path) -> None:
    """That worker would import the recorder from the new files, which do not fit its own modules."""
    replace_files(site, unpack("8a9fe8d", tmp_path / "release"))
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    stall_worker(lab)
    replace_files(site, ROOT)
    done = pyvrrp("record", "start", str(tmp_path / "recording"), "--socket", lab.daemons["d1"].socket)
    assert done.returncode == 1
    assert "Stop it and start it once" in done.stderr


def test_an_upgrade_corrects_the_virtual_mac_devices(lab: Lab, tmp_path: Path, site: Path) -> None:
    """This release left ARP and router advertisements on, and gave no VMAC to addresses of the other IP version."""
    replace_files(site, unpack("aa14db6c", tmp_path / "release"))
    host, more = lab.hosts["d1"], "use_vmac\nvirtual_ipaddress_excluded {\n 10.1.0.1/24 use_vmac\n }"
    lab.start("d1", OURS, instance(priority=255, interval=10, vips=("fe80::100/64",), more=more))
    lab.until(lambda: "10.1.0.1/24" in host.addresses("eth0"), what="it is master")
    lab.until(lambda: own_package(lab.daemons["d1"].pid), what="the daemon has copied its program")
    replace_files(site, ROOT)
    with monitored(host, "address") as changes:
        restart(lab)
        lab.until(lambda: "10.1.0.1/24" not in host.addresses("eth0"), what="the IPv4 address has left eth0")
    assert not [line for line in changes if "Deleted" in line and "vrrp" in line]
    assert host.addresses("vrrp1.51") == ["10.1.0.1/24"]
    lab.until(lambda: lab.tap.garps("10.1.0.1", mac="00:00:5e:00:01:33"), what="neighbors learn its new MAC address")
    settings = host.run("sysctl", "-n", "net/ipv4/conf/vrrp.51/arp_ignore", "net/ipv6/conf/vrrp.51/accept_ra")
    assert settings.split() == ["1", "0"]


def test_an_upgrade_makes_the_addresses_permanent(lab: Lab, tmp_path: Path, site: Path) -> None:
    """This release gave each virtual address a lifetime."""
    replace_files(site, unpack("3e632a49", tmp_path / "release"))
    host, six = lab.hosts["d1"], "2001:db8::1\n 2001:db8:1::1/64 no_track\n 2001:db8:2::1/64 preferred_lft 900"
    more = f"virtual_ipaddress_excluded {{\n 10.1.0.1/24 no_track\n {six}\n }}"
    lab.start("d1", OURS, instance(more=more), instance("VI_2", vrid=52, vips=(f"{VIP_2}/24",), more="use_vmac"))
    lab.until(lambda: host.run("ip", "addr").count("dynamic") == 6, what="all have a lifetime")
    lab.until(lambda: own_package(lab.daemons["d1"].pid), what="the daemon has copied its program")
    replace_files(site, ROOT)
    with monitored(host, "address") as changes:
        restart(lab)
        lab.until(lambda: "dynamic" not in host.run("ip", "addr"), what="all are permanent")
    assert not [line for line in changes if "Deleted" in line]
    (preferred,) = re.findall(r"preferred_lft (\d+)sec", host.run("ip", "addr", "show", "to", "2001:db8:2::1"))
    assert 600 < int(preferred) <= 900
    assert "expires" not in host.run("ip", "-6", "route")


def test_masters_without_addresses_survive_an_upgrade_and_a_crash(lab: Lab, tmp_path: Path, site: Path) -> None:
    """This release demoted them at its own restart."""
    script, calls = tmp_path / "notify", tmp_path / "calls"
    script.write_text(f"#!/bin/sh\necho $2:$3 >>{calls}\n")
    script.chmod(0o755)
    calls.touch()
    kinds = {"EMPTY": "", "VMAC": "use_vmac", "ROUTE": "virtual_routes {\n 10.7.0.0/16 dev eth0\n }"}
    conf = "global_defs {\nscript_user root\n}\n" + sync_group("G", "VI_1", "VMAC") + instance(interval=CALM)
    for vrid, (name, more) in enumerate(kinds.items(), 52):
        conf += instance(name, vrid=vrid, interval=CALM, vips=(), more=f"no_virtual_ipaddress\nnotify {script}\n{more}")
    masters = {f"{name}:MASTER" for name in kinds}
    replace_files(site, unpack("614adc46", tmp_path / "release"))
    lab.start("d1", OURS, conf)
    lab.until(lambda: masters <= set(calls.read_text().split()), what="all are master")
    lab.until(lambda: own_package(lab.daemons["d1"].pid), what="the daemon has copied its program")
    calls.write_text("")
    replace_files(site, ROOT)
    with monitored(lab.hosts["d1"], "address", "route") as changes:
        assert restart(lab).endswith("No state has changed.\n")
        lab.until(lambda: is_present(lab), what="the present version runs")
        assert calls.read_text() == ""
        kill_worker(lab)
        lab.until(lambda: masters <= set(calls.read_text().split()), what="all are master again")
    assert sorted(calls.read_text().split()) == sorted(masters), "scripts learn of MASTER again, but not of BACKUP"
    assert not [line for line in changes if "Deleted" in line]
