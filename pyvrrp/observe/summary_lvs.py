"""The sentences of the summary about load balancing. `verdicts` has their rule."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from shlex import quote
from typing import Final

from pyvrrp.core.lvs.snapshot import (
    DRAINED_DIRECTOR,
    AnnouncementSnapshot,
    LvsSnapshot,
    RealServerSnapshot,
    VirtualServerSnapshot,
)
from pyvrrp.observe.layout import Style
from pyvrrp.observe.status import Status
from pyvrrp.observe.verdicts import Sentence, caution, outage_style, with_down_servers, worst_first
from pyvrrp.sentences import listing
from pyvrrp.time_units import MINUTE

SEE_DOCTOR: Final = " To find the cause, run: pyvrrp doctor"
_SHOW: Final = "pyvrrp show"
"""Planned work is OK, but with this command `pyvrrp doctor` still does not call the director ready."""
_SCAN_TIME: Final = 5 * MINUTE
"""Unfinished handshakes cause a warning after this time."""


class Clients:
    """Knows which virtual servers get their clients through this director."""

    def __init__(self, whole: Status) -> None:
        self.is_backup = bool(whole.instances) and not any(instance.is_master for instance in whole.instances)
        """Whether this director has instances, and is master of none."""
        self._is_here = {vip.ip: instance.is_master for instance in whole.instances for vip in instance.addresses}

    def arrive_at(self, virtual_server: str) -> bool:
        """A firewall mark, or an address that no instance has, counts unless this director is only a backup."""
        address = virtual_server.rpartition(":")[0].strip("[]")
        return self._is_here.get(address, not self.is_backup)

    def style(self, broken: Iterable[VirtualServerSnapshot]) -> Style:
        """The style for virtual servers that this director cannot serve."""
        return outage_style(has_clients=any(self.arrive_at(service.address) for service in broken))


def _names(services: Iterable[VirtualServerSnapshot], hidden: int = 0) -> str:
    return listing((service.address for service in services), hidden, short=True)


def balancing_problem(lvs: LvsSnapshot | None) -> str | None:
    """Why IPVS distributes no connections; None if it does, or if there is nothing to distribute."""
    if lvs is None:
        return None
    return lvs.ipvs_problem or (None if lvs.ipvs_ready else "IPVS is not ready")


def announcements(lvs: LvsSnapshot | None) -> Iterator[Sentence]:
    found: dict[Sentence, list[str]] = {}
    for announcement in () if lvs is None else lvs.announcements:
        found.setdefault(_about_announcement(announcement), []).append(announcement.address.partition("/")[0])
    for sentence in worst_first(found):
        yield sentence._replace(text=sentence.text.format(listing(found[sentence], short=True)))


def _about_announcement(announcement: AnnouncementSnapshot) -> Sentence:
    if announcement.announced:
        return Sentence("This machine announces {}.", Style.GOOD)
    if announcement.reason == DRAINED_DIRECTOR:
        return Sentence("This machine does not announce {}, because it is drained.", Style.CALM, command=_SHOW)
    return Sentence("This machine does not announce {}.", Style.WARN)  # other directors may announce it


def unanswered(status: Status, clients: Clients) -> Iterator[Sentence]:
    """Nothing else matters if the clients get nothing. A former master remembers that for two minutes."""
    if silent := [service for service in status.virtual_servers if service.unanswered is not None]:
        yield Sentence(f"Clients of {_names(silent)} get no answer.{SEE_DOCTOR}", clients.style(silent))
    partly = [service for service in status.virtual_servers if service.silent_servers and service.unanswered is None]
    # Only a new client can end this state, so a former master would keep it for ever.
    partly = [service for service in partly if clients.arrive_at(service.address)]
    if partly:
        servers = listing((server for service in partly for server in service.silent_servers), short=True)
        yield Sentence(f"Clients of {_names(partly)} get no answer from {servers}.{SEE_DOCTOR}", Style.BAD)
    yield from half_open(status, clients)


def half_open(status: Status, clients: Clients) -> Iterator[Sentence]:
    """A port scan ends by itself. Servers without a route back look the same, but that lasts."""
    found = {
        service.address: since
        for service in status.virtual_servers
        if (since := service.half_open_since) is not None and service.unanswered is None
    }
    if found := {address: since for address, since in found.items() if clients.arrive_at(address)}:
        text = f"Some clients of {listing(found, short=True)} do not finish their handshakes"
        if status.taken - min(found.values()) < _SCAN_TIME:
            yield Sentence(f"{text}, as in a port scan.", Style.PLAIN)
        else:
            yield caution(f"{text}. The real servers answer this machine, but may lack a route to these clients.")


def full_pools(status: Status, clients: Clients) -> Iterator[Sentence]:
    if full := [service for service in status.virtual_servers if service.at_uthreshold]:
        text = f"IPVS refuses new clients of {_names(full)}: all servers in use have reached uthreshold."
        hint = "closed connections (INACT) count too. Raise uthreshold, and reload. This shows the counts"
        yield Sentence(text, clients.style(full), "uthreshold", "pyvrrp show lvs", hint)


def missing_in_ipvs(lvs: LvsSnapshot | None) -> list[str]:
    """The virtual and real servers that should be in the kernel's table, and are not."""
    if lvs is None or balancing_problem(lvs):
        return []
    names: dict[str, None] = {}
    for service in lvs.virtual_servers:
        for difference in service.drift:
            if difference.present is None:
                names[difference.destination or difference.service] = None
    return list(names)


