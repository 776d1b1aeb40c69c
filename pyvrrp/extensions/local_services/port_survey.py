"""Tests the ports of instances before and after a handover, and decides what the answers mean.

Child processes find the ports and connect to them, so that the supervisor reads no disk and no packet.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache, partial
from ipaddress import ip_address
from typing import Final

from pyvrrp.core.lvs.ipvs_table import Table
from pyvrrp.data_classes import frozen, mutable
from pyvrrp.errors import KernelError
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.process.child import in_child
from pyvrrp.kernel.sockets.listeners import read_listeners, read_programs
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.observe.failover_report import Named, PortRow, Verdict
from pyvrrp.reachability.answers import ARP_LIMIT, Port, PortAnswer, Reaction, Result, Vip, VipAnswer, VipPort
from pyvrrp.reachability.vips import ask
from pyvrrp.runtime.unprivileged import drop_privileges, in_unprivileged_child
from pyvrrp.site import ports
from pyvrrp.site.master_actions import master_actions
from pyvrrp.site.script_texts import Read, read_script
from pyvrrp.site.stores import programs_with_untested_data
from pyvrrp.site.vips import VipMaker, has_thresholds, place_of
from pyvrrp.wire.dns import RCODES

_ASK_TIMEOUT_SECONDS: Final = 120.0
"""Thousands of silent ports take a minute."""
_TABLE_TIMEOUT_SECONDS: Final = 30.0
_DNS_WORKS: Final = (RCODES.index("NOERROR"), RCODES.index("NXDOMAIN"))
_ONE_SERVER: Final = (
    "a real server does not serve the VIP, or a firewall limits new connections."
    " With DR or TUN, run pyvrrp doctor --real-server VIP on each real server; with NAT, check their default gateways"
)
_OWN_GATEWAY: Final = (
    "The default gateway of this real server must be a VIP that moves too, not an address of one director"
)
_NOT_ON_VIP: Final = "the tracked program has this port only on another address than the VIP: run pyvrrp doctor"
_OPS_WITH_NAT: Final = (
    "with `ops` and NAT, IPVS does not translate the answers of the real servers. Remove `ops` from the virtual server"
)


@mutable
class Observed:
    """All answers of one port."""

    is_named: bool = False
    """--port names the port. It must answer, whatever the backup has seen."""
    is_pinned: bool = False
    """--port names the port together with this VIP."""
    is_elsewhere: bool = False
    """A tracked program has this port on another address of this machine, and none on a VIP."""
    is_on_all_addresses: bool = False
    """Its program listens on all addresses of this machine, so only the firewall says where it serves clients."""
    before: PortAnswer | None = None
    """What this director answered to itself, through lo. That does not show that clients reach the port."""
    from_backup: PortAnswer | None = None
    """What this director answered to a connected backup, before the handover."""
    after: PortAnswer | None = None
    """What the new master answered to this director."""
    on_new_master: PortAnswer | None = None
    """What the new master answered to itself."""
    unanswered: int = 0
    """The connections to the new master that got no answer while others did, in all rounds."""

    def judge(self, *, answers_elsewhere: bool = False, answers_on_other_device: bool = False) -> tuple[Verdict, str]:
        """Return the verdict and a note.

        `answers_elsewhere`: before the handover, the port answered on another VIP.
        `answers_on_other_device`: the new master answers on this port in another network.
        """
        after = self.after
        assert after is not None
        if after.result is Result.ANSWERED:
            return self._judge_answer(after)
        if after.result is Result.NOT_ASKED:
            is_open = after.port.protocol == "udp" and not after.port.is_dns and after.port.number != 0
            return Verdict.OPEN if is_open else Verdict.UNKNOWN, after.detail
        note = self._describe_failure(after)
        if (after.port.is_dns or after.port.is_sip) and after.result is Result.OTHER_ADDRESS:
            return Verdict.DEAD, note
        failed_before = self.before is not None and self.before.result not in (Result.ANSWERED, Result.NOT_ASKED)
        if failed_before and answers_elsewhere and not self.is_pinned:
            return Verdict.IGNORED, "does not count: this director serves the port only on another VIP"
        has_worked = self.from_backup is not None and self.from_backup.result is Result.ANSWERED
        if self.is_elsewhere and not has_worked:
            return Verdict.IGNORED, _NOT_ON_VIP
        if self.is_filtered and not self.is_named:
            if self._is_closed_there:
                return Verdict.DEAD, "the other director has tested it locally: nothing listens there"
            ignored = "does not count: the backup got no answer from this director either"
            return Verdict.IGNORED, self._with_ops_hint(ignored, after)
        if has_worked:
            return Verdict.DEAD, note
        if self.is_on_all_addresses and answers_on_other_device and after.result is not Result.OTHER_ADDRESS:
            return Verdict.IGNORED, "does not count: it answers on another interface, and a firewall may close this one"
        return Verdict.HIDDEN if after.result is Result.SILENT else Verdict.DEAD, note

    def _judge_answer(self, after: PortAnswer) -> tuple[Verdict, str]:
        """An answer does not show that the service works. What the backup got before is the best comparison."""
        if after.unanswered:
            if after.sender is None:
                return Verdict.DEAD, self._with_ops_hint(f"{after.detail}: {_ONE_SERVER}", after)
            return Verdict.DEAD, f"{after.detail}: {self._describe_failure(after)}"
        is_from_backup = self.from_backup is not None and self.from_backup.reaction is not None
        seen = self.from_backup if is_from_backup else self.before
        if seen is not None and seen.reaction is Reaction.NORMAL and after.reaction not in (None, Reaction.NORMAL):
            # The program may have a rule that keeps only this director's address out.
            may_be_rule = after.reaction is Reaction.CLOSES and not is_from_backup
            note = f"the program {after.reaction}, unlike that of this director"
            return Verdict.HIDDEN if may_be_rule else Verdict.DEAD, note
        codes = (answer.rcode for answer in (self.from_backup, self.before) if answer is not None)
        before = next((code for code in codes if code is not None), None)
        if before in _DNS_WORKS and after.rcode is not None and after.rcode not in _DNS_WORKS:
            name = RCODES[after.rcode] if after.rcode < len(RCODES) else f"error {after.rcode}"
            return Verdict.DEAD, f"the name server answers with {name}, unlike that of this director"
        if self.unanswered:  # under traffic, the last round can miss a real server
            return Verdict.GOOD, f"earlier in the test, {self.unanswered} of the connections got no answer"
        return Verdict.GOOD, after.detail

    def _describe_failure(self, after: PortAnswer) -> str:
        """Say what came instead of an answer from the VIP, and name the cause if it is known."""
        if after.sender is None:
            return self._with_ops_hint(after.detail, after)
        text = f"the answer comes from {after.sender}, so clients drop it"
        if after.sender in after.port.ops_servers and self._may_be_caused_by_ops(after):
            return f"{text}. Cause: {_OPS_WITH_NAT}"
        if after.sender in after.port.nat_servers:
            return f"{text}. {_OWN_GATEWAY}"
        return self._with_ops_hint(text, after)

    def _with_ops_hint(self, note: str, after: PortAnswer) -> str:
        """A firewall can drop or masquerade an untranslated answer. Then the cause is not certain."""
        if not self._may_be_caused_by_ops(after):
            return note
        if note:
            return f"{note}. Possible cause: {_OPS_WITH_NAT}"
        return f"possible cause: {_OPS_WITH_NAT}"

    def _may_be_caused_by_ops(self, after: PortAnswer) -> bool:
        if after.port.protocol != "udp" or not after.port.ops_servers:
            return False
        if after.result is Result.ANSWERED:
            return True  # some connections failed; the others may have reached servers with DR
        # If the service worked before the handover, a rule for source NAT translates the answers.
        has_worked = self.from_backup is not None and self.from_backup.result is Result.ANSWERED
        return after.result is not Result.REFUSED and not has_worked

    @property
    def has_sip_response(self) -> bool:
        """Whether the new master has answered. It gets no further request, because fail2ban may count them."""
        return self.after is not None and self.after.port.is_sip and self.after.result is Result.ANSWERED

    @property
    def is_partly_tested(self) -> bool:
        """Whether all connections got an answer, but may have missed a real server."""
        return self.after is not None and self.after.is_partial and not self.unanswered

    @property
    def is_filtered(self) -> bool:
        """Whether the firewall of each director seems to keep the other one out."""
        before, seen, after = self.before, self.from_backup, self.after
        if before is None or seen is None or after is None:
            return False
        port = after.port
        if port.is_dns and before.result not in (Result.ANSWERED, Result.NOT_ASKED):
            return False  # unlike with TCP, the program itself can be the cause
        # A socket listens here, so only a firewall refuses. A virtual server refuses if it has no real server.
        is_blocked = seen.result is Result.SILENT or (seen.result is Result.REFUSED and not port.is_virtual_server)
        return is_blocked and after.result in (Result.SILENT, seen.result)

    @property
    def _is_closed_there(self) -> bool:
        itself, before = self.on_new_master, self.before
        return bool(itself and before and itself.result is Result.REFUSED and before.result is not Result.REFUSED)


@frozen
class _Found:
    """The VIPs with the ports to test, and what is known about these ports."""

    vips: list[Vip]
    elsewhere: Collection[VipPort] = ()
    """See `Observed.is_elsewhere`."""
    on_all_addresses: Collection[VipPort] = ()
    is_guessed: bool = False
    may_start_late: bool = False
    untested_data: Sequence[str] = ()
    """The programs on this director that may keep data of their clients."""
    tracked_ports: Collection[int] = ()
    """The ports on which tracked programs listen."""


@frozen
class _PortResult:
    """A `PortAnswer` as the child process sends it."""

    result: Result
    detail: str
    sender: str | None
    rcode: int | None
    reaction: Reaction | None
    unanswered: int
    is_partial: bool
    is_reset: bool


@frozen
class _VipResult:
    """A `VipAnswer` as the child process sends it."""

    source: str | None
    device: str
    macs: tuple[str, ...] | None
    ports: tuple[_PortResult, ...]
    is_limited: bool


@frozen
class _Results:
    vips: tuple[_VipResult, ...]


class Survey:
    """The ports of some instances, and their answers."""

    def __init__(self, config: Config, found: _Found, *, is_test: bool) -> None:
        self.vips = found.vips
        self.is_guessed = found.is_guessed
        self.may_start_late = found.may_start_late
        """Whether a takeover starts something that the service may need: a script, a unit, or a call of a cloud."""
        self.has_marks = ports.has_marks(config)
        self.untested_data = found.untested_data
        self.tracked_ports = found.tracked_ports
        places = ((vip.address.ip, port) for vip in found.vips for port in vip.ports)
        self.observed: dict[VipPort, Observed] = {
            place: Observed(is_elsewhere=place in found.elsewhere, is_on_all_addresses=place in found.on_all_addresses)
            for place in places
        }
        self._virtual = config.vips
        self._in_cloud = config.cloud_vips
        self._is_test = is_test
        self._addresses: dict[Address, VipAnswer] = {}
        """The last answer of each VIP after the handover."""

    @classmethod
    async def find(
        cls,
        config: Config,
        instances: Sequence[VrrpInstance],
        named: Sequence[Named] | None,
        *,
        is_test: bool,
        table: Table | None = None,
    ) -> Survey:
        """Find the ports that this machine serves, or use those that are `named`. Raises OSError, KernelError.

        With the IPVS `table`, a pool gets more connections if its working servers have room for them.
        """
        find = partial(_find, config, instances, named, table, guess=is_test)
        found = await in_child(find, 30 if is_test else 2)
        survey = cls(config, found, is_test=is_test)
        for place, observed in survey.observed.items():
            observed.is_named, observed.is_pinned = named is not None, place in (named or ())
        return survey

    def only(self, places: Collection[VipPort], *, is_here: bool) -> list[Vip]:
        """The VIPs that have one of these ports, with only those."""
        vips = (
            replace(vip, is_here=is_here, ports=tuple(port for port in vip.ports if (vip.address.ip, port) in places))
            for vip in self.vips
        )
        return [vip for vip in vips if vip.ports]

    async def _ask(self, vips: list[Vip]) -> list[VipAnswer]:
        return await ask_in_child(vips, self._virtual, thorough=self._is_test)

    async def ask_before(self) -> None:
        """Test the ports of this director. Raises OSError."""
        for place, answer in by_place(await self._ask(self.only(self.observed, is_here=True))).items():
            self.observed[place].before = answer
            has_answered = answer.result in (Result.ANSWERED, Result.OTHER_ADDRESS)
            if self.is_guessed and not has_answered and not self.observed[place].is_elsewhere:
                del self.observed[place]

    async def ask_after(self, *, only_failed: bool = False) -> None:
        """Test the ports of the new master. Raises OSError."""
        verdicts = self.verdicts() if only_failed else {}
        places = {place for place in self.observed if not only_failed or verdicts[place][0].is_failure}
        places = {place for place in places if not self.observed[place].has_sip_response}
        vips = {vip.address.ip: vip for vip in self.only(places, is_here=False)}
        for vip in self.vips:
            if not only_failed or self._address_row(vip).verdict.is_failure:
                vips.setdefault(vip.address.ip, replace(vip, is_here=False, ports=()))
        complete = {address for address, answer in self._addresses.items() if not answer.is_limited}
        # If ARP is limited, the VIPs that came off worst get the first turns.
        answers = await self._ask(sorted(vips.values(), key=lambda vip: vip.address.ip in complete))
        for vip_answer in answers:
            self._note_address(vip_answer)
        for place, answer in by_place(answers).items():
            if answer.detail == ARP_LIMIT and self.observed[place].after is not None:
                continue  # the earlier result stands
            self.observed[place].after = answer
            self.observed[place].unanswered += answer.unanswered

    def _note_address(self, answer: VipAnswer) -> None:
        """An earlier answer to ARP stands if this round had no time to ask."""
        earlier = self._addresses.get(answer.vip.address.ip)
        if earlier is not None and answer.is_limited and answer.macs is None:
            answer = replace(answer, macs=earlier.macs)
        self._addresses[answer.vip.address.ip] = answer

    async def ask_again(self, places: Collection[VipPort]) -> list[VipPort]:
        """Return those of the ports on which this director does not answer as master. Raises OSError."""
        answers = by_place(await self._ask(self.only(places, is_here=True)))
        return [place for place, answer in answers.items() if answer.result is not Result.ANSWERED]

    @property
    def served(self) -> list[VipPort]:
        """The ports that answered before the handover."""
        return [
            place
            for place, observation in self.observed.items()
            if observation.before and observation.before.result is Result.ANSWERED
        ]

    @property
    def wrong_sources(self) -> list[VipPort]:
        """The ports of DNS and SIP on which this director has answered a backup from another address than the VIP.

        `before` cannot show that: the kernel chooses another source for an answer that stays on this machine.
        """
        return [
            (address, port)
            for (address, port), observed in self.observed.items()
            if (port.is_dns or port.is_sip)
            and observed.from_backup
            and observed.from_backup.result is Result.OTHER_ADDRESS
        ]

    @property
    def partly_tested(self) -> list[VipPort]:
        """The ports whose test may have missed a real server."""
        return [place for place, observed in self.observed.items() if observed.is_partly_tested]

    @property
    def limited(self) -> list[Address]:
        """The VIPs whose last test was not complete, because the configuration limits ARP."""
        return [address for address, answer in self._addresses.items() if answer.is_limited]

    @property
    def master_macs(self) -> dict[Address, str]:
        """The MAC address that has answered for each VIP after the handover."""
        return {address: answer.macs[0] for address, answer in self._addresses.items() if answer.macs}

    @property
    def sources(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(str(answer.source) for answer in self._addresses.values() if answer.source))

    def verdicts(self) -> dict[VipPort, tuple[Verdict, str]]:
        served = {port for _, port in self.served} | {port for _, port in self.observed if port.is_virtual_server}
        devices: dict[Port, set[str]] = {}
        for (address, port), observation in self.observed.items():
            if observation.after is not None and observation.after.result is Result.ANSWERED:
                devices.setdefault(port, set()).add(self._addresses[address].device)
        return {
            (address, port): observation.judge(
                answers_elsewhere=port in served,
                answers_on_other_device=port in devices and self._addresses[address].device not in devices[port],
            )
            for (address, port), observation in self.observed.items()
        }

    def rows(self) -> tuple[PortRow, ...]:
        """Return the table. It is empty until the new master was tested."""
        if not self._addresses:
            return ()
        verdicts, rows = self.verdicts(), []
        for vip in self.vips:
            rows.append(self._address_row(vip))
            for place in ((vip.address.ip, port) for port in vip.ports):
                if (observation := self.observed.get(place)) is not None and observation.after is not None:
                    is_unknown = observation.before is None or observation.before.result is Result.NOT_ASKED
                    before = (observation.from_backup if is_unknown else None) or observation.before
                    verdict, note = verdicts[place]
                    is_wrong = verdict.is_failure and observation.after.result is Result.ANSWERED
                    rows.append(
                        PortRow(
                            address=str(vip.address.ip),
                            port=str(place[1]),
                            before="" if before is None else str(before.result),
                            after="fails" if is_wrong else str(observation.after.result),
                            verdict=verdict,
                            note=note,
                        )
                    )
        return tuple(rows)

    def _address_row(self, vip: Vip) -> PortRow:
        address = vip.address.ip
        answer = self._addresses[address]
        row = partial(PortRow, address=str(address), port="", before="here")
        if answer.macs:
            note = f"{len(answer.macs)} MAC addresses answer: {', '.join(answer.macs)}" if answer.macs[1:] else ""
            return row(after=str(Result.ANSWERED), verdict=Verdict.GOOD, note=note)
        if answer.macs is None or address in self._in_cloud:
            note = ARP_LIMIT if answer.is_limited else ""
            return row(after=str(Result.NOT_ASKED), verdict=Verdict.UNKNOWN, note=note)
        afters = (
            observation.after for port in vip.ports if (observation := self.observed.get((address, port))) is not None
        )
        if any(after is not None and after.result is Result.ANSWERED for after in afters):
            return row(after=str(Result.SILENT), verdict=Verdict.IGNORED, note="does not count: a route leads to it")
        note = f"the other director does not have the address, or its answer does not arrive on {answer.device}"
        return row(after=str(Result.SILENT), verdict=Verdict.DEAD, note=note)


async def read_ipvs_table(config: Config) -> Table | None:
    """Return the table for `Survey.find`; None if it is not needed, or cannot be read."""
    if not has_thresholds(config):
        return None
    try:
        return await in_child(lambda: LinuxIpvs().table(), _TABLE_TIMEOUT_SECONDS)
    except (OSError, KernelError):
        return None  # the test then opens fewer connections, and says so


async def ask_in_child(vips: list[Vip], virtual: Collection[Address], *, thorough: bool) -> list[VipAnswer]:
    """Run `ask` in a child process that has few privileges. Raises OSError."""
    if not vips:
        return []
    probe = partial(_probe, vips, virtual, thorough=thorough)
    results = await in_unprivileged_child(probe, _Results, _ASK_TIMEOUT_SECONDS)
    try:
        return [_read_result(vip, result) for vip, result in zip(vips, results.vips, strict=True)]
    except ValueError as error:
        raise OSError("the child process ended without a valid answer") from error


def _probe(vips: list[Vip], virtual: Collection[Address], *, thorough: bool) -> _Results:
    drop_privileges("CAP_NET_RAW")
    results = []
    for answer in ask(vips, virtual=virtual, thorough=thorough):
        replies = tuple(
            _PortResult(
                reply.result,
                reply.detail,
                _to_text(reply.sender),
                reply.rcode,
                reply.reaction,
                reply.unanswered,
                reply.is_partial,
                reply.is_reset,
            )
            for reply in answer.ports
        )
        results.append(_VipResult(_to_text(answer.source), answer.device, answer.macs, replies, answer.is_limited))
    return _Results(tuple(results))


def _read_result(vip: Vip, result: _VipResult) -> VipAnswer:
    replies = tuple(
        PortAnswer(
            port,
            reply.result,
            reply.detail,
            _to_address(reply.sender),
            reply.rcode,
            reply.reaction,
            reply.unanswered,
            reply.is_partial,
            reply.is_reset,
        )
        for port, reply in zip(vip.ports, result.ports, strict=True)
    )
    source = _to_address(result.source)
    return VipAnswer(
        vip=vip, source=source, device=result.device, macs=result.macs, ports=replies, is_limited=result.is_limited
    )


def _to_text(address: Address | None) -> str | None:
    return None if address is None else str(address)


def _to_address(text: str | None) -> Address | None:
    return None if text is None else ip_address(text)


def by_place(answers: Iterable[VipAnswer]) -> dict[VipPort, PortAnswer]:
    return {(answer.vip.address.ip, reply.port): reply for answer in answers for reply in answer.ports}


def _find(
    config: Config,
    instances: Sequence[VrrpInstance],
    named: Sequence[Named] | None,
    table: Table | None,
    *,
    guess: bool,
) -> _Found:
    read = cache(read_script)
    found = _find_ports(config, instances, named, table, read, guess=guess)
    actions = master_actions(config, read)
    may_start_late = any(actions[instance.name].may_start or _has_provider(instance) for instance in instances)
    return replace(found, may_start_late=may_start_late)


def _has_provider(instance: VrrpInstance) -> bool:
    """Whether a cloud or a DHCP server must give an address to the new master."""
    return bool(instance.cloud or (instance.options and instance.options.dhcp_address))


def _find_ports(
    config: Config,
    instances: Sequence[VrrpInstance],
    named: Sequence[Named] | None,
    table: Table | None,
    read: Read,
    *,
    guess: bool,
) -> _Found:
    maker = VipMaker(config, table)
    listeners, own_addresses = list(read_listeners(read_programs())), ports.read_own_addresses()
    known = ports.find_ports(config, listeners, read, own_addresses)
    is_guessed = guess and ports.needs_guess(config, (known[instance.name] for instance in instances))
    if is_guessed:
        known = ports.guess_ports(config, listeners, read, own_addresses)
    found = [port for instance in instances for port in known[instance.name]]
    sockets = ports.ServiceSockets(config, listeners, read, own_addresses)
    targets = [target for instance in instances for target in sockets.targets(instance)]
    tracked_ports = {listener.port for listener in sockets.tracked(targets)}
    vips: list[Vip] = []
    if named is not None:
        for instance in instances:
            places = ((address or vip.address, port) for address, port in named for vip in instance.addresses)
            vips += maker.vips(instance, places, is_here=True)
        served = _local_ports(vips, sockets) if named else found
        return _Found(vips, untested_data=programs_with_untested_data(served, targets), tracked_ports=tracked_ports)
    for instance in instances:
        # If its program is hidden, the port of a store can belong to a proxy.
        tried = (
            port for port in known[instance.name] if not (port.origin is ports.Origin.BESIDE_SERVICE and port.program)
        )
        vips += maker.vips(instance, map(place_of, tried), is_here=True)
    return _Found(
        vips,
        elsewhere={place_of(port) for port in found if port.origin is ports.Origin.ELSEWHERE},
        on_all_addresses={place_of(port) for port in found if port.is_on_all_addresses},
        untested_data=programs_with_untested_data(found, targets),
        is_guessed=is_guessed,
        tracked_ports=tracked_ports,
    )


def _local_ports(vips: Iterable[Vip], sockets: ports.ServiceSockets) -> Iterator[ports.Port]:
    """Yield the ports of these VIPs that lead to a program on this machine."""
    for vip in vips:
        wanted = {(port.protocol, port.number) for port in vip.ports if not port.is_virtual_server}
        for listener in sockets.all:
            if (listener.protocol, listener.port) in wanted and listener.accepts(vip.address.ip):
                yield sockets.port(vip.address.ip, listener, ports.Origin.GUESSED)
