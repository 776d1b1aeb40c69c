"""The daemon's status as metrics for Prometheus."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import fields
from enum import StrEnum
from itertools import islice
from operator import attrgetter
from typing import Final

from pyvrrp import __version__
from pyvrrp.core.bfd.snapshot import BfdSnapshot
from pyvrrp.core.lvs.snapshot import LvsSnapshot, PoolMetrics, Traffic, VirtualServerSnapshot, column
from pyvrrp.core.notes import BOUNDS, HistogramSnapshot
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, Stats, TrackerSnapshot, VrrpSnapshot
from pyvrrp.model.tracked_pools import Health
from pyvrrp.model.vrrp import State
from pyvrrp.observe.counter_names import COUNTER_NAMES
from pyvrrp.observe.kept_results import kept_results
from pyvrrp.observe.others import has_master, may_be_cut_off
from pyvrrp.observe.role_scripts import RoleScripts
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary_lvs import Clients
from pyvrrp.time_units import SECOND, seconds

# ---- Writes metrics as text: OpenMetrics 1.0, or Prometheus' text format 0.0.4.

OPENMETRICS: Final = "application/openmetrics-text; version=1.0.0; charset=utf-8"
PLAIN: Final = "text/plain; version=0.0.4; charset=utf-8"
_POOLS_PER_CHUNK: Final = 100
"""Number of pools of real servers whose samples are written at a time."""
_BUCKET_LIMITS: Final = (*(f"{seconds(bound):g}" for bound in BOUNDS), "+Inf")
_ESCAPES: Final = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})


class Kind(StrEnum):
    GAUGE = "gauge"
    COUNTER = "counter"
    HISTOGRAM = "histogram"


class Family:
    """A metric with its samples. The first sample with the same labels counts: Prometheus refuses duplicates."""

    def __init__(
        self, name: str, help_text: str, samples: Iterable[tuple[float, str]] = (), *, is_histogram: bool = False
    ) -> None:
        """`name`: that of a counter ends with _total. `samples`: the arguments for `add`."""
        self.name = name
        if is_histogram:
            self.kind = Kind.HISTOGRAM
        else:
            self.kind = Kind.COUNTER if name.endswith("_total") else Kind.GAUGE
        self.help = help_text
        self.samples: dict[str, int | float] = {}
        """Values by what follows the name: labels, and before them the suffix of a part of a histogram."""
        self.pools: Sequence[tuple[bytes, str]] = ()
        """Samples of real servers, of which there can be 300,000: for each pool what follows the names, as a format
        with a line for each sample, and the values as a `column`."""
        for value, label_text in samples:
            self.add(value, label_text)

    def add(self, value: int | float, label_text: str = "") -> None:
        """`label_text`: see `labels`."""
        self.samples.setdefault(label_text, value)

    def add_histogram(self, histogram: HistogramSnapshot, label_text: str) -> None:
        """Add a histogram, in seconds. Each bucket has all durations up to its limit."""
        count = 0
        for limit, number in zip(_BUCKET_LIMITS, histogram.counts, strict=False):
            count += number
            self.samples.setdefault(f"_bucket{labels(label_text, le=limit)}", count)
        self.samples.setdefault(f"_sum{label_text}", seconds(histogram.total))
        self.samples.setdefault(f"_count{label_text}", count)


def labels(others: str = "", **values: object) -> str:
    """``{iname="web",vrid="60"}``. `others`: labels that come first, made by this function."""
    text = ",".join([f'{name}="{str(value).translate(_ESCAPES)}"' for name, value in values.items()])
    return f"{others[:-1]},{text}}}" if others else f"{{{text}}}"


def render(families: Iterable[Family], *, openmetrics: bool) -> bytes:
    """The text. Metrics without samples are left out."""
    return b"".join(text_parts(families, openmetrics=openmetrics))


def text_parts(families: Iterable[Family], *, openmetrics: bool) -> Iterator[bytes]:
    """Yield the text in small parts: the whole can have tens of megabytes."""
    for family in families:
        if not family.samples and not family.pools:
            continue
        # OpenMetrics calls a counter by its name without _total.
        name = family.name.removesuffix("_total") if openmetrics else family.name
        lines = [f"# HELP {name} {family.help}\n# TYPE {name} {family.kind}\n"]
        lines += [f"{family.name}{labels} {value}\n" for labels, value in family.samples.items()]
        yield "".join(lines).encode(errors="replace")  # names may come from a file that is not UTF-8
        begin = f"\n{family.name}".encode()
        pools = iter(family.pools)
        while chunk := list(islice(pools, _POOLS_PER_CHUNK)):
            form = b"".join([form for form, _ in chunk]).replace(b"\n", begin)
            yield form[1:] % tuple(" ".join([values for _, values in chunk]).encode().split()) + b"\n"
    if openmetrics:
        yield b"# EOF\n"


# ---- Metrics of the daemon itself and of BFD sessions.


def daemon_families(status: Status | None) -> Iterator[Family]:
    """`status`: None if the daemon does not answer."""
    build = [(1, labels(version=__version__))]
    yield Family("keepalived_exporter_build_info", "Version of pyvrrp, which serves these metrics", build)
    is_up = status is not None and all(worker.problem is None for worker in status.daemon.workers)
    yield Family("keepalived_up", "1 if the daemon and all of its workers answer", [(int(is_up), "")])
    if status is None:
        return
    daemon = status.daemon
    workers = [(worker, labels(worker=worker.role)) for worker in daemon.workers]
    started = status.epoch(daemon.started) / SECOND
    yield Family("pyvrrp_start_time_seconds", "Start of the daemon, since 1970", [(started, "")])
    yield Family("pyvrrp_config_problems", "Errors in the running configuration", [(len(daemon.problems), "")])
    dropped = [(1, labels(vip=name)) for name in daemon.dropped]
    yield Family("pyvrrp_config_dropped", "1 if a reload with new errors removed this virtual server", dropped)
    reloads = [(count, labels(result=result)) for result, count in daemon.reloads]
    yield Family("pyvrrp_reloads_total", "Reloads by result: complete, incomplete or refused", reloads)
    is_complete = [(int(daemon.last_reload_result in (None, "complete")), "")]
    yield Family("pyvrrp_last_reload_successful", "0 if the last reload was refused or incomplete", is_complete)
    answers = [(int(worker.problem is None), own) for worker, own in workers]
    yield Family("pyvrrp_worker_up", "1 if the worker process answers", answers)
    restarts = [(worker.restarts, own) for worker, own in workers]
    yield Family("pyvrrp_worker_restarts_total", "Times that the worker process was replaced", restarts)
    meaning = "Timer latency: time from when a timer was due until it was handled"
    lateness = Family("pyvrrp_timer_lateness_seconds", meaning, is_histogram=True)
    for worker, own in workers:
        if worker.lateness is not None:
            lateness.add_histogram(worker.lateness, own)
    yield lateness
    tables = [(table, labels(table=table.name, sysctl=table.sysctl)) for table in status.kernel_tables]
    entries = [(table.entries, own) for table, own in tables]
    yield Family("pyvrrp_kernel_table_entries", "Entries in the conntrack table or a neighbor table", entries)
    limits = [(table.limit, own) for table, own in tables]
    yield Family("pyvrrp_kernel_table_limit", "The number of entries at which the kernel drops packets", limits)
    kept = [(1, labels(kind=check.kind, name=check.name, cause=check.cause)) for check in kept_results(status, status)]
    yield Family("pyvrrp_check_result_kept", "1 if this script or health check only keeps its last result", kept)


def bfd_families(bfd: BfdSnapshot) -> Iterator[Family]:
    states = [
        (int(session.state == "Up"), labels(name=session.name, neighbor=session.neighbor)) for session in bfd.sessions
    ]
    yield Family("pyvrrp_bfd_session_up", "1 if the BFD session is up", states)


# ---- Metrics of virtual and real servers. Most are described in `PoolMetrics`.


def lvs_families(lvs: LvsSnapshot, clients: Clients | None = None) -> Iterator[Family]:
    """With `clients`, the metrics also say which virtual servers are idle."""
    yield Family("pyvrrp_ipvs_ready", "1 if the kernel's IPVS can be used", [(int(lvs.ipvs_ready), "")])
    sysctls = [(1, labels(sysctl=name)) for name in lvs.disabled_forwarding]
    yield Family("pyvrrp_forwarding_disabled", "1 if NAT needs this sysctl, and it is 0", sysctls)
    pools = _pools(lvs)
    silent = [(1, labels(own, real_server=server)) for own, pool in pools.items() for server in pool.silent_servers]
    yield Family("pyvrrp_real_server_silent", "1 if a NAT server gets TCP connections and sends nothing back", silent)
    described = [
        (field.name, field.type, Family(field.metadata["metric"], field.metadata["words"]))
        for field in fields(PoolMetrics)
        if field.metadata
    ]
    for name, kind, family in described:
        if kind == "int":
            for own, pool in pools.items():
                family.add(getattr(pool, name), own)
            yield family
    announced = [
        (int(announcement.announced), labels(address=announcement.address, interface=announcement.dev))
        for announcement in lvs.announcements
    ]
    yield Family("pyvrrp_address_announced", "1 if this director announces the address", announced)
    forms = [(_pool_format(own, pool.real_server), pool) for own, pool in pools.items() if pool.real_server]
    for name, kind, family in described:
        if kind == "str":
            family.pools = [(form, values) for form, pool in forms if (values := getattr(pool, name))]
            yield family
    durations = Family(
        "pyvrrp_check_duration_seconds", "How long health checks took, by their keyword", is_histogram=True
    )
    for keyword, histogram in lvs.check_durations:
        durations.add_histogram(histogram, labels(check=keyword))
    longest = Family("pyvrrp_real_server_last_check_duration_seconds", "How long the slowest of the last checks took")
    checked = (_checked(form, pool.check_duration) for form, pool in forms)
    longest.pools = [(form, durations) for form, durations in checked if durations]
    yield from (durations, longest)
    if clients is not None:
        yield from _idle_pools(pools, clients, set(lvs.suspended))


def _pools(lvs: LvsSnapshot) -> dict[str, PoolMetrics]:
    """The virtual servers, by their labels."""
    pools = lvs.metrics or [_pool_metrics(service) for service in lvs.virtual_servers]
    return {labels(virtual_server=pool.virtual_server, protocol=pool.protocol): pool for pool in pools}


def _idle_pools(pools: dict[str, PoolMetrics], clients: Clients, suspended_names: set[str]) -> Iterable[Family]:
    """The virtual servers that get no clients here, and those that are not even checked."""
    standby = Family("pyvrrp_virtual_server_standby", "1 if this director does not get the clients, as on a backup")
    suspended = Family("pyvrrp_virtual_server_suspended", "1 if ha_suspend has stopped the health checks")
    for own, pool in pools.items():
        standby.add(int(not clients.arrive_at(pool.virtual_server)), own)
        if pool.name in suspended_names:
            suspended.add(1, own)
    return standby, suspended


def _pool_format(own: str, servers: str) -> bytes:
    """What follows the names in the samples of the real servers in a pool. `own`: labels of the virtual server.
    `servers`: addresses, separated by spaces."""
    begin = f'\n{own[:-1]},real_server="'.replace("%", "%%")
    end = '"} %b'
    lines = servers.replace("%", "%%").replace(" ", end + begin)
    return f"{begin}{lines}{end}".encode(errors="replace")


def _checked(form: bytes, durations: str) -> tuple[bytes, str]:
    """The samples of the servers that were checked already, in seconds."""
    numbers = [*map(int, durations.split())]
    if not all(numbers):
        lines = form.split(b"\n")[1:]
        form = b"".join([b"\n" + line for line, number in zip(lines, numbers, strict=True) if number])
    return form, column([number / SECOND for number in numbers if number])


def _pool_metrics(service: VirtualServerSnapshot) -> PoolMetrics:
    """The metrics from a complete status."""
    servers = [server for server in service.real_servers if not server.sorry]
    traffic = [server.traffic or Traffic() for server in servers]
    weights = [server.weight for server in servers]
    withheld = [int(server.withheld_since is not None) for server in servers]
    return PoolMetrics(
        name=service.name,
        virtual_server=service.address,
        protocol=service.protocol,
        quorum_up=int(service.quorum_up),
        differences=len(service.drift),
        unanswered=int(service.unanswered is not None),
        sorry_server_used=int(
            not (service.quorum_up or service.failing_open) and len(servers) < len(service.real_servers)
        ),
        failing_open=int(service.failing_open),
        no_server_answers=int(service.no_server_answers),
        half_open=int(service.half_open_since is not None),
        at_uthreshold=int(service.at_uthreshold),
        silent_servers=service.silent_servers,
        real_server=" ".join(server.address for server in servers),
        up=column(int(server.alive) for server in servers),
        weight=column(weights),
        drained=column(int(server.drained) for server in servers) if 0 in weights else "",
        withheld=column(withheld) if any(withheld) else "",
        active_connections=column(server.active_connections for server in servers),
        inactive_connections=column(server.inactive_connections for server in servers),
        connections=column(counters.connections for counters in traffic),
        in_bytes=column(counters.in_bytes for counters in traffic),
        out_bytes=column(counters.out_bytes for counters in traffic),
        check_duration=column(max((checker.took or 0 for checker in server.checkers), default=0) for server in servers),
    )


# ---- Metrics of VRRP instances, sync groups and trackers.
#
# Those that begin with ``keepalived_`` have the names, labels and values of mehdy's keepalived-exporter, so that its
# dashboards work.

_REFUSALS: Final = {field.name: reason for field in fields(Stats) if (reason := field.metadata.get("refused"))}
"""The fields of `Stats` that count refused advertisements, and the reason as a label."""
_SCRIPT_STATUS: Final = {"fails": 0, "succeeds": 1}
_TRACKER_UP: Final = {"runs": 1, "does not run": 0, "active": 1, "not active": 0, "up": 1, "down": 0}


def state_number(state: str) -> int:
    """keepalived's number: 0 INIT, 1 BACKUP, 2 MASTER, 3 FAULT, 97 DELETED, 98 STOP."""
    return State[state].value


