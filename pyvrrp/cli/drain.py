"""``pyvrrp drain`` and ``pyvrrp undrain``: take a real server or this director out of service."""

from __future__ import annotations

import sys
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from shlex import quote
from typing import TYPE_CHECKING, Final

from pyvrrp.cli.daemon_commands import call, prints_errors
from pyvrrp.cli.output import REFUSED, print_error, say
from pyvrrp.core.lvs.snapshot import RealServerSnapshot, VirtualServerSnapshot
from pyvrrp.model.vrrp import State
from pyvrrp.observe.control import (
    DAEMON,
    OVERVIEW,
    SERVICES,
    ControlError,
    named,
    read_status,
)
from pyvrrp.observe.selection import find_daemon, is_address_of
from pyvrrp.observe.status import Status
from pyvrrp.terminal import unprotect
from pyvrrp.tools.packet_silence import MIN_SILENCE_SECONDS, wait_for_silence
from pyvrrp.units import Micros, format_age, seconds

if TYPE_CHECKING:
    from pyvrrp.observe.codec import JSON


_POLL_SECONDS: Final = 1.0
"""How often the number of connections is read."""
_STATELESS: Final = ("UDP", "FWM")
"""Protocols of virtual servers for which IPVS may count no active connections."""
_MAX_SILENCE_SECONDS: Final = 30.0
"""Idle VPN clients and senders of metrics usually send more often than this."""
_SHORT_SILENCE_SECONDS: Final = 5.0
"""Usually enough for DNS, whose clients rarely reuse a port, and for marks, which often carry only TCP."""
_STEADY_SENDERS: Final = (
    "A UDP client stays with its server for as long as it sends from the same port."
    " With the sysctl net.ipv4.vs.expire_nodest_conn=1, it moves when the server is removed from the pool."
)
_COUNTED_WHILE_DOWN: Final = (
    "IPVS counts its connections until they are closed, or idle for 15 minutes (the default of lvs_timeouts tcp). If"
    " the server is shutting down gracefully, they still work. If it has crashed or lost power, you need not wait."
)
_FORWARDED_WHILE_DOWN: Final = (
    "IPVS sends it the packets of its UDP clients until they are idle for 5 minutes (the default of lvs_timeouts udp)."
    " If the server has crashed or lost power, you need not wait."
)

Show = Callable[[int], None]
"""Shows the number of remaining connections."""


@prints_errors
def drain(
    server: str, *, virtual_server: str | None, wait: Micros | None, socket: str | None, netns: str | None
) -> int:
    """Send no new connections to a real server, and wait until the present ones end. Returns the exit status."""
    result = call("drain", {"server": server, "from": virtual_server}, socket=socket, netns=netns)
    assert isinstance(result, dict)
    name, virtual_servers = str(result["server"]), result["virtual_servers"]
    assert isinstance(virtual_servers, list)
    where = f" from {virtual_server}" if virtual_server else ""
    say(f"{name} gets no new connections{where} until you run: pyvrrp undrain {quote(name)}")
    if result.get("others"):
        only = f" --from {quote(virtual_server)}" if virtual_server else ""
        say(f"Other directors are not affected. Run the same command there: pyvrrp drain {quote(name)}{only}")
    warn_of_lost_services(result["alone"])
    print_warnings(result.get("warnings", []))
    if result["persistence"]:
        print_error(
            f"clients that used {name} return for up to {result['persistence']} s (persistence_timeout)",
            0,
            "To send their new connections to other servers: sysctl -w net.ipv4.vs.expire_quiescent_template=1",
        )
    path = find_daemon(path=socket, netns=netns, part=DAEMON).path
    return _wait(path, name, [str(service) for service in virtual_servers], wait)


def warn_of_lost_services(alone: JSON) -> None:
    """`alone`: names of virtual servers."""
    assert isinstance(alone, list)
    for service in dict.fromkeys(map(str, alone)):  # the machine can be several servers of a service
        print_error(f"{service} has no other server that takes new connections", 0)


def print_warnings(warnings: JSON) -> None:
    assert isinstance(warnings, list)
    for warning in warnings:
        print_error(str(warning), 0)


