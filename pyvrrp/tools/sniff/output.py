"""Prints packets and the summary in at most 80 columns."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from textwrap import wrap
from typing import Final

from pyvrrp.net import Address
from pyvrrp.time_units import SECOND, Micros, format_seconds
from pyvrrp.tools.sniff.summary import Router, RouterTable
from pyvrrp.wire.frames import Advert, Announcement, Carp, Packet, TruncatedPacket, is_virtual_mac

WIDTH: Final = 80
HEAD: Final = f"{'TIME':>12} {'WHAT':4} {'VRID':>4} {'PRIO':>4} {'EVERY':>6} {'AUTH':4} FROM AND ADDRESSES"
_MARGIN: Final = 40
_TTL: Final = 255


def packet_lines(
    at: Micros, interface: str, packet: Packet, instance: str | None, refusal: str | None
) -> Iterator[str]:
    """Lines for one packet. `at`: time since the first one. `instance`, `refusal`: from a `Validator`, or None."""
    time = f"{at / SECOND:12.6f}"
    match packet:
        case Advert():
            every = f"{format_seconds(packet.interval)}s"
            router = f"{f'v{packet.version}':4} {packet.virtual_router_id:4} {packet.priority:4}"
            head = f"{time} {router} {every:>6} {packet.auth:4}"
            yield from _wrapped(head, _advert(packet, interface))
        case Announcement():
            kind = "ARP" if packet.address.version == 4 else "NA"
            vrid = str(packet.mac[5]) if is_virtual_mac(packet.mac) else ""
            text = f"{packet.address} is at {mac_text(packet.mac)}{_where(packet.vlan, interface)}"
            yield from _wrapped(f"{time} {kind:4} {vrid:>4} {'':4} {'':6} {'':4}", text)
        case Carp():
            text = f"{packet.source}{_where(packet.vlan, interface)}: another protocol, not a second master"
            every = f"{format_seconds(packet.interval // 10_000 * 10_000)}s"
            yield from _wrapped(f"{time} CARP {packet.virtual_host_id:4} {'':4} {every:>6} {'':4}", text)
        case TruncatedPacket():
            why = "the capture has" if packet.cut else "it has"
            where = _where(packet.vlan, interface)
            unit = "byte" if packet.length == 1 else "bytes"
            length = f"{packet.length} {unit}" if packet.length else "the IP header"
            text = f"{packet.source} > {packet.destination}{where}: {why} only {length} of the packet"
            yield from _wrapped(f"{time} {'?':4} {'':4} {'':4} {'':6} {'':4}", text)
    if refusal is not None:
        yield from _wrapped("", f"refused by {instance}: {refusal}" if instance else refusal)


def _advert(packet: Advert, interface: str) -> str:
    notes = []
    if packet.priority == 0:
        notes.append("stops")
    if packet.kind != 1:
        notes.append(f"type {packet.kind}")
    if not packet.destination.is_multicast:
        notes.append(f"to {packet.destination}")
    if packet.ttl != _TTL:
        notes.append(f"TTL {packet.ttl}")
    if packet.cut:
        notes.append("cut by the capture")
    note = f" ({', '.join(notes)})" if notes else ""
    return f"{packet.source}{note}{_where(packet.vlan, interface)}: {_addresses(packet.addresses, cut=packet.cut)}"


def _addresses(addresses: Iterable[Address], *, cut: bool) -> str:
    """`cut`: the capture may lack some."""
    return " ".join([*map(str, addresses), *(["..."] if cut else [])]) or "no addresses"


def _where(vlan: int | None, interface: str) -> str:
    return f"{f' on {interface}' if interface else ''}{'' if vlan is None else f' VLAN {vlan}'}"


def _wrapped(head: str, text: str) -> Iterator[str]:
    """Wrap the text in the column after the head."""
    for number, line in enumerate(wrap(text, WIDTH - _MARGIN, break_long_words=False, break_on_hyphens=False) or [""]):
        yield f"{'' if number else head:<{_MARGIN}}{line}".rstrip()


def summary_lines(table: RouterTable, now: Micros) -> Iterator[str]:
    """Lines for all virtual routers. `now`: on the clock of the packets."""
    for vhid, source in sorted(table.carp.items()):
        yield from wrap(f"CARP, VHID {vhid}, from {source}: another protocol, not a second master.", WIDTH)
    routers = table.routers()
    if not routers:
        yield "No VRRP packets were found."
        return
    if table.carp:
        yield ""
    yield f"{'VRID':>4} {'WHAT':4} {'PRIO':>4} {'EVERY':>6} {'AUTH':4} {'SEEN':>6} {'BAD':>5} MASTER AND ADDRESSES"
    for router in routers:
        yield from _router(router, now)
    yield ""
    for number, line in enumerate(wrap(f"Free virtual router ids here: {table.free()}", WIDTH)):
        yield line if not number else f"  {line}"


def _router(router: Router, now: Micros) -> Iterator[str]:
    head = (
        f"{router.virtual_router_id:4} {f'v{router.version}':4} {router.priority:4} "
        f"{f'{format_seconds(router.interval)}s':>6} {router.auth:4} {router.adverts:6} {router.refused:5}"
    )
    silent = now - router.last > 3 * router.interval + SECOND
    who = f"{router.master}" if router.master else "stopped"
    notes = [f"VLAN {router.vlan}"] if router.vlan is not None else []
    if silent:
        notes.append(f"silent for {format_seconds((now - router.last) // SECOND * SECOND)}s")
    others = [str(sender) for sender in router.senders if sender != router.master]
    if others:
        notes.append(f"other senders: {', '.join(others)}")
    if router.changes:
        notes.append(f"sender changed {router.changes} {'time' if router.changes == 1 else 'times'}")
    note = f" ({'; '.join(notes)})" if notes else ""
    yield from _wrapped(head, f"{who}{note}: {_addresses(router.addresses, cut=router.cut)}")


def mac_text(mac: bytes) -> str:
    return mac.hex(":")