def refused_servers(status: Status, clients: Clients) -> Iterator[Sentence]:
    if names := missing_in_ipvs(status.lvs):
        text = f"The kernel's IPVS table lacks {listing(names, short=True)}, so no client is sent there."
        empty = filter(_is_empty_in_kernel, status.virtual_servers)
        yield Sentence(f"{text} The log has the reason.", clients.style(empty))


def _is_empty_in_kernel(service: VirtualServerSnapshot) -> bool:
    """Whether the kernel lacks the virtual server, or all of its usable real servers."""
    if not service.drift:
        return False
    has_server = any(server.in_kernel and server.weight for server in service.real_servers)
    return not service.in_kernel or not has_server


def slow_starts(status: Status) -> Iterator[Sentence]:
    servers = (server for service in status.virtual_servers if service.slow_start for server in service.real_servers)
    if names := [server.address for server in servers if server.slow_start_percent is not None]:
        yield Sentence(f"{_with_verb(names)} in a slow start.", Style.CALM)


def disabled_forwarding(status: Status) -> tuple[str, ...]:
    return () if status.lvs is None else status.lvs.disabled_forwarding


def forwarding(status: Status, clients: Clients) -> Iterator[Sentence]:
    """`pyvrrp doctor` examines this itself."""
    if names := disabled_forwarding(status):
        effect = "After a takeover, clients would get" if clients.is_backup else "Clients get"
        cause = f"{_with_verb(names)} 0"
        text = f"{effect} no answer from real servers behind NAT: {cause}. To see the fix, run: pyvrrp doctor"
        yield Sentence(text, outage_style(has_clients=not clients.is_backup))


def pools(lvs: LvsSnapshot | None, clients: Clients) -> Iterator[Sentence]:
    """The health of the virtual and real servers."""
    if lvs is None or not (lvs.virtual_servers or lvs.totals):
        return
    if reason := balancing_problem(lvs):
        yield Sentence(f"No load balancing: {reason}.", outage_style(has_clients=not clients.is_backup))
    # The results of suspended checks are old, and with alpha all these servers are down.
    suspended = set(lvs.suspended)
    checked = [service for service in lvs.virtual_servers if service.name not in suspended]
    has_hidden_checks = lvs.totals is not None and lvs.totals.virtual_servers > len(suspended)
    if checked or has_hidden_checks:
        yield from _quorums(lvs, checked, clients)
        yield from _real_servers(lvs, checked)
    if paused := [service for service in lvs.virtual_servers if service.name in suspended]:
        text = f"The health checks of {_names(paused)} pause while this machine lacks the VIP (ha_suspend)."
        yield Sentence(text, Style.CALM)


def hidden_failures(lvs: LvsSnapshot) -> tuple[int, int]:
    """How many virtual servers without a quorum, and how many dead real servers, a shortened status only counts."""
    totals, listed = lvs.count(), replace(lvs, totals=None).count()
    without_quorum = totals.virtual_servers - totals.virtual_servers_up
    listed_without_quorum = listed.virtual_servers - listed.virtual_servers_up
    down = totals.real_servers - totals.real_servers_up
    listed_down = listed.real_servers - listed.real_servers_up
    return max(0, without_quorum - listed_without_quorum), max(0, down - listed_down)


def _quorums(lvs: LvsSnapshot, checked: Sequence[VirtualServerSnapshot], clients: Clients) -> Iterator[Sentence]:
    def about_quorum(text: str, style: Style, services: Iterable[VirtualServerSnapshot] = ()) -> Sentence:
        sentence = Sentence(text, style, "quorum", "pyvrrp show lvs", "this shows the reason for each real server")
        return with_down_servers(sentence, (service.address for service in services))

    hidden, _ = hidden_failures(lvs)
    lost = [service for service in checked if not service.quorum_up]
    if silent := [service for service in lost if service.no_server_answers]:
        text = f"No real server of {_names(silent)} answers at all; fail_open still sends clients to them."
        yield about_quorum(text, clients.style(silent), silent)
    if failing_open := [service for service in lost if service.failing_open and not service.no_server_answers]:
        text = f"All real servers of {_names(failing_open)} fail their checks; fail_open still sends clients to them."
        yield about_quorum(text, Style.WARN, failing_open)  # perhaps only the checks are broken
    if closed := [service for service in lost if not service.failing_open]:
        text = f"Too few real servers take connections (no quorum) for {_names(closed, hidden)}."
        yield about_quorum(text, clients.style(closed), closed)
    elif hidden:
        subject = "1 more virtual server has" if hidden == 1 else f"{hidden} more virtual servers have"
        yield about_quorum(f"{subject} no quorum.", Style.WARN)
    if not balancing_problem(lvs):
        yield from _sorry_servers(closed)


