"""Creates the log lines about addresses and priorities that keepalived writes with -D."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level, Log
from pyvrrp.core.vrrp.messages import (
    Action,
    AddAddresses,
    AddRouting,
    RemoveAddresses,
    RemoveRouting,
    ReportAction,
    ReportTransition,
    SendAdvert,
    SendGratuitousArps,
)
from pyvrrp.core.vrrp.snapshot import Cause
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import State
from pyvrrp.net import IPPROTO_AH
from pyvrrp.wire.vrrp import AH_LENGTH

if TYPE_CHECKING:
    from pyvrrp.model.routing import Route, Rule


_PRIORITY_OFFSET: Final = 2
_BY_TIMER: Final = frozenset((Cause.MASTER_DOWN, Cause.PRIORITY_ZERO, Cause.HIGHER, Cause.CANNOT_SERVE, Cause.RESUMED))
"""Causes of a takeover that follow from the end of the master down interval."""
_QUEUED: Final = {4: "gratuitous ARPs", 6: "Unsolicited Neighbour Adverts"}
_SENT: Final = {4: "gratuitous ARP", 6: "unsolicited Neighbour Advert"}


class DetailedLog:
    """Adds lines to the reports of an event."""

    def __init__(self) -> None:
        self._excluded: dict[str, frozenset[VirtualAddress]] = {}

    def configure(self, config: Config) -> None:
        self._excluded = {i.name: frozenset(i.virtual_ipaddress_excluded) for i in config.vrrp_instances}

    def reports(self, actions: Iterable[Action], reports: Iterable[ReportAction]) -> list[ReportAction]:
        """The reports, with lines about the actions of each instance after its change of state."""
        lines: dict[str, list[ReportAction]] = {}
        for action in actions:
            if texts := self._describe(action):
                name = getattr(action, "instance", "")
                lines.setdefault(name, []).extend(Log(Level.INFO, text) for text in texts)
        out: list[ReportAction] = []
        for report in reports:
            if not isinstance(report, ReportTransition):
                out.append(report)
                continue
            transition = report.transition
            if transition.new == State.MASTER.name and transition.cause in _BY_TIMER:
                out.append(Log(Level.INFO, f"({transition.instance}) Receive advertisement timeout"))
            out += [report, *lines.pop(transition.instance, ())]
        return out + [line for instance_lines in lines.values() for line in instance_lines]

    def announcement(self, address: VirtualAddress) -> Log:
        """The line for one gratuitous ARP or neighbor advertisement that was sent."""
        return Log(Level.INFO, f"Sending {_SENT[address.address.version]} on {address.dev} for {address.address}")

    def _describe(self, action: Action) -> Sequence[str]:
        match action:
            case SendAdvert():
                offset = _PRIORITY_OFFSET + (AH_LENGTH if action.protocol == IPPROTO_AH else 0)
                return [f"({action.instance}) sent 0 priority"] if action.message[offset] == 0 else ()
            case AddAddresses():
                return self._addresses("setting", action.instance, action.addresses)
            case RemoveAddresses():
                return self._addresses("removing", action.instance, action.addresses)
            case AddRouting():
                return _routing("setting", action.instance, action.entries)
            case RemoveRouting():
                return _routing("removing", action.instance, action.entries)
            case SendGratuitousArps():
                before = f"({action.instance}) Sending/queueing"
                return [
                    f"{before} {_QUEUED[address.address.version]} on {address.dev} for {address.address}"
                    for address in action.addresses
                ]
            case _:
                return ()

    def _addresses(self, verb: str, instance: str, addresses: Sequence[VirtualAddress]) -> Sequence[str]:
        excluded = self._excluded.get(instance, frozenset())
        kinds = {"E-VIPs" if address in excluded else "VIPs" for address in addresses}
        return [f"({instance}) {verb} {kind}." for kind in sorted(kinds, reverse=True)]


def _routing(verb: str, instance: str, entries: Sequence[Route | Rule]) -> Sequence[str]:
    kinds = dict.fromkeys(f"Virtual {type(entry).__name__}s" for entry in entries)
    return [f"({instance}) {verb} {kind}" for kind in kinds]