@prints_errors
def drain_director(*, wait: Micros | None, socket: str | None, netns: str | None) -> int:
    """Withdraw the announced addresses, and show how many packets still arrive. Returns the exit status."""
    result = call("drain", {"director": True}, socket=socket, netns=netns)
    assert isinstance(result, dict)
    names = result["virtual_servers"]
    assert isinstance(names, list)
    say("This director has withdrawn its addresses until you run: pyvrrp undrain --director")
    found = find_daemon(path=socket, netns=netns, part=OVERVIEW)
    for instance in found.status.instances:
        if instance.state == State.MASTER.name:
            advice = f"To hand over its addresses: pyvrrp failover {quote(instance.name)}"
            print_error(f"{instance.name} is still MASTER here", 0, advice)
    return _wait_until_idle(found.path, [str(text) for text in names], wait)


@prints_errors
def undrain(server: str | None, *, virtual_server: str | None = None, socket: str | None, netns: str | None) -> int:
    """End a drain of a real server, or of this director (None). Returns the exit status."""
    arguments: dict[str, JSON] = {"director": True} if server is None else {"server": server, "from": virtual_server}
    ended = call("undrain", arguments, socket=socket, netns=netns)
    name = server or "This director"
    where = f" from {virtual_server}" if virtual_server else ""
    condition = "" if server else ", if its virtual servers have their quorum"
    say(f"{name} gets new connections again{where}{condition}" if ended else f"{name} was not drained{where}")
    if server and ended and _has_instances(socket, netns):
        say("Other directors are not affected. If it is drained there, run the same command there")
    return 0


def _has_instances(socket: str | None, netns: str | None) -> bool:
    """Whether other directors can take over from this one."""
    try:
        return bool(find_daemon(path=socket, netns=netns, part=OVERVIEW).status.instances)
    except ControlError:
        return False


def _wait_until_idle(path: str, virtual_servers: Collection[str], limit: Micros | None) -> int:
    """Wait until no packet arrives for some seconds, or until one arrives after `limit`. None: measure once.

    IPVS keeps the connections that have moved to other directors until they time out. So the packets are counted, not
    the connections.
    """

    def read_counters() -> dict[str, int]:
        return _packets(read_status(path, part=SERVICES), virtual_servers)

    deadline = None if limit is None else time.monotonic() + seconds(limit)
    silences = dict.fromkeys(virtual_servers, MIN_SILENCE_SECONDS)
    measured = wait_for_silence(read_counters, silences, deadline)
    say(f"Packets from clients {measured}")
    if not measured.packets or limit is None:
        return 0
    return print_error(f"packets still arrive after {format_age(limit)}; this director stays drained", REFUSED)


def _packets(status: Status, virtual_servers: Collection[str]) -> dict[str, int]:
    """The number of packets from clients to each of these virtual servers."""
    packets: Counter[str] = Counter()  # a firewall mark has the same name for IPv4 and IPv6
    for service in status.virtual_servers:
        if service.name in virtual_servers and service.traffic is not None:
            packets[service.name] += service.traffic.in_packets
    return packets


class _DrainedServer:
    """Reads the counters of a drained server from the daemon. If it is down and has clients, this is explained once."""

    def __init__(self, path: str, name: str, virtual_servers: Collection[str]) -> None:
        self._path, self._name, self._virtual_servers = path, name, virtual_servers
        self._explained: set[str] = set()

    def active_connections(self) -> int:
        # UDP has no connections, but IPVS can count the copies of another director's flows as active.
        servers = [real for service, real in self._read() if not _is_only_udp(service)]
        busy = [real for real in servers if real.active_connections]
        self._explain_if_down(busy, _COUNTED_WHILE_DOWN)
        return sum(real.active_connections for real in busy)

    def needed_silences(self, limit: Micros | None) -> dict[str, float]:
        """For each virtual server that may have UDP clients: the silence after which they count as finished."""
        silences = {}
        for service, real in self._read():
            if _may_have_udp_clients(service, real):
                silences[service.name] = _needed_silence(service, real, limit)
        return silences

    def packets(self) -> dict[str, int]:
        """The number of packets from clients, by virtual server."""
        packets: Counter[str] = Counter()
        for service, real in self._read():
            if _may_have_udp_clients(service, real):
                self._explain_if_down([real], _FORWARDED_WHILE_DOWN)
            if real.traffic is not None:
                packets[service.name] += real.traffic.in_packets
        return packets

    def _read(self) -> Iterator[tuple[VirtualServerSnapshot, RealServerSnapshot]]:
        return _drained(read_status(self._path, part=named(self._name)), self._name, self._virtual_servers)

    def _explain_if_down(self, servers: list[RealServerSnapshot], explanation: str) -> None:
        for real in servers:
            if not real.alive and real.address not in self._explained:
                self._explained.add(real.address)
                failed = next((check for check in real.checkers if not check.up and check.last_error), None)
                reason = f" ({failed.kind}: {failed.last_error})" if failed else ""
                print_error(f"{real.address} is down{reason}", 0, explanation)


