"""The table of incidents and planned actions: what a real client, the alerts, the tiles and the plugin make of each.

Critical: clients are not served, or two machines have a VIP. Warning: the next fault would cause that. Planned work
pages nobody. The worst alert and the worst result of the plugin have the same severity, unless the row says why one
of them cannot know. Each row begins with ten healthy minutes in which director a is master.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import yaml

from tests.topology.helpers import incidents as do
from tests.topology.helpers.incidents import STOP, STOP_NGINX, Step, hold, on, power_off, reload, until_master
from tests.topology.helpers.live_prometheus import LivePrometheus
from tests.topology.helpers.monitored_site import CLIENT, START_NGINX, VIP, MonitoredSite, Setup
from tests.topology.helpers.replay import RULES, TILES, Alarms, alert_name, replay
from tests.waiting import until

pytestmark = pytest.mark.root


@dataclass(frozen=True)
class Row:
    name: str
    setup: Setup
    steps: Sequence[Step]
    served: str
    """How many connections of the client are served: all, some or none."""
    alerts: str
    """All that fire at the end. A critical one has an exclamation mark."""
    tiles: str
    """The keys in `TITLES` of the tiles that are not green, or "all". The two that count alerts follow `alerts`."""
    plugin: str
    """Its status on each director: 0 OK, 1 WARNING, 2 CRITICAL. It cannot run where there is a dash."""
    minutes: float = 8
    """How long the last state lasts."""
    earlier: str = ""
    """The critical alerts that have fired and are resolved."""
    changes: str = ""
    """States that the panel "Changes of state" must show."""
    ci: bool = False
    unknown: str = ""
    """What Prometheus or the plugin cannot know, if their severities differ."""


TITLES = {
    "no-master": "Addresses without a master",
    "two-masters": "Addresses with two masters",
    "servers": "Real servers down",
    "directors": "Directors incomplete",
}
INIT = Setup("init")
SERVICE = Setup("service")
POOL = Setup("pool")
SCRIPT = Setup("script", job="old")
PROCESS = Setup("process", job="old")
BESIDE_KEEPALIVED = replace(SCRIPT, keepalived="a")
OTHER_NAMES = replace(SCRIPT, edits=(("b", "instance main", "instance other"),))
TWO_VIPS = replace(SCRIPT, edits=(("ab", f"{VIP}/24", f"{VIP}/24\n192.0.2.11/24"),))
FORKS = "/bin/sh -c '[ -e /run/no-processes ] && ulimit -p 0; /usr/bin/test -e /run/nginx.pid || exit 1'"
FORKING_SCRIPT = replace(SCRIPT, edits=(("ab", r'/usr/bin/test .*"\n user root', f'{FORKS}"\n user nobody'),))
TWO_PAIRS = Setup("script", "abcd", second_pair="cd")
GATEWAY_LINES = "nopreempt\ntrack_gateway\nvirtual_ipaddress_excluded {\n10.0.0.254/24 dev eth1\n}"
UNCONNECTED_GATEWAY = Setup("gateway", edits=(("ab", "nopreempt", GATEWAY_LINES),))
GATEWAY = Setup("gateway", edits=(("ab", "nopreempt", f"{GATEWAY_LINES}\nkeep_connections"),))
SILENT_ROUTER = replace(GATEWAY, edits=(*GATEWAY.edits, ("ab", "track_gateway", "track_gateway 192.0.2.99")))


def writer_and_reader(lines: str = "") -> Setup:
    """nginx stands for a database. Director a has the primary, and b has the replica and the VIP for readers."""
    works = "/usr/bin/test -e /run/nginx.pid"
    edits = [("ab", "weight -20", ""), ("ab", r"priority \d+", f"priority 100\n{lines}")]
    for director, primary, replica in (("a", works, "/bin/false"), ("b", "/bin/false", works)):
        checks = {"replica": replica, "alive": works}
        scripts = (
            f'vrrp_script {name} {{\nscript "{run}"\nuser root\ntimeout 30\n}}\n' for name, run in checks.items()
        )
        edits += [(director, works, primary), (director, r"\Z", "".join(scripts) + READER)]
    return replace(SCRIPT, edits=tuple(edits))


READER = """vrrp_instance reader {
interface eth0
virtual_router_id 11
virtual_ipaddress {
192.0.2.11/24
}
track_script {
web weight 5
replica weight 10
alive
}
}
"""
READER_ON_REPLICA = do.until_metric("b", 'keepalived_vrrp_state{iname="reader', 2)
DROP_VRRP = do.firewall("a b", "ip protocol 112 drop")
TYPO = ("virtual_ipaddress ", "virtual_ipadress ")
EMPTY_POOL = (r"(?s)\n    real_server.*\n    \}", "")
DRAIN = on("a", "pyvrrp drain 10.0.0.21")
BFD = f"bfd_instance router {{\nneighbor_ip {CLIENT}\n}}\nvrrp_instance"
ROUTE = "state BACKUP\nvirtual_routes {\n198.51.100.0/24 via 203.0.113.1\n}"
IPV6_VIP = "state BACKUP\nvirtual_ipaddress_excluded {\nfd00::10/64\n}"
NO_SPARE = "VrrpNobodyWouldTakeOver"
NO_QUORUM = "VirtualServerWithoutQuorum! VirtualServerWithoutQuorum"
HALF_A_DAY = 13 * 60
CONNECTED = do.until_metric("a", "pyvrrp_vrrp_takeover_possible")
SWITCH_FAILS = [do.unplug(port) for port in ("b-0", "a-0", "client-0")]
SERVERS_UNPLUGGED = on("switches", "ip link set b-1 down; ip link set a-1 down")
ROUTER_DIES = on("client", "sysctl -w net.ipv4.conf.eth0.arp_ignore=8")  # as a client, it still works

NO_MACHINE = "the plugin cannot run on a dead machine"
NO_DAEMON = "without a running instance, the plugin cannot know whether another director serves"
NO_HISTORY = "the plugin judges one moment, and cannot know when this began or happened"
NO_CONNECTION = "without keep_connections, the plugin cannot know the state of the other director"


def pool_with(lines: str) -> Setup:
    return replace(POOL, edits=(("ab", "protocol TCP", f"protocol TCP\n{lines}"),))


# The first line of a row is what happens. The second has the client, the alerts, the tiles and the plugin.
# fmt: off
TABLE = [
    # Lost directors.
    Row("backup loses power", SERVICE, [power_off("b")],
        "all", f"DirectorDown {NO_SPARE}", "directors", "1-"),
    Row("master loses power", SCRIPT, [power_off("a")],
        "all", "DirectorDown", "directors", "-0", changes="MASTER", ci=True, unknown=NO_CONNECTION),
    Row("both lose power", SERVICE, [power_off("b"), hold(6), power_off("a")],
        "none", "AllDirectorsDown! DirectorDown", "all", "--", ci=True, unknown=NO_MACHINE),
    Row("both stay dead for over a day", SCRIPT, [power_off("ab")],
        "none", "AllDirectorsDown! DirectorDown", "all", "--", minutes=26 * 60, unknown=NO_MACHINE),
    Row("both lose power with Prometheus", SCRIPT, [power_off("ab"), do.stop_prometheus],
        "none", "AllDirectorsDown! DirectorDown", "all", "--", unknown=NO_MACHINE),
    Row("both have never answered", INIT, [power_off("ab"), do.start_monitoring_now],
        "none", "AllDirectorsDown! DirectorDown", "all", "--", unknown=NO_MACHINE),
    Row("daemon of backup stopped", INIT, [on("b", STOP)],
        "all", "DirectorDown", "directors", "02", unknown=NO_DAEMON),
    Row("both daemons stopped", SCRIPT, [on("b a", STOP)],
        "none", "AllDirectorsDown! DirectorDown", "all", "22"),
    Row("one of three stopped", Setup("service", "abc"), [on("c", STOP)],
        "all", "", "directors", "002", unknown=NO_DAEMON),
    Row("one of three forgotten", Setup("init", "abc"), [on("c", STOP)],
        "all", "DirectorDownForgotten", "directors", "002", minutes=HALF_A_DAY, unknown=NO_DAEMON),
    Row("metrics of master missing", SCRIPT, [do.firewall("a", "tcp dport 9165 reject with tcp reset")],
        "all", "DirectorDown", "directors", "00", unknown="Prometheus cannot know that the director is healthy"),
    Row("worker crashes", INIT, [do.kill_worker],
        "all", "DirectorWorkerRestarted", "", "00", unknown=NO_HISTORY),
    Row("worker keeps crashing", INIT, [do.keep_killing_worker],
        "all", "DirectorIncomplete DirectorWorkerRestarted", "directors", "02", unknown=NO_DAEMON),
    Row("master pauses", INIT, [do.pause_master],
        "all", "VrrpTimersLate", "", "00", unknown=NO_HISTORY),

    # Trackers.
    Row("nginx dead on master", SERVICE, [on("a", STOP_NGINX)],
        "all", f"VrrpFault {NO_SPARE}", "", "11", changes="FAULT MASTER"),
    Row("nginx dead on both", SERVICE, [on("b a", STOP_NGINX)],
        "none", "VrrpNoMaster! VrrpFault", "no-master", "22", ci=True),
    Row("script fails on master", SCRIPT, [on("a", STOP_NGINX)],
        "all", f"TrackedScriptFails {NO_SPARE}", "", "11"),
    # Without keep_connections, a backup sees only the fallen priority of its master. So its plugin only warns.
    Row("script fails on both", SCRIPT, [on("b a", STOP_NGINX)],
        "none", "TrackedServiceFailsOnMaster! TrackedScriptFails", "", "21"),
    Row("script cannot start a process", FORKING_SCRIPT, [on("a", "touch /run/no-processes")],
        "all", "CheckResultOnlyKept", "", "10"),
    Row("script repaired", SCRIPT,
        [on("a", STOP_NGINX), until_master("b"), on("b", STOP_NGINX), until_master("a"), hold(8),
         on("a b", START_NGINX)],
        "all", "", "", "10", minutes=1, earlier="TrackedServiceFailsOnMaster!", unknown=NO_CONNECTION),
    Row("process dead on backup", PROCESS, [on("b", STOP_NGINX)],
        "all", "TrackerFails", "", "01"),
    Row("process dead on both", PROCESS, [on("b a", STOP_NGINX)],
        "none", "TrackedServiceFailsOnMaster! TrackerFails", "", "21"),
    Row("process runs only on master", PROCESS, [on("b", STOP_NGINX), do.start_monitoring_now],
        "all", "", "", "01", unknown="the plugin cannot know that the process has never run on a backup"),
    Row("flapping", SCRIPT, [do.flap],
        "all", "VrrpFlapping", "", "11"),
    Row("BFD neighbor silent", INIT, [reload("b", "vrrp_instance", BFD)],
        "all", "BfdSessionDown", "", "01"),

    # The network.
    Row("split brain", SERVICE, [DROP_VRRP],
        "all", f"VrrpTwoMasters! VrrpAddressConflict! {NO_SPARE}", "two-masters", "22"),
    Row("split brain with other names", OTHER_NAMES, [DROP_VRRP],
        "all", "VrrpTwoMasters! VrrpAddressConflict!", "two-masters", "22"),
    Row("intervals differ", SCRIPT, [reload("b", "advert_int 1", "advert_int 2")],
        "all", "VrrpTwoMasters! VrrpNeitherMasterYields! VrrpAdvertisementsRefused", "two-masters", "22", minutes=15),
    Row("another machine takes the VIP", INIT, [do.take_vip],
        "none", "VrrpAddressConflict!", "two-masters", "20", ci=True),
    Row("cable of backup pulled", INIT, [on("switches", "ip link set b-0 down")],
        "all", "VrrpFault", "", "01"),
    Row("kernel refuses a route", INIT, [reload("ba", "state BACKUP", ROUTE)],
        "all", "VrrpAddressMissing", "", "10"),
    # The client of these two rows needs neither IPv6 nor the cloud, whose API is a closed port of the director.
    Row("kernel refuses a VIP", INIT,
        [on("a", "sysctl -w net.ipv6.conf.eth0.disable_ipv6=1"), reload("ba", "state BACKUP", IPV6_VIP)],
        "all", "VrrpAddressMissing!", "", "20"),
    Row("cloud does not answer", INIT,
        [on("a b", "umask 077; echo test >/run/token"), reload("ba", "nopreempt", "cloud hetzner /run/token")],
        "all", "VrrpNotInCloud! VrrpNotInCloud", "", "21"),

    # A gateway with track_gateway.
    Row("switch of clients fails", GATEWAY, [CONNECTED, *SWITCH_FAILS],
        "none", "VrrpMasterCutOff!", "", "21", ci=True),
    Row("switch fails without keep_connections", UNCONNECTED_GATEWAY, SWITCH_FAILS,
        "none", "VrrpMasterCutOff!", "", "01", unknown=NO_CONNECTION),
    Row("router dies", GATEWAY, [CONNECTED, ROUTER_DIES, do.until_metric("a", "pyvrrp_vrrp_router_silent")],
        "all", "", "", "00"),
    Row("backup reboots beside a router that never answered", SILENT_ROUTER, [CONNECTED, power_off("b")],
        "all", f"DirectorDown {NO_SPARE}", "directors", "1-"),
    Row("backup loses the servers", UNCONNECTED_GATEWAY, [on("switches", "ip link set b-1 down")],
        "all", "VrrpFault", "", "01"),
    Row("both lose the servers", GATEWAY, [CONNECTED, SERVERS_UNPLUGGED],
        "none", "VrrpNoMaster! VrrpFault", "no-master", "22"),
    Row("both lose the servers without keep_connections", UNCONNECTED_GATEWAY, [SERVERS_UNPLUGGED],
        "none", "VrrpNoMaster! VrrpFault", "no-master", "22", ci=True),

    # A database with a VIP for writers, which the client uses, and one for readers.
    Row("writer and reader", writer_and_reader(), [READER_ON_REPLICA],
        "all", "VrrpFault TrackedScriptFails", "", "11"),
    Row("connected writer and reader", writer_and_reader("keep_connections"), [READER_ON_REPLICA],
        "all", f"VrrpFault TrackedScriptFails {NO_SPARE}", "", "11"),
    Row("reader falls back to the primary", writer_and_reader(), [READER_ON_REPLICA, on("b", STOP_NGINX)],
        "all", "VrrpFault TrackedScriptFails", "", "11"),
    Row("both databases down", writer_and_reader(), [READER_ON_REPLICA, on("b a", STOP_NGINX)],
        "none", "VrrpNoMaster! VrrpFault TrackedScriptFails", "no-master", "22"),

    # Mistakes.
    Row("refused reload", SERVICE, [reload("a", r"(?s).+", "")],
        "all", "DirectorReloadFailed", "", "10"),
    Row("typo on both", SCRIPT, [reload("ba", *TYPO)],
        "all", "DirectorReloadFailed", "", "11", ci=True),
    Row("typo on backup", SCRIPT, [reload("b", "vrrp_instance", "vrrp_instanse")],
        "all", "DirectorReloadFailed", "", "01"),
    Row("emptied pool undone", POOL, [reload("ba", *EMPTY_POOL), hold(5), on("a b", "pyvrrp reload --previous")],
        "all", "", "", "00", earlier="ConfigErrorRemovedAddress!"),
    Row("emptied pool", POOL, [reload("ba", *EMPTY_POOL)],
        "none", "ConfigErrorRemovedAddress!", "no-master", "21"),
    Row("emptied pool on backup", POOL, [reload("b", *EMPTY_POOL)],
        "all", f"ConfigErrorRemovedAddress {NO_SPARE}", "", "11"),
    Row("VIP deleted on master", TWO_VIPS, [reload("a", f"{VIP}/24", "")],
        "none", "VrrpNoMaster!", "no-master", "01",
        unknown="the plugin cannot know whether this VIP is new, or has had clients"),
    Row("forgotten failover", SERVICE, [on("a", "pyvrrp failover")],
        "all", "VrrpFailoverForgotten", "", "00", minutes=HALF_A_DAY, unknown=NO_HISTORY),

    # Planned work.
    Row("reload and restart", SERVICE, [on("a", "pyvrrp reload"), hold(1), on("a", "pyvrrp restart"), hold(1)],
        "all", "", "", "00"),
    Row("failover test", SERVICE, [on("a", "pyvrrp failover --test")],
        "all", "", "", "00", changes="BACKUP MASTER"),
    Row("failover with drain", SERVICE,
        [do.open_connection, on("a", "pyvrrp failover --drain 50 >/dev/null &"),
         do.until_metric("a", "pyvrrp_drain_connections"), hold(10)],
        "all", "", "", "00"),
    Row("reboot of master", INIT, [on("a", STOP), until_master("b"), hold(3), do.start("a")],
        "all", "", "", "00", changes="MASTER"),
    Row("VIP added on backup first", SCRIPT, [reload("b", f"{VIP}/24", f"{VIP}/24\n192.0.2.11/24")],
        "all", "VrrpAddressOnlyOnBackup", "", "01"),
    Row("VIP removed before a reboot", TWO_VIPS, [reload("ba", "192.0.2.11/24", ""), hold(2), power_off("b")],
        "all", "", "directors", "0-", minutes=4),
    Row("pair retired", SCRIPT, [do.remove_targets("ab"), power_off("ab")],
        "none", "", "all", "--"),

    # Unlike directors, and several pairs.
    Row("keepalived is master", BESIDE_KEEPALIVED, [],
        "all", "", "", "-0", ci=True),
    Row("stopped beside keepalived", BESIDE_KEEPALIVED, [on("b", STOP)],
        "all", "DirectorDown", "all", "-2", unknown=NO_DAEMON),
    Row("fault beside keepalived", BESIDE_KEEPALIVED, [reload("b", "weight -20", ""), on("b", STOP_NGINX)],
        "all", "VrrpFault TrackedScriptFails", "", "-1"),
    Row("cable pulled beside keepalived", BESIDE_KEEPALIVED, [on("switches", "ip link set b-0 down")],
        "all", "VrrpFault", "", "-1"),
    Row("kept out after keepalived died", BESIDE_KEEPALIVED,
        [power_off("a"), until_master("b"), on("b", "pyvrrp failover --force || true")],
        "none", "VrrpNoMaster!", "no-master", "-2"),
    Row("other names", OTHER_NAMES, [],
        "all", "", "", "00"),
    Row("two pairs", TWO_PAIRS, [],
        "all", "", "", "0000"),
    Row("two pairs without the label cluster", replace(TWO_PAIRS, job="old"), [],
        "all", "VrrpTwoClusters", "", "0000", unknown="Prometheus cannot know that the pairs are unrelated"),
    Row("one of two pairs dead", replace(TWO_PAIRS, job="old", edits=(("cd", "id 10", "id 11"),)), [power_off("ab")],
        "none", "AllDirectorsDown! DirectorDown", "no-master directors", "--00", unknown=NO_MACHINE),

    # A NAT pool on real IPVS.
    Row("deployment", POOL, [DRAIN, on("s1", STOP_NGINX), do.until_metric("a", "pyvrrp_real_server_up", 0)],
        "all", "", "", "00"),
    Row("forgotten drain on one director", replace(POOL, edits=(("ab", "share_drains", ""),)), [DRAIN],
        "all", "RealServerDrainForgotten RealServerOnSomeDirectors", "", "00", minutes=HALF_A_DAY, unknown=NO_HISTORY),
    Row("one server down", POOL, [on("s1", STOP_NGINX)],
        "all", "RealServerDown", "servers", "11"),
    Row("all servers down", POOL, [on("s1 s2", STOP_NGINX)],
        "none", f"{NO_QUORUM} RealServerDown {NO_SPARE}", "servers", "22"),
    Row("one drained and one down", POOL, [DRAIN, on("s2", STOP_NGINX)],
        "none", f"{NO_QUORUM} RealServerDown", "servers", "21"),  # track_virtual_servers counts a drained server
    Row("all drained", POOL, [DRAIN, on("a", "pyvrrp drain 10.0.0.22 --force")],
        "none", "VirtualServerWithoutQuorum!", "", "20"),  # b does not drain its last server on the order of a
    Row("fail_open", pool_with("fail_open"), [on("s1 s2", "touch /run/sick")],
        "all", f"VirtualServerWithoutQuorum RealServerDown {NO_SPARE}", "servers", "11"),
    Row("fail_open with dead servers", pool_with("fail_open"), [on("s1 s2", STOP_NGINX)],
        "none", f"{NO_QUORUM} RealServerDown {NO_SPARE}", "servers", "21"),
    Row("sorry server", pool_with("sorry_server 10.0.0.22 81"), [on("s1 s2", "touch /run/sick")],
        "none", f"{NO_QUORUM} RealServerDown {NO_SPARE}", "servers", "22"),
    Row("backup loses its pool", POOL, [do.unplug("b-1")],
        "all", f"VirtualServerWithoutQuorum RealServerDown {NO_SPARE}", "servers", "11"),
    Row("master stops forwarding", POOL, [on("a", "sysctl -w net.ipv4.ip_forward=0")],
        "all", f"LoadBalancingImpossible {NO_SPARE}", "", "11"),
    Row("one server loses its route", POOL, [on("s1", "ip route del default")],
        "some", "RealServerSendsNoAnswer!", "", "20"),
    Row("all servers lose their routes", POOL, [on("s1 s2", "ip route del default")],
        "none", "ClientsGetNoAnswer!", "", "20"),
    Row("DR servers lack a route to one client", replace(POOL, edits=(("ab", "lb_kind NAT", "lb_kind DR"),)),
        [on("s1 s2", f"ip address add {VIP}/32 dev lo; ip route add blackhole {CLIENT}")],
        "none", "ClientsGetNoAnswer", "", "00", unknown=NO_HISTORY),  # for five minutes, it looks like a port scan
    Row("neighbor table nearly full", POOL, [do.crowd_neighbors],
        "all", "KernelTableNearlyFull", "", "11"),
    Row("servers are full", POOL, [reload("ba", "HTTP_GET", "uthreshold 1\nHTTP_GET")],
        "none", "VirtualServerFull!", "", "20"),
    Row("kernel refuses a scheduler", POOL, [reload("b", "lb_algo wrr", "lb_algo twos")],
        "all", "IpvsTableDiffers", "", "00", unknown="Prometheus cannot know that the former scheduler still serves"),
    Row("kernel lacks IPVS", POOL, [do.remove_ipvs],
        "none", "LoadBalancingImpossible! LoadBalancingImpossible", "", "21"),
    Row("backup is cut off", POOL, [do.unplug("b-0")],
        "all", f"VrrpFault {NO_SPARE}", "", "11"),
    Row("master is cut off", POOL, [do.unplug("a-0")],
        "all", f"VrrpFault {NO_SPARE}", "", "11", changes="FAULT MASTER"),
]
# fmt: on


def parameters(row: Row):
    marks = [] if row.ci else [pytest.mark.release]
    if row.setup.kind == "pool":
        marks.append(pytest.mark.uml)
    if row.setup.keepalived:
        marks.append(pytest.mark.keepalived)
    return pytest.param(row, row.setup, id=row.name.replace(" ", "_"), marks=marks)


@pytest.fixture
def site(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[MonitoredSite]:
    with ExitStack() as stack:
        yield MonitoredSite(request.param, tmp_path, stack)


def critical(alerts: set[str]) -> set[str]:
    return {name for name in alerts if name.endswith("!")}


def colored_tiles(row: Row) -> set[str]:
    if row.tiles == "all":
        return set(TILES)
    counters = {"Critical alerts" if name.endswith("!") else "Warnings" for name in row.alerts.split()}
    return counters | {TITLES[key] for key in row.tiles.split()}


@pytest.mark.parametrize(("row", "site"), [parameters(row) for row in TABLE], indirect=["site"])
def test_row(row: Row, site: MonitoredSite) -> None:
    site.start()
    for step in row.steps:
        step(site)
    site.until(lambda: site.served() == row.served, f"{row.served} of the connections are served")
    expected = (row.served, set(row.alerts.split()), colored_tiles(row), row.plugin)
    replays: list[Alarms] = []
    seen = []

    def is_as_expected() -> bool:
        served = site.served()
        alarms = replay([*site.phases, site.observe(row.minutes)], site.folder)
        colored = {title for title, color in alarms.colors.items() if color != "green"}
        plugin = "".join(map(site.plugin, row.setup.directors))
        replays.append(alarms)
        seen.append((served, alarms.firing, colored, plugin))
        return seen[-1] == expected

    until(is_as_expected, str(expected), within=120, describe=lambda: f"seen: {seen[-1]}")
    alarms = replays[-1]
    assert critical(alarms.ever_fired - alarms.firing) == set(row.earlier.split())
    assert alarms.changes >= set(row.changes.split())
    if not row.steps:
        assert alarms.changes == set()


@pytest.mark.parametrize("row", TABLE, ids=lambda row: row.name.replace(" ", "_"))
def test_prometheus_and_the_plugin_agree_unless_one_cannot_know(row: Row) -> None:
    of_alerts = max((2 if name.endswith("!") else 1 for name in row.alerts.split()), default=0)
    of_plugin = max((int(status) for status in row.plugin if status != "-"), default=0)
    if of_alerts == of_plugin:
        assert not row.unknown
    else:
        assert "cannot" in row.unknown


def test_each_alert_fires_in_some_row() -> None:
    (group,) = yaml.safe_load(RULES.read_text())["groups"]
    shipped = {alert_name({"alertname": rule["alert"], **rule["labels"]}) for rule in group["rules"] if "alert" in rule}
    assert shipped == {name for row in TABLE for name in row.alerts.split()}


@pytest.mark.release
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("site", [INIT], indirect=True)
def test_the_guide_with_a_running_prometheus(site: MonitoredSite) -> None:
    """The rules have their real times, so this takes seven minutes."""
    site.start()
    prometheus = LivePrometheus(site)
    site.until(lambda: set(prometheus.colors().values()) == {"green"}, "all tiles are green")

    prometheus.add_trial_target()
    page = "No director of the cluster of 127.0.0.1:1 answers"
    until(lambda: prometheus.pages() == [page], "the trial pages", within=300, describe=prometheus.describe)
    assert site.served() == "all"
    assert [site.run(name, prometheus.plugin_command).split()[1] for name in "ab"] == ["OK", "OK"]
    assert "CRITICAL" in site.run("a", "pyvrrp status --plugin --socket /nonexistent || test $? = 2")

    site.run("b", STOP)
    site.start_daemon("b")
    site.until(lambda: "BACKUP" in prometheus.changes(), "the panel shows the first state of a new daemon")

    prometheus.remove_trial_target()
    site.power_off("ab")
    page = f"No director of {VIP} answers"
    until(lambda: prometheus.pages() == [page], "the outage pages", within=300, describe=prometheus.describe)
    assert site.served() == "none"
    assert "green" not in prometheus.colors().values()
    assert {rule["health"] for rule in prometheus.rules()} == {"ok"}
