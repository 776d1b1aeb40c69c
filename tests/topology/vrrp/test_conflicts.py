"""Another machine has the addresses of a MASTER, which receives nothing of it."""

from __future__ import annotations

import re

import pytest

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.findings import NFT
from tests.topology.helpers.lab import VIP, VIP_2, Lab, instance

pytestmark = pytest.mark.root

SIX = "fd00::77"


@pytest.mark.parametrize("device", ["", "use_vmac"])
def test_machines_that_have_the_addresses_too(lab: Lab, device: str) -> None:
    """One is MASTER behind our firewall, and has two more addresses, for which it runs no VRRP."""
    blocked, other = lab.hosts["d1"], lab.hosts["d2"]
    more = (("V4", 52, f"{VIP_2}/24"), ("V6", 53, f"{SIX}/64"), ("WELL", 54, "192.0.2.99/24"))
    others = [instance(name, vrid=number, vips=(address,), more=device) for name, number, address in more]
    blocked.run("nft", NFT)
    for address in (f"{VIP_2}/24", f"{SIX}/64"):
        other.run("ip", "addr", "add", address, "dev", "eth0", "nodad")
    lab.start("d1", OURS, instance(), *others)
    lab.start("d2", OURS, instance(priority=150))
    lab.until(lambda: lab.holders() == ["d1", "d2"], what="both are master")
    daemon = lab.daemons["d1"]

    def found() -> dict[str, str]:
        return {conflict["instance"]: conflict["text"] for conflict in daemon.show()["conflicts"]}

    lab.until(lambda: len(found()) == 3, within=60, what="three conflicts")
    mac = lab.mac("d2")
    assert found() == {
        "VI_1": "192.0.2.2 is MASTER too, but this machine drops its advertisements: run pyvrrp doctor here",
        "V4": f"another machine has {VIP_2}, too: its MAC address is {mac}",
        "V6": f"another machine has {SIX}, too: its MAC address is {mac}",
    }
    lab.stop("d2")
    before = len(daemon.log())
    for address in (f"{VIP_2}/24", f"{SIX}/64"):
        other.run("ip", "addr", "del", address, "dev", "eth0")
    lab.until(lambda: not found(), within=60, what="no conflict is left")

    def announced() -> list[str]:
        return sorted(
            re.findall(
                r"Sending (?:gratuitous ARP|unsolicited Neighbour Advert) on \S+ for (\S+)", daemon.log()[before:]
            )
        )

    lab.until(
        lambda: announced() == sorted([VIP, VIP_2, SIX]), lasting=0.5, what="each of these VIPs is announced once"
    )
