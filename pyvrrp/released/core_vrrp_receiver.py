from collections.abc import Iterable

from pyvrrp.core.notes import Log
from pyvrrp.core.vrrp.messages import DatagramReceived
from pyvrrp.core.vrrp.receiver import DUPLICATE, LogOnce, ReceivedAdvert, Receiver, Rejected
from pyvrrp.core.vrrp.snapshot import Stats
from pyvrrp.net import Address
from pyvrrp.released.adapters import method_of


def listed(addresses: Iterable[Address]) -> str:
    return ", ".join(map(str, addresses))


@method_of(Receiver)
def receive(
    self: Receiver, datagram: DatagramReceived, stats: Stats, log_once: LogOnce, *, compare_addresses: bool = True
) -> tuple[ReceivedAdvert | None, list[Log]]:
    advert = self.validate(datagram, compare_addresses=compare_addresses)
    if advert is DUPLICATE:
        return None, []
    if isinstance(advert, Rejected):
        return None, self.reject(datagram, advert, stats, log_once)
    return advert, self.accept(datagram, advert, stats, log_once)