def vrrp_families(vrrp: VrrpSnapshot, status: Status) -> Iterator[Family]:
    instances = [(instance, _labels(instance)) for instance in vrrp.instances]

    def family(name: str, text: str, read: Callable[[InstanceSnapshot], float]) -> Family:
        """A metric of all instances."""
        return Family(name, text, [(read(instance), own) for instance, own in instances])

    yield from _states(vrrp)
    for field, (name, text) in ((counter.field, counter.metric) for counter in COUNTER_NAMES if counter.metric):
        yield family(f"keepalived_{name}_total", text, attrgetter(f"stats.{field}"))
    # A counter in the exporter too, although it is a setting.
    text = "Seconds until gratuitous ARPs are repeated (a setting)"
    yield family("keepalived_gratuitous_arp_delay_total", text, lambda instance: instance.garp_delay // SECOND)
    name, text = "pyvrrp_vrrp_last_transition_timestamp_seconds", "Time of the last change of state, since 1970"
    yield family(name, text, lambda instance: status.epoch(instance.since) / SECOND)
    text = "Priority after adding the weights of trackers"
    yield family("pyvrrp_vrrp_priority", text, lambda instance: instance.effective_priority)
    text = "1 if the instance has handed over mastership with pyvrrp failover, until pyvrrp resume"
    yield family("pyvrrp_vrrp_failover", text, lambda instance: int(instance.failover != "off"))
    text = "Virtual addresses, routes and rules that a master should have and that are not in the kernel"
    yield family("pyvrrp_vrrp_addresses_missing", text, _missing)
    yield family("pyvrrp_vrrp_vips_missing", "Virtual addresses that a master should have and lacks", _missing_vips)
    transitions = [
        (count, labels(own, state=state, cause=cause))
        for instance, own in instances
        for state, cause, count in instance.transition_counts
    ]
    yield Family("pyvrrp_vrrp_transitions_total", "Changes of state, by new state and cause", transitions)
    refusals = [
        (getattr(instance.stats, field), labels(own, reason=reason))
        for instance, own in instances
        for field, reason in _REFUSALS.items()
    ]
    yield Family("pyvrrp_vrrp_advertisements_refused_total", "Refused advertisements, by reason", refusals)
    yield _two_masters(vrrp, status.unheard_masters)
    found = status.successors
    successors = [
        (int(found[instance.name].address is not None), own) for instance, own in instances if instance.name in found
    ]
    text = "1 if another director is known to take over from this master"
    yield Family("pyvrrp_vrrp_takeover_possible", text, successors)
    yield from _heard_masters(status)
    yield _failed_trackers(vrrp)
    yield _harmless_failures(vrrp)
    yield from _replicas(status)
    yield from _gateways(status)
    yield from _tracked_pools(vrrp, status)
    yield from _helpers(status)
    yield from _trackers(vrrp.trackers)


def _heard_masters(status: Status) -> Iterable[Family]:
    """What a backup knows about its master, which may have no metrics."""
    heard = Family("pyvrrp_vrrp_master_heard", "1 if a BACKUP or FAULT hears a master; -1 if it cannot know")
    lacks = Family("pyvrrp_vrrp_master_lacks", "1 if the master that this backup hears does not advertise this VIP")
    without_master = status.faults_without_master
    for instance in status.instances:
        own = _labels(instance)
        if instance.state == "FAULT" and instance.name not in without_master:
            is_heard = not may_be_cut_off(instance) and (instance.master_expires or 0) >= status.taken
            heard.add(1 if is_heard else -1, own)
        elif instance.state == "BACKUP" and has_master(instance, status.taken):
            heard.add(1, own)
            for address in instance.master_lacks:
                lacks.add(1, labels(own, vip=address))
        else:
            heard.add(0, own)
    return heard, lacks


def _failed_trackers(vrrp: VrrpSnapshot) -> Family:
    """Unlike the results of the tracked objects, this takes `reverse` and `run_unit` into account."""
    family = Family("pyvrrp_vrrp_tracker_failed", "1 if this tracker of the instance, or of its sync group, fails")
    for instance in vrrp.instances:
        own = _labels(instance)
        for tracker in instance.trackers:
            family.add(int(bool(tracker.failure)), labels(own, kind=tracker.kind, name=tracker.name))
    return family


def _harmless_failures(vrrp: VrrpSnapshot) -> Family:
    text = "1 if this weighted script fails, but only chooses a director, as for the reader VIP of a database"
    family = Family("pyvrrp_vrrp_tracker_failure_harmless", text)
    roles = RoleScripts(vrrp.instances)
    for instance in vrrp.instances:
        for tracker in roles.harmless(instance, instance.failed_trackers):
            family.add(1, labels(_labels(instance), kind=tracker.kind, name=tracker.name))
    return family


def _replicas(status: Status) -> Iterable[Family]:
    here = Family("pyvrrp_vrrp_replica", "1 if only this script causes the FAULT, and finds a healthy database replica")
    there = Family("pyvrrp_vrrp_replica_connected", "1 if this master knows a director with a healthy database replica")
    replicas = status.replicas
    for instance in status.instances:
        for name in instance.replica_checks:
            here.add(1, labels(_labels(instance), name=name))
        if instance.name in replicas:
            there.add(1, _labels(instance))
    return here, there


def _gateways(status: Status) -> Iterable[Family]:
    """What `track_gateway` finds."""
    cut_off = Family("pyvrrp_vrrp_cut_off", "1 if track_gateway finds this director cut off from the router")
    silent = Family("pyvrrp_vrrp_router_silent", "1 if the router of track_gateway has answered, and is silent now")
    alone = Family("pyvrrp_vrrp_master_cut_off", "1 if this master has lost its router and all other directors")
    cut_off_masters = status.cut_off_masters
    for instance in status.instances:
        if (gateway := instance.track_gateway) is not None:
            own = labels(_labels(instance), interface=gateway.interface, router=gateway.router or "")
            cut_off.add(int(gateway.is_cut_off), own)
            silent.add(int(gateway.router_silent_since is not None), own)
            alone.add(int(instance.name in cut_off_masters), own)
    return cut_off, silent, alone


def _tracked_pools(vrrp: VrrpSnapshot, status: Status) -> Iterable[Family]:
    text = "1 if all virtual servers of track_virtual_servers are lost; the label reason names them"
    lost = Family("pyvrrp_vrrp_cannot_serve", text)
    text = "End of the last backoff of track_virtual_servers, since 1970"
    backoff = Family("pyvrrp_vrrp_backoff_end_timestamp_seconds", text)
    for instance in vrrp.instances:
        if (pools := instance.track_virtual_servers) is not None:
            lost.add(int(pools.health is Health.LOST), labels(_labels(instance), reason=pools.detail))
            if pools.backoff_until is not None:
                backoff.add(status.epoch(pools.backoff_until) / SECOND, _labels(instance))
    return lost, backoff


def _missing(instance: InstanceSnapshot) -> int:
    parts = [vip.present for vip in instance.addresses] + [entry.present for entry in instance.routing]
    return parts.count(False) if instance.state == "MASTER" else 0


def _missing_vips(instance: InstanceSnapshot) -> int:
    return sum(not vip.present for vip in instance.addresses) if instance.is_master else 0


def _two_masters(vrrp: VrrpSnapshot, unheard: Mapping[str, str]) -> Family:
    """`unheard`: as in `Status`."""
    family = Family("pyvrrp_vrrp_two_masters", "1 in a split brain: two directors are master, and neither yields")
    for instance in vrrp.instances:
        other, reason = instance.second_master_address, instance.second_master_reason
        if instance.name in unheard:
            other, reason = unheard[instance.name], "they do not hear each other"
        elif instance.second_master is None:
            family.add(0, _labels(instance))
            continue
        family.add(1, labels(_labels(instance), master=instance.master_address, other_master=other, reason=reason))
    return family


def _helpers(status: Status) -> Iterable[Family]:
    """A metric for each kind of helper process."""
    families: dict[str, Family] = {}
    for helper in status.helpers:
        family = families.setdefault(helper.metric, Family(helper.metric, helper.meaning))
        family.add(helper.value, labels(iname=helper.owner, **helper.labels))
    return families.values()


def _labels(instance: InstanceSnapshot) -> str:
    return labels(iname=instance.name, intf=instance.vmac or instance.interface, vrid=instance.virtual_router_id)


def _states(vrrp: VrrpSnapshot) -> Iterator[Family]:
    """The state of each instance, once for each of its addresses, and that of each sync group."""
    state = Family(
        "keepalived_vrrp_state", "State of the instance: 0 INIT, 1 BACKUP, 2 MASTER, 3 FAULT, 97 DELETED, 98 STOP"
    )
    excluded = Family("keepalived_vrrp_excluded_state", "The same for addresses of virtual_ipaddress_excluded")
    for instance in vrrp.instances:
        number = state_number(instance.state)
        for address in instance.addresses:
            length = "/128" if ":" in address.address else "/32"
            text = address.address.removesuffix(length)
            (state if address.advertised else excluded).add(
                number, labels(iname=instance.name, intf=address.dev, vrid=instance.virtual_router_id, ip_address=text)
            )
        if not any(address.advertised for address in instance.addresses):
            state.add(number, labels(_labels(instance), ip_address=""))
    yield from (state, excluded)
    groups = [(state_number(group.state), labels(name=group.name)) for group in vrrp.sync_groups]
    yield Family("pyvrrp_sync_group_state", "State of the sync group, with the numbers of the instances", groups)


def _trackers(trackers: tuple[TrackerSnapshot, ...]) -> Iterator[Family]:
    status = Family("keepalived_script_status", "Result of the tracked script: 0 it fails, 1 it succeeds")
    running = Family("keepalived_script_state", "0: the tracked script is idle, 1: it runs")
    up = Family("pyvrrp_tracker_up", "1 if the tracked process runs, the unit is active, or the BFD session is up")
    value = Family("pyvrrp_track_file_value", "Number in the tracked file")
    for tracker in trackers:
        if tracker.kind == "track_script":
            running.add(int(tracker.running), labels(name=tracker.name))
            if tracker.state in _SCRIPT_STATUS:  # not before the first run
                status.add(_SCRIPT_STATUS[tracker.state], labels(name=tracker.name))
        elif tracker.kind == "track_file":
            if tracker.number is not None:
                value.add(tracker.number, labels(name=tracker.name))
        elif tracker.state in _TRACKER_UP:
            up.add(_TRACKER_UP[tracker.state], labels(kind=tracker.kind, name=tracker.name))
    yield from (status, running, up, value)


def all_families(status: Status | None) -> Iterator[Family]:
    yield from daemon_families(status)
    if status is not None and status.vrrp is not None:
        yield from vrrp_families(status.vrrp, status)
    if status is not None and status.lvs is not None:
        yield from lvs_families(status.lvs, Clients(status))
    if status is not None and status.bfd is not None:
        yield from bfd_families(status.bfd)
