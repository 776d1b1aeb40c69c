"""``pyvrrp drain`` and ``pyvrrp undrain``: take a real server or this director out of service."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Collection
from shlex import quote
from typing import TYPE_CHECKING

from pyvrrp.cli.daemon_commands import INTERRUPTED, WRONG_COMMAND_LINE, call, prints_errors
from pyvrrp.cli.output import REFUSED, print_error, say
from pyvrrp.cli.server_reader import ServerReader, pause_before
from pyvrrp.cli.server_waits import wait_for_checks, wait_for_clients
from pyvrrp.cli.slow_start_wait import wait_for_slow_start
from pyvrrp.cli.supported_daemon import daemon_to_change
from pyvrrp.cli.unless_last import UNLESS_LAST, refused_drain
from pyvrrp.model.vrrp import State
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.control import (
    COMMAND_TIMEOUT_SECONDS,
    DAEMON,
    OVERVIEW,
    SERVICES,
    ControlError,
    read_status,
)
from pyvrrp.observe.selection import find_daemon
from pyvrrp.observe.server_report import Confirmation, Reading
from pyvrrp.observe.status import Status
from pyvrrp.sentences import listing
from pyvrrp.time_units import Micros, format_age, seconds
from pyvrrp.tools.packet_silence import MIN_SILENCE_SECONDS, wait_for_silence

if TYPE_CHECKING:
    from pyvrrp.observe.codec import JSON


@prints_errors
def drain(
    server: str,
    *,
    virtual_server: str | None,
    wait: Micros | None,
    socket: str | None,
    netns: str | None,
    unless_last: bool = False,
    force: bool = False,
) -> int:
    """Send no new connections to a real server, and wait until the present ones end. Returns the exit status."""
    if "" in (server, virtual_server):
        return WRONG_COMMAND_LINE  # `main` prints the cause
    arguments: dict[str, JSON] = {"server": server, "from": virtual_server}
    if force:
        arguments["force"] = True
    deadline = None
    if unless_last:
        deadline = time.monotonic() + seconds(wait or 0)
        result = _drain_unless_last(arguments, wait, deadline, socket, netns)
    else:
        result = call("drain", arguments, socket=socket, netns=netns)
    assert isinstance(result, dict)
    name = str(result["server"])
    where = f" from {virtual_server}" if virtual_server else ""
    if result.get("was_drained"):
        say(f"{name} was drained already{where}")
    say(f"{name} gets no new connections{where} until you run: pyvrrp undrain {quote(name)}")
    if result.get("confirmations") is not None:
        _print_confirmations(result["confirmations"])
    elif result.get("others"):
        only = f" --from {quote(virtual_server)}" if virtual_server else ""
        command = f"pyvrrp drain {quote(name)}{only}{' --force' if force else ''}"
        say(f"Other directors are not affected. Run the same command there: {command}")
    warn_of_lost_services(result["alone"])
    print_warnings(result.get("warnings", []))
    if result["persistence"]:
        print_error(
            f"clients that used {name} return for up to {result['persistence']} s (persistence_timeout)",
            0,
            "To send their new connections to other servers, which breaks FTP sessions:"
            " sysctl -w net.ipv4.vs.expire_quiescent_template=1",
        )
    path = find_daemon(path=socket, netns=netns, timeout=COMMAND_TIMEOUT_SECONDS, part=DAEMON).path
    return wait_for_clients(ServerReader(path, name, virtual_server), wait, deadline)


def _drain_unless_last(
    arguments: dict[str, JSON], wait: Micros | None, deadline: float, socket: str | None, netns: str | None
) -> JSON:
    """Repeat the command until the daemon drains the server, and return its result. Raises RefusedError."""
    announced = ""
    while True:
        result = call("drain", {**arguments, UNLESS_LAST: True}, socket=socket, netns=netns)
        assert isinstance(result, dict)
        if "refusal" not in result:
            return result
        server, refusal = str(result["server"]), str(result["refusal"])
        if time.monotonic() < deadline and refusal != announced:
            say(f"Waiting to drain {server}: {refusal}")
            announced = refusal
        if not pause_before(deadline):
            raise refused_drain(server, refusal, wait)


def _print_confirmations(result: JSON) -> None:
    """Name the other directors that have applied the order, and those that have not."""
    assert isinstance(result, list)
    confirmations = [from_json(Confirmation, row, lenient=True) for row in result]
    if not confirmations:
        say("No other director is connected. With share_drains, each one gets the order when it connects")
    if confirmed := [confirmation.director for confirmation in confirmations if not confirmation.problem]:
        say(f"Confirmed by {listing(confirmed)}")
    for confirmation in confirmations:
        if confirmation.problem:
            print_error(f"not confirmed by {confirmation.director}: {confirmation.problem}", 0)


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
    found = find_daemon(path=socket, netns=netns, timeout=COMMAND_TIMEOUT_SECONDS, part=OVERVIEW)
    for instance in found.status.instances:
        if instance.state == State.MASTER.name:
            advice = f"To hand over its addresses: pyvrrp failover {quote(instance.name)}"
            print_error(f"{instance.name} is still MASTER here", 0, advice)
    return _wait_until_idle(found.path, [str(text) for text in names], wait)


@prints_errors
def undrain(
    server: str | None,
    *,
    virtual_server: str | None = None,
    wait: Micros | None = None,
    socket: str | None,
    netns: str | None,
) -> int:
    """End a drain of a real server, or of this director (None). Returns the exit status."""
    if server is None:
        return _undrain_director(socket, netns)
    if "" in (server, virtual_server):
        return WRONG_COMMAND_LINE  # `main` prints the cause
    daemon = daemon_to_change(socket=socket, netns=netns, part=DAEMON)
    reader = ServerReader(daemon.path, server, virtual_server)
    if wait is not None:
        try:
            if status := wait_for_checks(reader, wait):
                return status
        except KeyboardInterrupt:
            return print_error(f"interrupted; if {server} was drained, it stays drained", INTERRUPTED)
    details = call("undrain", {"server": server, "from": virtual_server, "details": True}, socket=socket, netns=netns)
    assert isinstance(details, dict)
    reading = _read_health(reader)
    say(_describe_undrain(reader, reading, was_drained=bool(details["was_drained"])))
    if details["confirmations"] is not None:
        _print_confirmations(details["confirmations"])
    elif _has_instances(socket, netns):
        master = f". The master is {listing(reading.unasked_masters)}" if reading.unasked_masters else ""
        say(f"Other directors are not affected. If it is drained there, run the same command there{master}")
    if wait is not None and reader.has_slow_start:
        return wait_for_slow_start(reader, wait)
    return 0


def _undrain_director(socket: str | None, netns: str | None) -> int:
    if call("undrain", {"director": True}, socket=socket, netns=netns):
        say("This director gets new connections again, if its virtual servers have their quorum")
    else:
        say("This director was not drained")
    return 0


def _read_health(reader: ServerReader) -> Reading:
    """The drain has ended already, so an error must not change the exit status."""
    try:
        return reader.read()
    except ControlError as error:
        return Reading(problem=str(error))


def _describe_undrain(reader: ServerReader, reading: Reading, *, was_drained: bool) -> str:
    server = reader.server
    where = f" from {reader.virtual_server}" if reader.virtual_server else ""
    if not was_drained:
        return f"{server} was not drained{where}"
    ended = f"{server} is no longer drained{where}"
    if reading.down:
        down = reading.down[0]
        effect = "fail_open uses it nevertheless" if down.failing_open else "It is not used until its checks pass"
        return f"{ended}, but {down}. {effect}"
    if not any(report.pools for report in reading.reports):
        return ended
    return f"{server} gets new connections again{where}"


def _has_instances(socket: str | None, netns: str | None) -> bool:
    """Whether other directors can take over from this one."""
    try:
        return bool(
            find_daemon(path=socket, netns=netns, timeout=COMMAND_TIMEOUT_SECONDS, part=OVERVIEW).status.instances
        )
    except ControlError:
        return False


def _wait_until_idle(path: str, virtual_servers: Collection[str], limit: Micros | None) -> int:
    """Wait until no packet arrives for some seconds, or until one arrives after `limit`. None: measure once.

    IPVS keeps the connections that have moved to other directors until they time out. So the packets are counted, not
    the connections.
    """

    def read_counters() -> dict[str, int]:
        return _packets(read_status(path, COMMAND_TIMEOUT_SECONDS, part=SERVICES), virtual_servers)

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
