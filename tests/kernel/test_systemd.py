"""The installed service under a real systemd: start, status, reload, and a restart that keeps the master."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.logs import log_file_option
from tests.topology.helpers.daemons import BIN, OURS, Daemon
from tests.topology.helpers.net import Net, monitored
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 140

ROOT = Path(__file__).resolve().parents[2]
CONF = Path("/etc/keepalived/keepalived.conf")
VIP = "10.77.0.100"
UNITS = Path("/etc/systemd/system")
MASKED = [UNITS / f"systemd-tmpfiles-{name}.service" for name in ("setup", "clean")]
"""They would empty the /tmp of the other tests."""


def conf(priority: int, extra: str = "") -> str:
    """The master down interval is a minute, so that a restart is shorter even on a busy machine."""
    return f"""
{extra}
vrrp_instance V {{
    interface eth0
    virtual_router_id 51
    priority {priority}
    advert_int 20
    virtual_ipaddress {{
        {VIP}/24
    }}
}}
"""


class Systemd:
    """systemd in a PID namespace of this guest kernel. Files in /etc disappear with the guest."""

    def __init__(self) -> None:
        (UNITS / "test.target").write_text("[Unit]\nDescription=The target of this test\n")
        for unit in MASKED:
            unit.symlink_to("/dev/null")
        options = ["--system", "--unit=test.target", "--log-target=kmsg", "--show-status=no"]
        self._process = subprocess.Popen(
            ["unshare", "--pid", "--fork", "--kill-child", "--mount", "--mount-proc", "/lib/systemd/systemd", *options],
            env={"container": "test", "PATH": os.environ["PATH"]},
            stdin=subprocess.DEVNULL,
        )
        until(lambda: self.systemctl("is-active", "test.target").returncode == 0, "the start of systemd", within=60)

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        """Run a command among the processes and mounts of this systemd."""
        children = Path(f"/proc/{self._process.pid}/task/{self._process.pid}/children").read_text().split()
        inside = ["nsenter", "--target", *children[:1], "--pid", "--mount"] if children else ["false"]
        return subprocess.run([*inside, *command], capture_output=True, text=True, timeout=100)

    def systemctl(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self.run("systemctl", *arguments)

    def show(self, name: str) -> str:
        """A property of the service."""
        return self.systemctl("show", "--property", name, "--value", "pyvrrp.service").stdout.strip()

    def close(self) -> None:
        """Stop it, and remove the directory by which programs recognise systemd."""
        self._process.kill()
        self._process.wait()
        shutil.rmtree("/run/systemd")
        for unit in (UNITS / "test.target", *MASKED):
            unit.unlink()


@pytest.fixture(scope="module")
def net() -> Iterator[Net]:
    with contextlib.closing(Net()) as made:
        made.add_bridge("lan")
        for number, name in ((1, "director"), (2, "peer")):
            host = made.add_host(name)
            made.connect(host, "eth0", "lan", f"10.77.0.{number}/24")
        yield made


@pytest.fixture(scope="module")
def manager(net: Net) -> Iterator[Systemd]:
    """systemd with the service that `pyvrrp install` writes. It sees the network namespaces of `net`."""
    subprocess.run([BIN / "pyvrrp", "install", "--yes"], check=True, capture_output=True)
    with contextlib.closing(Systemd()) as manager:
        yield manager
    subprocess.run([BIN / "pyvrrp", "install", "--remove"], check=True, capture_output=True)
    CONF.unlink(missing_ok=True)  # the file was changed, so the command keeps it


@pytest.fixture
def systemd(manager: Systemd, tmp_path: Path) -> Iterator[Systemd]:
    arguments = Path("/etc/default/pyvrrp")
    options = f"--log-detail {log_file_option(Path(f'/run/{tmp_path.name}.log'))}"
    bytecode = sys.pycache_prefix or ""  # an installed program has it too; to compile the modules takes seconds here
    arguments.write_text(f"DAEMON_ARGS='{options}'\nPYTHONPYCACHEPREFIX='{bytecode}'\n")
    yield manager
    manager.systemctl("stop", "pyvrrp", "keepalived")  # after a failed test
    arguments.unlink()


@pytest.fixture
def device() -> Iterator[str]:
    """A network device beside systemd, for units without net_namespace."""
    add = "ip link add eth9 type veth peer name eth8 && ip link set eth8 up && ip link set eth9 up"
    subprocess.run(f"{add} && ip address add 10.77.0.9/24 dev eth9", shell=True, check=True)
    yield "eth9"
    subprocess.run(["ip", "link", "delete", "eth9"], check=True)


def test_a_restart_keeps_the_master(net: Net, systemd: Systemd, tmp_path: Path) -> None:
    director, other = (next(host for host in net.hosts if host.name == name) for name in ("director", "peer"))
    keep = f"net_namespace {director.namespace}\nglobal_defs {{\n keep_state_on_restart\n}}"
    CONF.write_text(conf(255, keep))
    with Daemon(OURS, other, tmp_path, conf(100)) as peer:
        until(lambda: "Entering BACKUP STATE" in peer.log(), "the start of the peer", describe=peer.log)
        assert systemd.systemctl("start", "pyvrrp").returncode == 0, systemd.systemctl("status", "pyvrrp").stdout
        until(lambda: director.holds(VIP), "the virtual address")
        until(lambda: "1 MASTER" in systemd.show("StatusText"), "the status")

        first = systemd.show("MainPID")
        with monitored(director, "address") as changes:
            assert systemd.systemctl("restart", "pyvrrp").returncode == 0
            until(lambda: "1 MASTER" in systemd.show("StatusText"), "the status after the restart")
        assert systemd.show("MainPID") != first
        assert not [line for line in changes if VIP in line and "Deleted" in line]
        assert peer.instance("V")["stats"]["pri_zero_rcvd"] == 0

        CONF.write_text(conf(255, keep) + "vrrp_instance W {\n interface eth0\n")
        assert systemd.systemctl("reload", "pyvrrp").returncode != 0, "the configuration is refused"
        assert systemd.show("ActiveState") == "active"
        CONF.write_text(conf(255, keep))
        assert systemd.systemctl("reload", "pyvrrp").returncode == 0

        assert systemd.systemctl("stop", "pyvrrp").returncode == 0
        assert not director.holds(VIP)
        until(lambda: peer.instance("V")["stats"]["pri_zero_rcvd"], "the advertisement of priority 0")


WHAT_SCRIPTS_DO = """#!/bin/sh
exec >/run/found 2>&1
grep -E '^(Uid|Gid|Umask|Cap|NoNewPrivs|Seccomp|SigBlk|SigIgn)' /proc/self/status
readlink /proc/self/ns/*
cat /proc/self/limits /proc/self/oom_score_adj
mkdir -m 2775 /run/shared && stat -c %a /run/shared
chroot / true && echo chroot
mknod /run/shared/null c 1 3 && echo mknod
setpriv --clear-groups --reuid 65534 --regid 65534 true && echo setpriv
unshare --mount --uts --ipc --net true && echo unshare
dmesg >/dev/null && echo dmesg
hostname "$(hostname)" && echo hostname
date --set "$(date)" >/dev/null && echo date
mkdir /sys/fs/cgroup/script && rmdir /sys/fs/cgroup/script && echo cgroup
python3 -c 'import ctypes; print("ptrace", ctypes.CDLL(None).ptrace(0, 0, 0, 0))'
mount -t tmpfs shared /run/shared && echo mount
sh -c 'trap "sleep 1; : >/run/finished; exit" TERM; touch /run/done; while :; do sleep 0.1; done' &
"""


def test_scripts_can_do_what_they_can_under_keepalived(systemd: Systemd, device: str) -> None:
    script = Path("/etc/keepalived/notify")
    script.write_text(WHAT_SCRIPTS_DO)
    script.chmod(0o755)
    text = conf(255, "global_defs {\n script_user root\n enable_script_security\n}").replace("eth0", device)
    CONF.write_text(text.replace("advert_int 20", f"advert_int 1\n notify_master {script}"))
    found = {}
    for service in ("keepalived", "pyvrrp"):
        assert systemd.systemctl("start", service).returncode == 0, systemd.systemctl("status", service).stdout
        until(Path("/run/done").exists, f"the notify script of {service}", within=60)
        found[service] = Path("/run/found").read_text()
        assert systemd.run("umount", "/run/shared").returncode == 0, "the host sees what the script has mounted"
        shutil.rmtree("/run/shared")
        Path("/run/done").unlink()
        assert systemd.systemctl("stop", service).returncode == 0
        Path("/run/finished").unlink()  # what a script has started can finish its work
    for word in ("2775", "chroot", "mknod", "setpriv", "unshare", "hostname", "cgroup", "ptrace 0", "mount"):
        assert word in found["keepalived"].splitlines()
    assert found["pyvrrp"].splitlines() == found["keepalived"].splitlines()


@pytest.mark.release
def test_the_hardened_service(systemd: Systemd, device: str, tmp_path: Path) -> None:
    """With conf/pyvrrp.service.d/hardened.conf."""
    drop_in = UNITS / "pyvrrp.service.d/hardened.conf"
    drop_in.parent.mkdir(exist_ok=True)
    limits = (ROOT / "conf/pyvrrp.service.d/hardened.conf").read_text()
    limits = limits.replace("ProtectHome=yes", "ProtectHome=read-only")  # the interpreter may be in /root
    if str(BIN).startswith(("/tmp/", "/var/tmp/")):
        limits = limits.replace("PrivateTmp=yes", "PrivateTmp=no")
    drop_in.write_text(limits)
    script, log = Path("/etc/keepalived/notify"), Path(f"/run/{tmp_path.name}.log")
    script.write_text("#!/bin/sh\ntouch /run/notified /etc/not-notified\n")
    script.chmod(0o755)
    try:
        text = conf(255, "global_defs {\n script_user root\n}").replace("eth0", device)
        CONF.write_text(text.replace("advert_int 20", f"advert_int 1\n use_vmac\n notify_master {script}"))
        assert systemd.systemctl("daemon-reload").returncode == 0
        assert systemd.systemctl("start", "pyvrrp").returncode == 0, systemd.systemctl("status", "pyvrrp").stdout
        until(lambda: "1 MASTER" in systemd.show("StatusText"), "the status", describe=log.read_text)
        until(Path("/run/notified").exists, "the notify script", describe=log.read_text)
        assert not Path("/etc/not-notified").exists()
        assert systemd.systemctl("reload", "pyvrrp").returncode == 0
        assert systemd.systemctl("stop", "pyvrrp").returncode == 0
        assert "Read-only" not in log.read_text()
        assert "not permitted" not in log.read_text()
    finally:
        shutil.rmtree(drop_in.parent)


@pytest.mark.release
def test_a_unit_runs_on_the_master_only(systemd: Systemd, device: str) -> None:
    """The unit runs already when pyvrrpd starts, and the state changes every 30 ms. Then pyvrrpd is killed."""
    seen, fault = Path("/run/seen"), Path("/run/fault")
    run = f"ExecStart=/bin/sh -c 'echo runs >> {seen}; exec sleep infinity'"
    (UNITS / "job.service").write_text(f"[Service]\n{run}\nExecStopPost=/bin/sh -c 'echo ended >> {seen}'\n")
    fault.write_text("1")
    text = conf(255, f"track_file fault {{\n file {fault}\n}}").replace("eth0", device)
    CONF.write_text(text.replace("advert_int 20", "advert_int 1\n run_unit job\n track_file {\n fault\n }"))

    def until_last(*wanted: str) -> None:
        until(lambda: seen.read_text().split()[-len(wanted) :] == [*wanted], f"the unit {wanted[-1]}", within=60)

    try:
        assert systemd.systemctl("daemon-reload").returncode == 0
        assert systemd.systemctl("start", "dbus", "job").returncode == 0, systemd.systemctl("status", "dbus").stdout
        assert systemd.systemctl("start", "pyvrrp").returncode == 0, systemd.systemctl("status", "pyvrrp").stdout
        until_last("runs", "ended")
        for number in range(21):
            fault.write_text(str(number % 2))
            time.sleep(0.03)
        until(lambda: "1 MASTER" in systemd.show("StatusText"), "the last state")
        until_last("runs")
        seen.write_text("")
        assert systemd.run("kill", "-9", systemd.show("MainPID")).returncode == 0
        until_last("ended", "runs")
        assert systemd.systemctl("stop", "pyvrrp").returncode == 0
        until_last("ended")
    finally:
        systemd.systemctl("stop", "pyvrrp", "dbus")
        (UNITS / "job.service").unlink()


def running(systemd: Systemd) -> list[str]:
    """Which of the two daemons run, after all jobs are done."""
    until(lambda: not systemd.systemctl("--no-legend", "list-jobs").stdout, "the end of all jobs", within=60)
    return [name for name in ("keepalived", "pyvrrp") if not systemd.systemctl("is-active", name).returncode]


def test_one_of_the_two_daemons_runs(systemd: Systemd, device: str) -> None:
    """Whoever is started stops the other. At boot, pyvrrp comes first."""
    CONF.write_text(conf(255).replace("eth0", device))
    for name in ("pyvrrp", "keepalived", "pyvrrp", "keepalived"):
        assert systemd.systemctl("start", name).returncode == 0, systemd.systemctl("status", name).stdout
        assert running(systemd) == [name]
    assert systemd.systemctl("stop", "keepalived").returncode == 0
    (UNITS / "boot.target").write_text("[Unit]\nWants=keepalived.service pyvrrp.service\n")
    try:
        assert systemd.systemctl("daemon-reload").returncode == 0
        assert systemd.systemctl("start", "boot.target").returncode == 0
        assert running(systemd) == ["pyvrrp"]
    finally:
        (UNITS / "boot.target").unlink()


@pytest.mark.parametrize(
    "earlier_version", [pytest.param("", marks=pytest.mark.release), "1:2.2.7-1"], ids=["first", "again"]
)
def test_an_installation_of_keepalived_leaves_pyvrrp_alone(systemd: Systemd, device: str, earlier_version: str) -> None:
    """What its package does when it is installed for the first time, and again while its unit is still enabled."""
    CONF.write_text(conf(255).replace("eth0", device))
    enabled = UNITS / "multi-user.target.wants/keepalived.service"
    enabled.unlink(missing_ok=True)
    for path in Path("/var/lib/systemd").glob("deb-systemd-helper-*/**/keepalived.service*"):
        path.unlink()
    if earlier_version:
        systemd.run("env", "DPKG_MAINTSCRIPT_PACKAGE=keepalived", "deb-systemd-helper", "enable", "keepalived.service")
        assert systemd.systemctl("enable", "keepalived", "pyvrrp").returncode == 0
    assert systemd.systemctl("start", "pyvrrp").returncode == 0, systemd.systemctl("status", "pyvrrp").stdout
    first = systemd.show("MainPID")
    script = f"""
        export DPKG_MAINTSCRIPT_PACKAGE=keepalived
        # Containers often have a policy that nothing is started.
        [ ! -e /usr/sbin/policy-rc.d ] || mount --bind {CONF} /usr/sbin/policy-rc.d
        exec /var/lib/dpkg/info/keepalived.postinst configure "{earlier_version}"
    """
    done = systemd.run("unshare", "--mount", "sh", "-ec", script)
    (UNITS / "multi-user.target.wants/pyvrrp.service").unlink(missing_ok=True)
    assert done.returncode == 0, done
    assert "keepalived.service is a disabled or a static unit" in done.stderr
    assert running(systemd) == ["pyvrrp"]
    assert systemd.show("MainPID") == first
    assert not enabled.is_symlink(), "it would start at the next boot"


