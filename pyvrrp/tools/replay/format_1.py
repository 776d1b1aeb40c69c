"""FROZEN. Reads recordings of format 1, which the releases 8a9fe8d, 287b4ef and d37dff1 wrote.

Their first line has the whole state machine, with its private attributes. This module translates it to format 2. It
works on the JSON and knows only names of those releases, so changes of the state machines do not concern it.
`tests/unit/released` has recordings of each release.

A table has a line for each value: its name in format 2, and its place in format 1. `new/old` are names of one attribute
in different releases. Values that a release did not have are left out.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeAlias

from pyvrrp.core.bfd.sessions import Sessions
from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.vrrp.messages import DatagramReceived
from pyvrrp.core.vrrp.router import Router
from pyvrrp.data_classes import mutable
from pyvrrp.record import bfd, checkers, vrrp
from pyvrrp.record.object_json import from_graph
from pyvrrp.record.recorder import Machine
from pyvrrp.time_units import Micros

JSON: TypeAlias = Any
Members: TypeAlias = dict[str, Any]

ROUTER: Final = """
interfaces          _interfaces
tracker_results     _tracker_results/_findings
clock_offset        _clock.offset/ahead
deaf_instances      _listening_problems
unknown_logged      _log_unknown/_unknown._logged/_said
startup_delay       _startup_delay
delay_after_boot    _delay_after_boot
ignore_until        _ignore_until/_deaf_until
started             _started
handed_over         _handed_over
handed_over_groups  _handed_over_groups
links_pending       _debounce._pending
static_present      _static._present
"""
INSTANCE_SHOWN: Final = """
name                config.name
since               _since
cause               _cause
detail              _detail
effective_priority  _effective_priority
priority_sum        _priority_sum
stats               stats
transitions         transitions/_transitions
last_advert         _current_master/_master.last_advert_at/heard_at
master_advert_int   _current_master/_master.interval
last_reject_at      _receiver/_reception.rejected_at
"""
INSTANCE: Final = """
causes_of_fault     faults
listening_problem   listening_problem
without_addresses   without_addresses
stop_announced      stop_announced
source              _source
advertised          _advertised
packet_source       _advertiser._source
packet_addresses    _advertiser._addresses
packet_number       _advertiser._identification
master_advert       _current_master/_master.advert
master_description  _current_master/_master._description/_who
master_is_stopping  _current_master/_master.is_stopping/said_zero
rejected            _receiver/_reception._rejected
old_checksum_peers  _receiver/_reception.old_checksum
sent_number         _receiver/_reception.authenticator/credentials._sequence
received_number     _receiver/_reception.authenticator/credentials._last_received/_heard
signed_number       _receiver/_reception.authenticator/credentials._last
sender_numbers      _receiver/_reception.authenticator/credentials._last_sequences/_marks
owner_conflict_since _owner_conflict/_owners._since
owner_conflict_last _owner_conflict/_owners._last
yields_to_owner     _owner_conflict/_owners.yields
present             _resources/_holdings.present
repair_at           _resources/_holdings.repair_at
repaired_at         _resources/_holdings._repaired_at
logged              _log_once/_complaints._logged/_said
keeps_addresses     _keeps_resources/_held
master_down_interval _master_down_interval/_master_down
master_down_at      _master_down_at
no_takeover_before  _no_takeover_before
waiting_since       _waiting_since
preempt_from        _preempt_from
follows_master      follows_master/defers
advert_at           _advert_at
answered_at         _answered_at
second_source       _second_master.source
second_reason       _second_master.reason
second_is_certain   _second_master.is_certain
second_count        _second_master._count
second_since        _second_master._since
second_last         _second_master._last
garp_repeat_at      _garp_schedule/_garps._again
garp_refresh_at     _garp_schedule/_garps._refresh
garp_lower_prio_at  _garp_schedule/_garps._lower
garp_extra_at       _garp_schedule/_garps._extra
garp_at             _garp_schedule/_garps.deadline
"""

BALANCER_SHOWN: Final = """
ipvs_ready          _reconciler/_keeper.ready
ipvs_problem        _reconciler/_keeper.problem
check_durations     _shared_checks/_probes.durations
"""
BALANCER: Final = """
addresses           _addresses
stopped             _stopped
spread              _random_delay/_draw._at
last_checker        _last_id
last_check          _shared_checks/_probes._last_id
mark_table          _mark_table
ipvs_absent         _reconciler/_keeper._absent
timeouts_before     _reconciler/_keeper.former
flush               _reconciler/_keeper._flush
services            _reconciler/_keeper._ours
refusals            _reconciler/_keeper._refused
reread_at           _reconciler/_keeper._reread_at
audit_at            _reconciler/_keeper._audit.due
audit_sizes         _reconciler/_keeper._audit._sizes
audit_total         _reconciler/_keeper._audit._total
audit_next          _reconciler/_keeper._audit._next
common_services     _reconciler/_keeper._shared
sync_started        _reconciler/_keeper._synced
"""
VIRTUAL_SERVER: Final = """
since               since
pool                pool
alive_weight        alive_weight
"""
CHECKER_SHOWN: Final = """
up                  up
checked             checked
last_error          last_error
last_run            last_run
took                took
status              status
"""
CHECKER: Final = """
id                  id
due                 due
failures            failures
position            position
failed_url          failed_url
lateness            lateness/late
stale               stale
"""
TRACKED_CHECK: Final = """
value               value
session_up          session_up/heard
"""
CHECK: Final = """
id                  id
question            question
started             started
began               began
delay_loop          delay_loop
next                next
others              others/rhythm
"""
ANNOUNCEMENTS: Final = """
awaited_checkers    _awaited
checked_servers     _checked
last_action         _applied
next_end            _next_end
stopping            _stopping
"""
ANNOUNCEMENT: Final = """
since               since
linger              linger
announced           announced
obstacle            obstacle
served              served
serves_until        serves_until
refused             refused
foreign             foreign
"""

SESSIONS: Final = """
random              _random
logged              _logged
"""
SESSION_SHOWN: Final = """
up                  reported
since               _since
reason              _reason
disabled            _disabled
discriminator       discriminator
last_packet         _last_packet
last_reject         last_reject
last_reject_at      last_reject_at
sent                _sent
received            _received
refused             refused
transitions         _transitions
"""
SESSION: Final = """
state_number        state
diagnostic_number   _diagnostic
neighbor_packet     _remote
transmit_at         _transmit_at
transmitted_at      _transmitted_at
detect_at           _detect_at
down_not_before     _down_not_before
polling             _polling
poll_again          _poll_again
old_min_tx          _old_min_tx
old_min_rx          _old_min_rx
last_interval       _last_interval
last_packet_at      _last_packet_at
content             _content
repeated_packet     _repeated
"""
_PROTOCOLS: Final = {6: "TCP", 17: "UDP", 132: "SCTP"}
_STATES: Final = {0: "INIT", 1: "BACKUP", 2: "MASTER", 3: "FAULT", 97: "DELETED", 98: "STOP"}
_MISSING: Final = object()


class _Graph:
    """The JSON of a state machine, in which objects refer to each other."""

    def __init__(self, root: JSON) -> None:
        self._known: dict[int, Members] = {}
        waiting = [root]
        while waiting:
            node = waiting.pop()
            if isinstance(node, dict):
                if "#" in node:
                    self._known[node["#"]] = node
                waiting += node.values()
            elif isinstance(node, list):
                waiting += node
        self.root = root

    def get(self, node: JSON, path: str) -> JSON:
        """The value at this place; `_MISSING` if there is none."""
        for names in path.split("."):
            node = self.object(node)
            name = next((name for name in names.split("/") if isinstance(node, dict) and name in node), None)
            if name is None:
                return _MISSING
            node = node[name]
        return self.object(node)

    def object(self, node: JSON) -> JSON:
        return self._known[node["~ref"]] if isinstance(node, dict) and "~ref" in node else node

    def items(self, node: JSON, path: str = "") -> list[JSON]:
        """The items of any container; of a dict, lists of a key and a value. Empty if there is none at this place."""
        found = self.get(node, path) if path else self.object(node)
        if found is _MISSING or found is None:
            return []
        listed = found if isinstance(found, list) else next(value for key, value in found.items() if key[0] == "~")
        return [self.object(item) for item in listed]

    def values(self, node: JSON, path: str) -> list[JSON]:
        """The values of a dict."""
        return [self.object(value) for _, value in self.items(node, path)]

    def whole(self, node: JSON) -> JSON:
        """The value without references, for `from_graph`."""
        node = self.object(node)
        if isinstance(node, dict):
            return {key: self.whole(value) for key, value in node.items() if key != "#"}
        return [self.whole(item) for item in node] if isinstance(node, list) else node

    def plain(self, node: JSON) -> JSON:
        """The value as in `pyvrrp show --json`."""
        node = self.object(node)
        if isinstance(node, list):
            return [self.plain(item) for item in node]
        if not isinstance(node, dict):
            return node
        if "~enum" in node:
            return node["value"]
        if "~" in node:
            return {key: self.plain(value) for key, value in node.items() if key[0] not in "~#"}
        return [self.plain(item) for item in self.items(node)]

    def table(self, node: JSON, table: str, convert: Callable[[JSON], JSON] | None = None) -> Members:
        """The values in a table."""
        rows = (line.split() for line in table.strip().splitlines())
        found = {name: self.get(node, path) for name, path in rows}
        return {name: (convert or self.whole)(value) for name, value in found.items() if value is not _MISSING}

    def timers(self, node: JSON, parts: list[JSON]) -> list[JSON]:
        """Index and time of the parts of a machine whose timers run, in order."""
        heap = self.get(node, "_deadlines._heap")
        times = self.items(node, "_deadlines._time_of")
        if heap is _MISSING:
            heap, times = self.get(node, "_timers"), self.items(node, "_timer_of/_armed")
        valid = {id(self.object(part)): at for part, at in times}
        numbers = {id(part): number for number, part in enumerate(parts)}
        entries = sorted((self.items(entry) for entry in heap), key=lambda entry: (entry[0], entry[1]))
        order = dict.fromkeys(numbers[id(part)] for at, _, part in entries if valid.get(id(part)) == at)
        return [[number, valid[id(parts[number])]] for number in order]


def read_machine(first: Members) -> Machine:
    """The state machine in the first line of a recording."""
    new, translate, read = _ROLES[first["role"]]
    if first["origin"] is None:
        config, snapshot = translate(_Graph(first["machine"]))
        machine: Machine = read(from_graph(config), snapshot)
    else:
        machine = new(from_graph(first["origin"]))
    return machine


def _config(**members: Iterable[JSON]) -> Members:
    return {"~": "model.config.Config", **{name: {"~tuple": list(items)} for name, items in members.items()}}


def _router(graph: _Graph) -> tuple[JSON, Members]:
    router = graph.root
    machines = graph.values(router, "_machines")
    groups = graph.values(router, "_named_groups/_groups")
    static = [graph.whole(entry) for entry in graph.items(router, "_static._wanted")]
    addresses = [entry for entry in static if entry["~"].endswith(".VirtualAddress")]
    config = _config(
        vrrp_instances=(graph.whole(graph.get(machine, "config")) for machine in machines),
        vrrp_sync_groups=(_group_config(graph, group) for group in groups),
        interface_up_down_delays=map(graph.whole, graph.values(router, "_debounce._delays")),
        static_ipaddress=addresses,
        static_routes=(entry for entry in static if entry not in addresses),
    )
    memory = {**graph.table(router, ROUTER), "timers": graph.timers(router, machines)}
    snapshot = {
        "instances": [_instance(graph, machine) for machine in machines],
        "sync_groups": [
            {"since": graph.get(group, "_since"), "memory": {"reported_state": graph.get(group, "_state")}}
            for group in groups
        ],
        "memory": memory,
    }
    return config, snapshot


def _group_config(graph: _Graph, group: JSON) -> Members:
    names = [graph.get(member, "config.name") for member in graph.items(group, "members")]
    return {"~": "model.vrrp.SyncGroup", "name": graph.get(group, "name"), "members": {"~tuple": names}}


def _instance(graph: _Graph, machine: JSON) -> Members:
    state = _STATES[graph.get(machine, "state.value")]
    memory = graph.table(machine, INSTANCE)
    memory["wants_master"] = _STATES[graph.get(machine, "wanted_state/want.value")] == "MASTER"
    if state != "MASTER":
        memory["advert_at"] = None  # it had the time of the last one
    if last := graph.items(machine, "_repeated_advert/_echo.known"):
        payload, source, ttl, destination = last
        memory["repeated_advert"] = {
            "~": "core.vrrp.messages.DatagramReceived",
            "at": 0,
            "interface": "",
            "source": source,
            "destination": destination,
            "ttl": ttl,
            "payload": payload,
        }
    counts = [[*graph.plain(key), number] for key, number in graph.items(machine, "_transition_counts")]
    shown = graph.table(machine, INSTANCE_SHOWN, graph.plain)
    return {**shown, "state": state, "transition_counts": counts, "memory": memory}


def _balancer(graph: _Graph) -> tuple[JSON, Members]:
    balancer = graph.root
    marks = ((graph.items(owner), mark) for owner, mark in graph.items(balancer, "_marks.given"))
    memory = graph.table(balancer, BALANCER)
    memory["checks"] = [_check(graph, check) for check in graph.values(balancer, "_shared_checks/_probes._by_id")]
    if graph.get(balancer, "_announcements") not in (None, _MISSING):
        memory["announcements"] = _announcements(graph, graph.get(balancer, "_announcements"))
    snapshot = {
        **graph.table(balancer, BALANCER_SHOWN, graph.plain),
        "marks": [[group, _PROTOCOLS[graph.plain(protocol)], mark] for (group, protocol), mark in marks],
        "virtual_servers": [_virtual_server(graph, server) for server in graph.values(balancer, "_states/_virtuals")],
        "memory": memory,
    }
    return graph.whole(graph.get(balancer, "_config")), snapshot


def _virtual_server(graph: _Graph, virtual: JSON) -> Members:
    servers = [
        {
            "alive": graph.get(server, "alive"),
            "since": graph.get(server, "since"),
            "checkers": [
                *(_checker(graph, checker) for checker in graph.items(server, "checkers")),
                *(
                    {"memory": graph.table(follower, TRACKED_CHECK)}
                    for follower in graph.items(server, "tracked_checks/followers")
                ),
            ],
            "memory": {"own_weight": graph.get(server, "weight")},
        }
        for server in graph.values(virtual, "servers")
    ]
    memory = graph.table(virtual, VIRTUAL_SERVER)
    return {"quorum_up": graph.get(virtual, "quorum_up"), "real_servers": servers, "memory": memory}


def _real_server(graph: _Graph, server: JSON) -> Members:
    tracked = graph.items(server, "tracked_checks/followers")
    return {
        "alive": graph.get(server, "alive"),
        "since": graph.get(server, "since"),
        "checkers": [
            *(_checker(graph, checker) for checker in graph.items(server, "checkers")),
            *({"memory": graph.table(check, TRACKED_CHECK)} for check in tracked),
        ],
        "memory": {"own_weight": graph.get(server, "weight")},
    }


def _checker(graph: _Graph, checker: JSON) -> Members:
    checks = [graph.get(shared, "id") for shared in graph.items(checker, "shared_checks/probes")]
    memory = {**graph.table(checker, CHECKER), "checks": checks}
    return {**graph.table(checker, CHECKER_SHOWN, graph.plain), "memory": memory}


def _check(graph: _Graph, shared: JSON) -> Members:
    waiting = [graph.get(checker, "id") for checker in graph.items(shared, "receivers/waiting")]
    return {**graph.table(shared, CHECK), "waiting": waiting or None}


def _announcements(graph: _Graph, node: JSON) -> Members:
    addresses = (
        {**graph.table(state, ANNOUNCEMENT), "address": graph.whole(address)}
        for address, state in graph.items(node, "_states")
    )
    removed = (
        {
            "configuration": graph.whole(graph.get(virtual, "config")),
            "pool": graph.whole(graph.get(virtual, "pool")),
            "served_until": end,
        }
        for virtual, end in map(graph.items, graph.values(node, "_removed"))
    )
    return {**graph.table(node, ANNOUNCEMENTS), "addresses": list(addresses), "removed": list(removed)}


def _sessions(graph: _Graph) -> tuple[JSON, Members]:
    sessions = graph.values(graph.root, "_sessions")
    snapshot = {
        "sessions": [
            {**graph.table(session, SESSION_SHOWN, graph.plain), "memory": graph.table(session, SESSION)}
            for session in sessions
        ],
        "refused": graph.plain(graph.get(graph.root, "_refused")),
        "memory": {
            **graph.table(graph.root, SESSIONS),
            "timers": graph.timers(graph.root, sessions),
            "ended": [],
        },
    }
    return _config(bfd_instances=(graph.whole(graph.get(session, "config")) for session in sessions)), snapshot


_RELEASE: Final = "0.1.0"
"""The only version that wrote this format."""
_ROLES: Final[dict[str, tuple[Any, Any, Any]]] = {
    "vrrp": (partial(vrrp.new_router, release=_RELEASE), _router, partial(vrrp.read, release=_RELEASE)),
    "checkers": (Balancer, _balancer, checkers.read),
    "bfd": (Sessions, _sessions, bfd.read),
}
"""For each role: makes a new state machine, translates the state of a used one, and reads the translation."""


# ---- An event that later releases do not have.


@mutable
class AdvertsRepeated:
    """Masters have repeated their last advertisements. The kernel had only counted these (release d37dff1)."""

    at: Micros
    interface: str
    version: int
    """IP version."""
    arrivals: list[tuple[int, Micros, int]]
    """Virtual router ID, time of the last advertisement, and number of advertisements."""


def handle(machine: Any, event: Any) -> list[Any]:
    """Let a state machine handle a recorded event."""
    if isinstance(event, AdvertsRepeated):
        return [action for advert in _repeated_adverts(machine, event) for action in machine.handle(advert)]
    actions: list[Any] = machine.handle(event)
    return actions


def _repeated_adverts(router: Router, event: AdvertsRepeated) -> list[DatagramReceived]:
    """The advertisements that the kernel counted."""
    found = []
    for virtual_router_id, at, number in event.arrivals:
        for machine in router.machines:
            config = machine.config
            place = config.advert_dev, config.family, config.virtual_router_id
            last = vrrp.repeated_advert(machine)
            if place == (event.interface, event.version, virtual_router_id) and last is not None:
                found.append(replace(last, at=at, lost=number - 1))
                break
    return found
