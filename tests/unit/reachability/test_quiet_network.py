"""The cheap first step of the search for a split brain must notice all that the full search reports."""

import io
from contextlib import nullcontext
from dataclasses import replace
from ipaddress import ip_address
from unittest.mock import AsyncMock, Mock

import pytest
from scapy.layers.inet import IP, IPOption_Router_Alert
from scapy.layers.inet6 import ICMPv6ND_NA, IPv6
from scapy.layers.l2 import ARP, Ether
from scapy.layers.vrrp import VRRP, VRRPv3

from pyvrrp.extensions.split_brain import conflicts, neighborhood
from pyvrrp.kernel.sockets import capture
from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.reachability import pacing, places, quiet_network
from pyvrrp.time_units import SECOND
from tests.fakes.packet_socket import FakeNetwork
from tests.unit.observe.helpers import example_status

OWN, OTHER = "02:00:00:00:00:01", "02:00:00:00:00:02"
VIP, VIP6 = "192.0.2.10", "2001:db8::10"
PLACES = {("eth0", ip_address(VIP)): "V", ("eth0", ip_address(VIP6)): "V"}
MASTER = places.Master("V", "eth0", 51, "192.0.2.1", ())
IPV4 = {"src": "192.0.2.2", "dst": "224.0.0.18"}
IPV6 = {"src": "fe80::2", "dst": "ff02::1"}
AH = bytes([112, 4]) + bytes(22)

CONFLICTS = {
    "ARP answer": ARP(op=2, hwsrc=OTHER, psrc=VIP, pdst="0.0.0.0"),
    "neighbor advertisement": IPv6(**IPV6) / ICMPv6ND_NA(tgt=VIP6),
    "version 2": IP(**IPV4) / VRRP(vrid=51, addrlist=[VIP]),
    "unicast": IP(src="192.0.2.2", dst="192.0.2.1") / VRRPv3(vrid=51, addrlist=[VIP]),
    "IP options": IP(**IPV4, options=[IPOption_Router_Alert()]) / VRRP(vrid=51, addrlist=[VIP]),
    "AH": IP(**IPV4, proto=51) / (AH + bytes(VRRP(vrid=51, addrlist=[VIP]))),
    "IPv6": IPv6(**IPV6) / VRRPv3(vrid=51, addrlist=[VIP6]),
}
HARMLESS = {
    "a client asks": ARP(op=1, hwsrc=OTHER, psrc="192.0.2.7", pdst=VIP),
    "the router answers a probe": ARP(op=2, hwsrc=OTHER, psrc="192.0.2.254", pdst="0.0.0.0"),
    "another neighbor": IPv6(**IPV6) / ICMPv6ND_NA(tgt="2001:db8::7"),
    "another pair": IP(**IPV4) / VRRP(vrid=52, addrlist=["192.0.2.20"]),
    "another pair with IPv6": IPv6(**IPV6) / VRRPv3(vrid=52, addrlist=["2001:db8::20"]),
    "another protocol": IP(**IPV4, proto=17) / bytes([51] * 40),
}


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> FakeNetwork:
    made = FakeNetwork({"eth0": bytes.fromhex(OWN.replace(":", ""))})
    for module in (capture, pacing, quiet_network):
        monkeypatch.setattr(module, "PacketSocket", made.open)
    for module in (places, neighborhood):
        monkeypatch.setattr(module, "places_of", lambda _: PLACES)
    for name in ("change_to_nobody", "give_up_all"):
        monkeypatch.setattr(neighborhood, name, Mock())
    return made


def answer_with(network: FakeNetwork, name: str) -> None:
    frame = bytes(Ether(src=OTHER, dst=OWN) / (CONFLICTS | HARMLESS)[name])
    network.respond = lambda _: [frame]


@pytest.mark.parametrize("name", [*CONFLICTS, *HARMLESS])
async def test_it_agrees_with_the_full_search(network: FakeNetwork, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    def frames_without_waiting(self: capture.Capture, _seconds: float) -> list:
        return [(0, frame.device, frame.data) for frame in self._socket.receive()]

    monkeypatch.setattr(capture.Capture, "frames", frames_without_waiting)
    answer_with(network, name)
    assert await quiet_network.is_quiet(list(PLACES), {51}, 0) == (name in HARMLESS)
    probes, network.sent = network.sent, []
    assert bool(neighborhood.look([MASTER], 0)) == (name in CONFLICTS)
    assert network.sent == probes
    assert network.sockets == []


@pytest.mark.parametrize("count", [99, 254])
@pytest.mark.parametrize("name", CONFLICTS)
async def test_with_many_addresses_and_ids(network: FakeNetwork, name: str, count: int) -> None:
    frames = [bytes(Ether(src=OTHER, dst=OWN) / CONFLICTS[name])]
    network.respond = lambda _: [frames.pop()] if frames else []
    more = [("eth0", ip_address(first) + number) for first in ("10.0.0.1", "fd00::1") for number in range(count)]
    assert not await quiet_network.is_quiet([*more, *PLACES], range(1, count + 2), 0)
    assert len(network.sent) <= places.MAX_PROBES


async def starts_the_program(limits: ArpLimits) -> bool:
    part = conflicts.Conflicts(Mock(), Mock(), Mock(), Mock())
    part._limits = limits
    part._search = AsyncMock(return_value=[])
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(conflicts, "_SCAN_MAX_SECONDS", 0)
        await part._find([Mock(advert_int=SECOND, virtual_router_id=51, addresses=())])
    return part._search.called


async def test_the_daemon_starts_a_program_only_after_a_suspicious_frame(network: FakeNetwork) -> None:
    answer_with(network, "another pair")
    assert not await starts_the_program(ArpLimits())
    answer_with(network, "ARP answer")
    assert await starts_the_program(ArpLimits())


async def test_with_a_limit_for_arp_only_the_program_asks(network: FakeNetwork) -> None:
    assert await starts_the_program(ArpLimits(intervals=[SECOND, 0]))
    assert network.sent == []


@pytest.mark.usefixtures("network")
async def test_the_program_runs_if_the_first_step_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quiet_network, "PacketSocket", Mock(side_effect=OSError))
    assert await starts_the_program(ArpLimits())


async def test_the_program_keeps_the_limit_of_the_file(
    network: FakeNetwork, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The limit takes the whole way from the configuration to the frames. Only IPv4 has one here."""
    process = Mock()

    async def run_main() -> bytes:
        (order,) = process.stdin.write.call_args.args
        monkeypatch.setattr("sys.stdin", io.BytesIO(order))
        neighborhood.main()
        return capsys.readouterr().out.encode()

    process.stdout.readline = run_main
    monkeypatch.setattr(conflicts, "run_program", lambda _: nullcontext(process))
    monkeypatch.setattr(conflicts, "_SCAN_MAX_SECONDS", 0.01)
    monkeypatch.setattr(conflicts, "_MIN_ARP_INTERVALS", 0)
    part = conflicts.Conflicts(Mock(), Mock(), Mock(), Mock())
    part.configure(Config(global_defs=GlobalDefs(garp_interval=100 * SECOND)))
    await part._search([replace(example_status.MASTER, name="V")], 0)
    await part.close()
    assert [Ether(frame.data).payload.name for frame in network.sent] == ["IPv6"]