JOBS = {
    "missed.timer": "[Timer]\nOnCalendar=daily\nPersistent=yes\n",
    "missed.service": "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'echo missed >> /run/ran'\n",
    "long.timer": "[Timer]\nOnCalendar=*:*:0/2\nAccuracySec=100ms\n",
    "long.service": "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'echo long >> /run/ran; exec sleep infinity'\n",
    "once.service": "[Service]\nType=oneshot\nExecStart=/bin/sh -c 'echo once >> /run/ran'\n",
    "all.target": "[Unit]\nWants=part.service\n",
    "part.service": "[Unit]\nPartOf=all.target\n[Service]\nExecStart=/bin/sleep infinity\n",
}


def test_jobs_of_the_master(systemd: Systemd, device: str) -> None:
    """A takeover starts no job that was due before, and the end of MASTER also stops a job that runs."""
    for name, text in JOBS.items():
        (UNITS / name).write_text(text)
    ran, fault, stamp = Path("/run/ran"), Path("/run/fault"), Path("/var/lib/systemd/timers/stamp-missed.timer")
    fault.write_text("0")
    stamp.parent.mkdir(parents=True, exist_ok=True)
    stamp.touch()
    os.utime(stamp, (0, 0))
    units = "\n".join(f" run_unit {name}" for name in ("missed.timer", "long.timer", "once", "all.target"))
    text = conf(255, f"track_file fault {{\n file {fault}\n}}").replace("eth0", device)
    CONF.write_text(text.replace("advert_int 20", f"advert_int 1\n{units}\n track_file {{\n fault\n }}"))

    def states() -> set[str]:
        return set(systemd.systemctl("is-active", *JOBS).stdout.split())

    try:
        assert systemd.systemctl("daemon-reload").returncode == 0
        assert systemd.systemctl("start", "dbus", "pyvrrp").returncode == 0, systemd.systemctl("status", "dbus").stdout
        until(lambda: ran.exists() and {"long", "once"} <= set(ran.read_text().split()), "the jobs", within=60)
        until(lambda: systemd.systemctl("is-active", "missed.timer", "part").returncode == 0, "the others", within=60)
        fault.write_text("1")
        until(lambda: states() <= {"inactive", "failed"}, "the end of all", describe=lambda: str(states()), within=60)
        assert sorted(ran.read_text().split()) == ["long", "once"]
    finally:
        systemd.systemctl("stop", "pyvrrp", "dbus", *JOBS)
        for name in JOBS:
            (UNITS / name).unlink()


