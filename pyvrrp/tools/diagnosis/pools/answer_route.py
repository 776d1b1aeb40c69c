"""Finds real servers with DR or TUN whose gateway is a director, as after a change from NAT.

Their answers come from the VIP, and Linux drops an IPv4 packet from an address that it has itself.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyvrrp.errors import ConfigProblem, KernelError
from pyvrrp.kernel.routes.route_lookups import default_gateway
from pyvrrp.kernel.sockets.tcp_sockets import read_waiting_clients
from pyvrrp.net import Address
from pyvrrp.reachability import own_gateway
from pyvrrp.reachability.own_gateway import Verdict
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding

CHECK: Final = "answer-route"
MANUAL: Final = "docs/add-a-service.md"
_STRICT: Final = 1
_TABLE: Final = 100


def drops_answers(case: Case, vip: Address, device: str) -> bool:
    """Whether this director drops the packets from the VIP that arrive on the device."""
    if vip.version != 4 or vip not in case.host.own_addresses:
        return False
    return not case.host.effective("accept_local", device) or case.host.effective("rp_filter", device) == _STRICT


def route_command(vip: Address) -> str:
    """For a real server. Connections with NAT keep their route, because their packets have the server's address."""
    return f"ip route replace default via ROUTER table {_TABLE} && ip rule add from {vip} table {_TABLE}"


def advice(gateway: Address) -> str:
    return f"write a router of the servers' network for ROUTER, not {gateway}. Without one, use NAT (see {MANUAL})"


def gateway_of_real_server(case: Case) -> Iterator[ConfigProblem]:
    """For `--real-server`."""
    service = case.service
    if service is None or service.address.version != 4 or service.address not in case.host.own_addresses:
        return
    vip = service.address
    gateway = default_gateway(vip)
    if gateway is None or gateway.device not in case.host.devices:
        return
    addresses = case.host.devices[gateway.device].addresses
    own = next((held.ip for held in addresses if gateway.address in held.network and held.ip != vip), None)
    if own is None:
        return
    try:
        verdict = own_gateway.ask(gateway.address, gateway.device, own, vip)
    except (OSError, KernelError):  # without root
        return
    hint = advice(gateway.address)
    if verdict is Verdict.HAS_VIP:
        message = f"the gateway {gateway.address} is the director with {vip}, and drops packets from that address"
    elif verdict is Verdict.DROPS:
        message = f"the gateway {gateway.address} forwards a packet from {own}, but none from {vip}"
        hint = f"if it is a router, let it accept that source (rp_filter, uRPF). If it is a director, {hint}"
    else:
        return
    yield finding(
        CHECK,
        message,
        "clients behind it get no answers",
        route_command(vip),
        hint=hint,
        is_guess=verdict is Verdict.DROPS,
        contradicted_by=lambda _: _has_clients(vip),
    )


def _has_clients(vip: Address) -> bool:
    """Whether a client has completed a handshake. A firewall may forward the real answers, and drop only our probe."""
    try:
        return any(read_waiting_clients([vip]))
    except KernelError:
        return False
