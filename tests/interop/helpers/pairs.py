"""Start a pair of directors, and observe it."""

from __future__ import annotations

from collections.abc import Sequence

from tests.interop.conftest import Pair
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import Host, inside


def reaches(host: Host, address: str) -> bool:
    """Whether the host accepts packets to the address: then it answers that the port is closed."""
    import socket

    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    where: tuple[object, ...] = (address, 9)
    if address.startswith("fe80"):
        where = (address, 9, 0, host.index("eth0"))
    with inside(host.namespace), socket.socket(family, socket.SOCK_DGRAM) as asker:
        asker.settimeout(0.5)
        asker.connect(where)
        try:
            asker.send(b"?")
            asker.recv(1)
        except ConnectionRefusedError:
            return True
        except TimeoutError:
            return False
    raise AssertionError("somebody answered")


def until_reached(lab: Lab, address: str) -> None:
    """Wait until d1 accepts packets of d2 to its address."""
    lab.until(lambda: reaches(lab.hosts["d2"], address), what=f"{address} answers")


EARLY = 0.002
"""Seconds by which the wire's clock may disagree with a daemon's timer."""


def start_master(lab: Lab, name: str, program: str, *conf: str) -> None:
    lab.start(name, program, *conf)
    lab.until_master(name)


def start_backup(lab: Lab, name: str, program: str, *conf: str) -> None:
    lab.start(name, program, *conf)
    lab.until_backup(name)


def owner(interval: float = 0.1) -> str:
    """An instance that is master at once."""
    return instance(priority=255, interval=interval).replace("state BACKUP", "state MASTER")


def elect(lab: Lab, pair: Pair, more: str = "", interval: float = 0.1) -> None:
    """Start both. d1 has the higher priority and becomes master."""
    start_master(lab, "d1", pair.d1, instance(priority=150, more=more, interval=interval))
    start_backup(lab, "d2", pair.d2, instance(priority=100, more=more, interval=interval))


def silence(lab: Lab, of: str, before: str) -> float:
    """Seconds between the last advertisement of one director and the next one of the other."""
    last = lab.adverts(of)[-1].at
    return lab.adverts(before, since=last)[0].at - last


LINK_LOCAL, GLOBAL = "fe80::55", "2001:db8::100"


def peer(lab: Lab, name: str, options: str = "") -> str:
    other = "d2" if name == "d1" else "d1"
    return f"unicast_src_ip {lab.address(name)}\nunicast_peer {{\n{lab.address(other)} {options}\n}}\n"


def own(number: int) -> str:
    return f"fe80::ff:fe00:{number}"


def until_usable(lab: Lab, addresses: Sequence[str] = ()) -> None:
    """Wait until the addresses can be used: the kernel first tests that they are unique."""

    def usable(name: str) -> bool:
        wanted = own(int(name[1:]))
        return wanted in lab.hosts[name].run("ip", "-6", "addr", "show", "dev", "eth0", "-tentative")

    lab.until(lambda: all(map(usable, lab.hosts)), what="link-local addresses")


def settings(host: Host) -> dict[str, str]:
    """The kernel settings that are important for a VMAC, from `sysctl`."""
    words = "arp_ignore|arp_filter|accept_local|rp_filter|promote_secondaries|disable_ipv6|addr_gen_mode"
    lines = host.run("sysctl", "-a", "--pattern", rf"net\.ipv[46]\.conf\..*\.({words})$").splitlines()
    return dict(line.split(" = ") for line in lines if " = " in line)