@pytest.mark.release
def test_units_that_never_start(systemd: Systemd, device: str) -> None:
    """Each attempt takes some seconds. One unit is started again by pyvrrpd, the other one by systemd."""
    service = (
        "[Unit]\nStartLimitIntervalSec=0\n[Service]\nExecStartPre=/bin/sh -c 'sleep 3; false'\nExecStart=/bin/true\n"
    )
    units = {"ours.service": service, "theirs.service": f"{service}Restart=always\nRestartSec=3\n"}
    for name, text in units.items():
        (UNITS / name).write_text(text)
    text = conf(255).replace("eth0", device)
    CONF.write_text(text.replace("advert_int 20", "advert_int 1\n run_unit ours\n run_unit theirs"))
    attempts = set()

    def have_started_again() -> bool:
        show = systemd.run(BIN / "pyvrrp", "show", "--json")
        if show.returncode == 5:  # on a busy machine, the daemon may not answer in time
            return False
        shown = json.loads(show.stdout)["units"]
        attempts.update(unit["unit"] for unit in shown if "starts again" in unit["text"] and not unit["is_well"])
        return attempts == units.keys()

    try:
        assert systemd.systemctl("daemon-reload").returncode == 0
        assert systemd.systemctl("start", "dbus", "pyvrrp").returncode == 0, systemd.systemctl("status", "dbus").stdout
        until(have_started_again, "another attempt for both units", describe=lambda: str(attempts), within=120)
    finally:
        systemd.systemctl("stop", "pyvrrp", "dbus", *units)
        for name in units:
            (UNITS / name).unlink()
