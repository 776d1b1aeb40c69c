"""A director with a proxy. A thread stands in for systemd, and follows conf/pyvrrp.service."""

from __future__ import annotations

import json
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import IO

from pyvrrp.observe.control import SOCKET_DIRECTORY
from pyvrrp.runtime.files import kept_file, state_directory
from tests.chaos.maintenance import proxy
from tests.chaos.maintenance.outages import Condition
from tests.chaos.maintenance.settings import Settings
from tests.topology.helpers.daemons import OURS, PROGRAMS, Daemon, show
from tests.topology.helpers.net import Host, Net, inside

RESTART_SECONDS = 2
"""RestartSec= of the unit. A reboot takes as long."""
REPEATED = re.compile("Sending (gratuitous ARP|unsolicited Neighbour Advert) on")
PROGRAMS_OF_A_MACHINE = {
    OURS: f"""#!{sys.executable}
from pyvrrp.cli.compat import main
from pyvrrp.supervision import service_unit
service_unit.unit_name = lambda: "pyvrrp.service"  # it would read the control group
main()
""",
    "systemctl": """#!/bin/sh
case $* in
list-jobs*) cat "${0%/*}/jobs" ;;
*ExecStopPost*) echo ExecStopPost=pyvrrpd --release ;;
esac
""",
}


def connect_host(net: Net, name: str, number: int) -> Host:
    host = net.add_host(name)
    host.set_sysctls("net.ipv6.conf.default.accept_dad=0")  # the service starts when the network is ready
    # A drain also waits for half-open and half-closed connections. By default, they last for a minute or more.
    host.set_sysctls("net.ipv4.tcp_synack_retries=2", "net.ipv4.tcp_orphan_retries=4")
    net.plug(host, "eth0", "br0", mac=f"02:00:00:00:00:{number:02x}")
    host.run_ip(
        "link set eth0 up",
        f"address add 192.0.2.{number}/24 dev eth0",
        f"address add 2001:db8::{number}/64 dev eth0 nodad",
    )
    return host


class Service(Daemon):
    """A daemon that believes that systemd has started it."""

    def _start(self, command: list[str], log: IO[str]) -> subprocess.Popen[bytes]:
        here = self.conf.parent
        variables = f"PATH={here}:{os.environ['PATH']}", f"NOTIFY_SOCKET={here}/notify", f"STATE_DIRECTORY={here}"
        self._command = ["env", *variables, *(f"{here}/{OURS}" if w == PROGRAMS[OURS] else w for w in command)]
        return super()._start(self._command, log)

    def release(self) -> None:
        """Run ExecStopPost=."""
        with self._log.open("a") as log:
            subprocess.run([*self._command, "--release"], stdout=log, stderr=log, check=False, timeout=120)


