"""Directors with nginx or with a NAT pool, a client, and the history of their metrics.

The directors are a, b, c and d. The real servers are s1 and s2. The client is also the directors' router.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from tests.topology.helpers.daemons import KEEPALIVED, PROGRAMS
from tests.topology.helpers.machines import Machines
from tests.topology.helpers.replay import Phase, Scrape
from tests.waiting import until

VIP = "192.0.2.10"
CLIENT = "192.0.2.50"
CURL = "curl -fs --noproxy '*'"
START_NGINX = "nginx -e /dev/null -c /etc/keepalived/nginx.conf >/dev/null"
NGINX = """pid /run/nginx.pid; master_process off; events {}
http { access_log off; server { listen 80;
location = / { if (-f /run/sick) { return 503; } return 200; }
location /page { return 200 served; } }
server { listen 81; return 200 sorry; } }"""
GLOBALS = "global_defs {\n metrics_address :9165\n vrrp_rt_priority 50\n vrrp_rlimit_rttime 60000000\n}\n"
"""In a guest kernel on a busy machine, the start of a worker counts as seconds of CPU time."""
INIT = {
    "init": "",
    "service": "--service nginx",
    "gateway": "",
    "pool": "--gateway 10.0.0.254/24 --server 10.0.0.21:80 --server 10.0.0.22:80",
}
"""The options of `pyvrrp init` for each kind of site. The directors of a gateway and a pool have a second network."""
TRACKERS = {
    "script": 'vrrp_script web {\n script "/usr/bin/test -e /run/nginx.pid"\n user root\n timeout 30\n weight -20\n}\n',
    "process": "vrrp_track_process web {\n process nginx\n weight -20\n}\n",
}
"""The other kinds have an ordinary file of keepalived, with a tracker and a harmless error."""
ORDINARY = """vrrp_instance main {{
 state BACKUP
 interface eth0
 virtual_router_id 10
 priority {priority}
 advert_int 1
 keyword_of_an_old_version
 virtual_ipaddress {{
  192.0.2.10/24
 }}
 track_{kind} {{
  web
 }}
}}
"""


@dataclass(frozen=True)
class Setup:
    kind: str
    directors: str = "ab"
    job: str = "pyvrrp"
    """The guide's job also has the label cluster. Any other stands for a job from before that guide."""
    edits: tuple[tuple[str, str, str], ...] = ()
    """The arguments for `MonitoredSite.edit`."""
    keepalived: str = ""
    """The director that runs keepalived, and is no target."""
    second_pair: str = ""
    """The directors that are in another network with the same addresses."""