def _is_only_udp(service: VirtualServerSnapshot) -> bool:
    """The firewall marks of a group can carry TCP, whatever its protocol is."""
    has_marks = any(name.startswith("FWM") for name in service.services)
    return service.protocol == "UDP" and not has_marks


def _may_have_udp_clients(service: VirtualServerSnapshot, real: RealServerSnapshot) -> bool:
    if service.protocol not in _STATELESS:
        return False
    if real.inactive_connections or real.active_connections:
        return True
    # With `ops`, IPVS counts no connections, but persistent clients still return to their server.
    was_used = real.traffic is not None and real.traffic.in_packets > 0
    return service.protocol == "UDP" and service.persistence_timeout > 0 and was_used


def _needed_silence(service: VirtualServerSnapshot, real: RealServerSnapshot, limit: Micros | None) -> float:
    """Half of the wait, so that a long one notices rare senders, and a short one stays short."""
    addresses = service.services or (service.address,)
    is_dns = real.address.endswith(":53") or all(address.endswith(":53") for address in addresses)
    longest = _SHORT_SILENCE_SECONDS if is_dns or service.protocol == "FWM" else _MAX_SILENCE_SECONDS
    half = seconds(limit or 0) / 2
    return max(MIN_SILENCE_SECONDS, min(half, longest))


def _wait(path: str, server: str, virtual_servers: Collection[str], limit: Micros | None) -> int:
    """Wait until no active connection is left, and no UDP packets arrive. Returns the exit status.

    Without a `limit`, only print how many there are.
    """
    drained = _DrainedServer(path, server, virtual_servers)
    left = drained.active_connections()
    end = time.monotonic() + seconds(limit or 0)
    if left and limit:
        with _progress(left) as show:
            while left and (rest := end - time.monotonic()) > 0:
                time.sleep(min(_POLL_SECONDS, rest))
                left = drained.active_connections()
                show(left)
    say(f"Active connections of {server}: {left}")
    if not left:
        return _wait_for_udp(drained, server, limit, end)
    if limit is None:
        return 0
    return print_error(f"{server} still has active connections after {format_age(limit)}; it stays drained", REFUSED)


def _wait_for_udp(drained: _DrainedServer, server: str, limit: Micros | None, end: float) -> int:
    """IPVS keeps a UDP flow for minutes after its last packet, so only silence shows that it has ended."""
    silences = drained.needed_silences(limit)
    if not silences:
        return 0
    if limit:
        say(f"Waiting until no UDP packet arrives for {max(silences.values()):g} s")
    measured = wait_for_silence(drained.packets, silences, None if limit is None else end)
    say(f"UDP packets from clients to {server} {measured}")
    if not measured.packets or limit is None:
        return 0
    message = f"{server} still has UDP clients after {format_age(limit)}; it stays drained"
    return print_error(message, REFUSED, _STEADY_SENDERS)


def _drained(
    status: Status, server: str, virtual_servers: Collection[str]
) -> Iterator[tuple[VirtualServerSnapshot, RealServerSnapshot]]:
    """Each of these virtual servers, with the real server in it."""
    for service in status.virtual_servers:
        if service.name in virtual_servers:
            for real in service.real_servers:
                if is_address_of(server, real.address) and not real.sorry:
                    yield service, real


def _progress(total: int) -> AbstractContextManager[Show]:
    """A progress bar on a terminal, otherwise nothing."""
    if not sys.stdout.isatty():
        return nullcontext(lambda left: None)

    return bar("active connections left", total)


@contextmanager
def bar(text: str, total: int) -> Iterator[Callable[[int], None]]:
    """Show how much is left of `total`. The yielded function updates it."""
    from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

    unprotect(sys.stdout)  # the bar moves the cursor; `say` escapes names itself
    columns = (BarColumn(), TextColumn("{task.fields[left]} {task.description}"), TimeElapsedColumn())
    with Progress(*columns, transient=True) as progress:
        task = progress.add_task(text, total=total, left=total)
        yield lambda left: progress.update(task, completed=max(0, total - left), left=left)