class Machine:
    def __init__(self, name: str, net: Net, directory: Path, settings: Settings, note: Callable[[str], None]) -> None:
        """`note` gets each line of the daemon's log as soon as it is written."""
        self.name, self._net, self._directory, self._settings, self._note = name, net, directory, settings, note
        directory.mkdir()
        for program, text in PROGRAMS_OF_A_MACHINE.items():
            (directory / program).write_text(text)
            (directory / program).chmod(0o755)
        self._pid_file = str(directory / f"{name}.pid")
        self._overrides = Path(state_directory(self._pid_file, {"STATE_DIRECTORY": str(directory)}), "overrides.json")
        self._log = (directory / f"{name}.log").open("a+", errors="replace")
        self.host: Host
        self.daemon: Service | None = None
        self.problems: list[str] = []
        self._proxy: subprocess.Popen[bytes] | None = None
        self._state = "off"
        """As `Condition.service`, but a restart is `stopping` too."""
        self._job = ""
        """`start`, `stop`, `restart` or `reboot`, until it is complete."""
        self._start_at = 0.0
        self._lock, self._is_closed = threading.RLock(), threading.Event()
        self._thread = ThreadPoolExecutor(1)
        self._manager = self._thread.submit(self._manage)

    def close(self) -> None:
        self._is_closed.set()
        self._thread.shutdown()
        self.power_off()
        self._log.close()
        self._manager.result()

    @property
    def condition(self) -> Condition:
        is_returning = self._state == "stopping" and self._job != "stop"
        in_maintenance = False
        with suppress(FileNotFoundError):
            in_maintenance = bool(json.loads(self._overrides.read_text()).get("failover"))
        return Condition("restarting" if is_returning else self._state, self._proxy is not None, in_maintenance)

    @property
    def is_steady(self) -> bool:
        """Whether the daemon runs, and no job waits."""
        return self._state == "running" and not self._job

    @property
    def is_starting(self) -> bool:
        return self._state == "starting" or (self._job not in ("", "stop") and self._state != "stopping")

    @property
    def has_vip(self) -> bool:
        with self._lock:
            return bool(self.host.run("ip", "address", "show", "to", self._settings.vip))

    @property
    def socket(self) -> str:
        return f"{SOCKET_DIRECTORY}/{self.daemon.pid if self.daemon else 0}.sock"

    def describe(self) -> str:
        with self._lock:
            if self._state == "off":
                return "off"
            commands = "ip -brief address", "ip neighbour", "nft --terse list ruleset", "ss -tan exclude time-wait"
            return show("--socket", self.socket).stdout + "".join(self.host.run(*line.split()) for line in commands)

    # What people and accidents do.

    def systemctl(self, job: str) -> None:
        """Replace the job, as `systemctl --no-block` does. Each job except `stop` also turns the machine on."""
        with self._lock:
            if job != "start" or (self._job in ("", "stop") and not self.is_steady):
                self._set_job(job)

    def set_proxy(self, *, runs: bool) -> None:
        with self._lock:
            if runs and self._proxy is None and self._state not in ("off", "killed"):
                with inside(self.host.namespace):
                    listener = socket.create_server(("::", proxy.PORT), family=socket.AF_INET6, dualstack_ipv6=True)
                with listener:
                    arguments = self.name, str(self._settings.idle_timeout)
                    command = self.host.command(sys.executable, "-IS", proxy.__file__, *arguments)
                    self._proxy = subprocess.Popen(command, stdin=listener, start_new_session=True)
            elif not runs and self._proxy is not None:
                self._proxy.kill()
                self._proxy.wait()
                self._proxy = None
            (new := self._directory / "new").write_text(f"{int(self._proxy is None)}\n")
            new.replace(self._directory / "proxy")

    def crash(self) -> None:
        """All processes of the daemon die. systemd cleans up, and starts it again."""
        with self._lock:
            if self._state in ("starting", "running", "stopping"):
                self._set_job("stop" if self._job == "stop" else "start")
                self._clean_up()
                self._start_at = time.monotonic() + RESTART_SECONDS

    def kill(self) -> None:
        """The daemon and the proxy die, and nobody cleans up, as with a container in the network of its host."""
        with self._lock:
            if self._state != "off":
                self._state = "killed"
                self._set_job("")
                self._kill_daemon()
                self.set_proxy(runs=False)

    def power_off(self) -> None:
        """The machine sends nothing more, and loses everything except its disk."""
        with self._lock:
            if self._state != "off":
                self._net.switch.run_ip(f"link set {self._net.port(self.host, 'eth0')} nomaster")
                self.kill()
                self._state = "off"
                self.host.run_ip("link delete eth0")
                self._net.hosts.remove(self.host)
                self.host.close()
                Path(kept_file(self._pid_file, SOCKET_DIRECTORY)).unlink(missing_ok=True)

    # The service manager.

    def _set_job(self, job: str) -> None:
        self._job = job
        (new := self._directory / "new").write_text(
            job and f"1 pyvrrp.service {job.replace('reboot', 'stop')} running\n"
        )
        new.replace(self._directory / "jobs")

    def _manage(self) -> None:
        while not self._is_closed.wait(0.05):
            with self._lock:
                self._read_log()
                self._advance()

    def _read_log(self) -> None:
        for line in self._log.readlines():
            if not REPEATED.search(line):
                self._note(f"{self.name}: {line.rstrip()}")
            if "Startup complete" in line and self._state == "starting":
                self._state = "running"

    def _advance(self) -> None:
        if self.daemon is None or self._state in ("off", "killed", "inactive"):
            if self._job not in ("", "stop") and time.monotonic() >= self._start_at:
                self._start()
        elif (status := self.daemon.process.poll()) is not None:
            if status or self._state != "stopping":
                self.problems.append(f"{self.name}: the daemon has ended with status {status} while {self._state}")
            self._clean_up()
            if self._job == "reboot":
                self.power_off()
                self._set_job("start")
                self._start_at = time.monotonic() + RESTART_SECONDS
        elif self._state == "running" and self._job == "start":
            self._set_job("")
        elif self._state == "running" and self._job:
            self._state = "stopping"
            self.daemon.process.terminate()

    def _start(self) -> None:
        before, self._state = self._state, "starting"
        if before == "off":
            self.host = connect_host(self._net, self.name, int(self.name[1]))
        if before != "inactive":
            self.set_proxy(runs=True)
        self._set_job("start")
        text = self._settings.text(self.name, self._directory / "proxy")
        self.daemon = Service(OURS, self.host, self._directory, text)

    def _clean_up(self) -> None:
        assert self.daemon is not None
        self._state = "inactive"
        self._kill_daemon()
        self.daemon.release()

    def _kill_daemon(self) -> None:
        """No process can react to the end of another one."""
        while self.daemon is not None:
            pids = set(self.host.processes()) - {self._proxy and self._proxy.pid}
            if self.daemon.process.poll() is None:  # it may not be in the namespace yet
                pids.add(self.daemon.pid)
            pids.discard(os.getpid())  # the main thread may be in the namespace for a moment
            if not pids:
                break
            for number in (signal.SIGSTOP, signal.SIGKILL):
                for pid in pids:
                    with suppress(ProcessLookupError):
                        os.kill(pid, number)
            time.sleep(0.01)
        self._read_log()