class MonitoredSite:
    def __init__(self, setup: Setup, folder: Path, stack: ExitStack) -> None:
        self.setup = setup
        self.folder = folder
        self.stack = stack
        self.phases: list[Phase] = []
        self.targets = [name for name in setup.directors if name != setup.keepalived]
        self.powered = set(setup.directors)
        self.counts_late_timers = False
        """A busy test machine is no incident."""
        self.addresses = {name: [f"192.0.2.{number}"] for number, name in enumerate(setup.directors, 1)}
        if setup.kind in ("gateway", "pool"):
            for number, own in enumerate(self.addresses.values(), 1):
                own.append(f"10.0.0.{number}")
        if setup.kind == "pool":
            self.addresses |= {"s1": ["10.0.0.21"], "s2": ["10.0.0.22"]}
        self.machines = Machines(folder, {**self.addresses, "client": [CLIENT]}, stack)
        self.run = self.machines.run

    def start(self) -> None:
        """Start all machines, and record ten minutes in which a is master."""
        self._prepare_machines()
        self._write_files()
        for name in self.setup.directors:
            self.start_daemon(name)
            is_first = name in ("a", self.setup.second_pair[:1])
            if is_first:
                self.until_master(name)
            if name in self.targets:
                self.until_metric(name, f"keepalived_advertisements_{'sent' if is_first else 'received'}_total")
        if self.setup.kind in ("service", "pool"):
            self.until_metric("a", "pyvrrp_vrrp_takeover_possible")
        self.until(self._hold_steady_state, "no instance changes its state")

    def _hold_steady_state(self) -> bool:
        """The directors are scraped one after the other, so a handover between them would look like a split brain."""
        phase = self.observe(10)
        states = [series for series in phase.second if series.startswith("keepalived_vrrp_state{")]
        is_steady = all(phase.first.get(series) == phase.second[series] for series in states)
        if is_steady:
            self.phases.append(phase)
        return is_steady

    def _prepare_machines(self) -> None:
        for name in self.addresses:
            (self.folder / name / "nginx.conf").write_text(NGINX)
            router = CLIENT if name in self.setup.directors else "10.0.0.254"
            self.run(name, f"ip route add default via {router}")
            if self.setup.kind == "pool" and name in self.setup.directors:
                self.run(name, "sysctl -w net.ipv4.ip_forward=1")
            else:
                self.run(name, f"mkdir /var/lib/nginx; {START_NGINX}")
        self.run("switches", "ip link add other up type bridge")
        for name in self.setup.second_pair:
            self.run("switches", f"ip link set {name}-0 master other")

    def _write_files(self) -> None:
        kind = self.setup.kind
        files = [self.folder / name / "keepalived.conf" for name in self.setup.directors]
        if kind in INIT:
            self.run("a", f"pyvrrp init {' '.join(map(str, files))} --interface eth0 --vip {VIP}/24 {INIT[kind]}")
        else:
            for number, file in enumerate(files):
                file.write_text(TRACKERS[kind] + ORDINARY.format(kind=kind, priority=100 - 10 * number))
        for file in files:
            file.write_text(GLOBALS + file.read_text())
        for edit in self.setup.edits:
            self.edit(*edit)

    def start_daemon(self, name: str) -> None:
        command = "systemctl start pyvrrp"
        if name == self.setup.keepalived:
            command = PROGRAMS[KEEPALIVED]
        self.run(name, f"STATE_DIRECTORY=/var/lib/pyvrrp {command}")

    def edit(self, names: str, pattern: str, replacement: str) -> None:
        """Change the file of each of these directors."""
        for name in names:
            file = self.folder / name / "keepalived.conf"
            text, count = re.subn(pattern, replacement, file.read_text())
            assert count, f"{pattern} is not in the file"
            file.write_text(text)

    def power_off(self, names: str) -> None:
        for name in names:
            self.machines.switch_off(name)
            self.powered.remove(name)

    # ---- What the client and the monitoring see.

    def served(self) -> str:
        """How many of four new connections are served: all, some or none."""
        request = f"{CURL} -m 2 http://{VIP}/page &"
        count = self.run("client", f"{request * 4} wait").count("served")
        return {0: "none", 4: "all"}.get(count, "some")

    def plugin(self, name: str) -> str:
        """The exit status of the check for Nagios, or a dash where it cannot run."""
        if name not in self.powered or name == self.setup.keepalived:
            return "-"
        _, status = self.run(name, "pyvrrp status --plugin --timeout 60; echo $?").splitlines()
        return status

    def metrics(self, name: str) -> str:
        """They do not use the clients' network, as with a separate one for management."""
        return self.run(name, f"{CURL} -m 30 127.0.0.1:9165/metrics || true") if name in self.powered else ""

    def scrape(self) -> Scrape:
        """The series that Prometheus would store. It also has a dead target that is no director."""
        found = {'up{job="node",instance="printer"}': 0.0}
        for name in self.targets:
            target = f'job="{self.setup.job}",instance="{name}"'
            if self.setup.job == "pyvrrp":
                target += ',cluster="second"' if name in self.setup.second_pair else ',cluster="web"'
            lines = [line for line in self.metrics(name).splitlines() if not line.startswith("#")]
            for line in [f"up {int(bool(lines))}", *lines]:
                series, _, value = line.rpartition(" ")
                metric, _, labels = series.removesuffix("}").partition("{")
                if self.counts_late_timers or "timer_lateness" not in metric:
                    found[f"{metric}{{{target},{labels}}}"] = float(value)
        return found

    def observe(self, minutes: float) -> Phase:
        first = self.scrape()
        time.sleep(1.5)  # the scrape interval: longer than the cache of the metrics, and than advert_int
        return Phase(first, self.scrape(), minutes)

    def hold(self, minutes: float) -> None:
        """Let the present state last for this time in the replay."""
        self.phases.append(self.observe(minutes))

    def worker(self, name: str) -> int:
        return json.loads(self.run(name, "pyvrrp show --json"))["daemon"]["workers"][0]["pid"]

    def until(self, condition: Callable[[], object], what: str) -> None:
        def check() -> object:
            return condition() or time.sleep(1)  # each check starts programs, which delay the server of the metrics

        until(check, what, within=120)

    def until_master(self, name: str) -> None:
        self.until(lambda: f"{VIP}/" in self.run(name, "ip address"), f"{name} has the VIP")

    def until_metric(self, name: str, metric: str, value: str = r"[1-9]\d*") -> None:
        line = re.compile(rf"^{metric}\b.* {value}$", re.MULTILINE)
        self.until(lambda: line.search(self.metrics(name)), f"{metric} is {value} on {name}")

    def describe(self) -> str:
        script = "pyvrrp status --plugin; pyvrrp show; true"
        return "\n".join(f"--- {name}\n{self.run(name, script)}" for name in sorted(self.powered))