def _real_servers(lvs: LvsSnapshot, checked: Sequence[VirtualServerSnapshot]) -> Iterator[Sentence]:
    """A drained server may be down: that is planned work."""
    servers = [server for service in checked for server in service.real_servers if not server.sorry]
    totals = lvs.count()
    every = totals.real_servers
    _, hidden = hidden_failures(lvs)
    down = [server for server in servers if not server.alive]
    if not hidden:  # otherwise the status does not say how many of them are drained
        down = [server for server in down if not server.drained]
    if missing := len(down) + hidden:
        which = f"{missing} of {every} real servers" if every > 1 else "The real server"
        counts = Counter(server.address for server in down)
        found = (f"{name} in {count} virtual servers" if count > 1 else name for name, count in counts.items())
        names = listing(found, hidden, short=True)
        text = f"{which} {'is' if missing == 1 else 'are'} down: {names}."
        yield with_down_servers(Sentence(text, Style.WARN), counts)
    elif every and every == totals.real_servers_up and not balancing_problem(lvs) and not missing_in_ipvs(lvs):
        yield Sentence(f"All {every} real servers are up." if every > 1 else "The real server is up.", Style.GOOD)
    yield from _withheld(servers)
    yield from _drained([server for server in servers if server.drained])


def _withheld(servers: Iterable[RealServerSnapshot]) -> Iterator[Sentence]:
    """No warning: the other servers get the clients, and the health checks decide whether these are down."""
    if names := dict.fromkeys(server.address for server in servers if server.withheld_since is not None):
        which = "accepts no connections, so it gets" if len(names) == 1 else "accept no connections, so they get"
        yield Sentence(f"{listing(names, short=True)} {which} no new clients.", Style.CALM)


def _drained(servers: Sequence[RealServerSnapshot]) -> Iterator[Sentence]:
    if running := [server.address for server in servers if server.alive]:
        yield Sentence(f"{_with_verb(running)} drained.", Style.CALM)
    if stopped := [server.address for server in servers if not server.alive]:
        text = f"{_with_verb(stopped)} drained and down."
        yield with_down_servers(Sentence(text, Style.CALM, command=_SHOW), stopped)


def _with_verb(names: Sequence[str]) -> str:
    """``a is``, or ``a and b are``."""
    return f"{listing(names, short=True)} {'is' if len(set(names)) == 1 else 'are'}"


def _sorry_servers(without_quorum: Iterable[VirtualServerSnapshot]) -> Iterator[Sentence]:
    servers = (server for service in without_quorum for server in service.real_servers)
    names = dict.fromkeys(server.address for server in servers if server.sorry and server.in_kernel)
    if len(names) == 1:
        yield caution(f"The sorry server {listing(names)} gets the new clients.")
    elif names:
        yield caution(f"The sorry servers {listing(names, short=True)} get the new clients.")


def lost_pools(status: Status) -> Iterator[Sentence]:
    """The virtual servers that a failover would restore."""
    states = {instance.name: instance.state for instance in status.instances}
    for other in status.other_directors or ():
        for lost in other.lost_pools:
            if states.get(lost.instance) != lost.state:  # it is not shown, or has just changed
                continue
            names = listing(lost.virtual_servers, lost.count - len(lost.virtual_servers), short=True)
            command, is_there = f"pyvrrp failover {quote(lost.failover_name)}", lost.state == "BACKUP"
            if lost.has_lost_all and lost.is_tracked and not is_there:
                continue  # the sentence about its failed tracker has the same command
            if is_there:
                text = f"The master {other.address} cannot serve {names}, but this machine can. Run there: {command}."
            else:
                text = f"This machine cannot serve {names}, but {other.address} can. Run: {command}."
            if lost.has_lost_all and not lost.is_tracked:
                text += " With track_virtual_servers on both directors, this failover is automatic."
            yield Sentence(text, Style.BAD, "lost-pool", command, machine=other.address if is_there else "")


def disagreements(status: Status) -> Iterator[Sentence]:
    """A takeover changes what clients get if the directors see the health of a server differently."""
    found: dict[tuple[str, bool], list[str]] = {}
    for other, server in status.disagreements:
        found.setdefault((other.address, server.is_up), []).append(server.real_server)
    for (address, is_up), names in found.items():
        there, here = ("up", "down") if is_up else ("down", "up")
        them = "it" if len(set(names)) == 1 else "them"
        yield caution(f"{address} finds {listing(names, short=True)} {there}, but this machine finds {them} {here}.")
