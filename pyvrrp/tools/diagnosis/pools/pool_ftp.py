"""Examines what passive FTP needs on a director."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from pyvrrp.core.lvs.failed_servers import GONE
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.lvs import Protocol, ServiceFlag, VirtualServer
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Module
from pyvrrp.tools.diagnosis.findings.finding import edit, finding, write_file
from pyvrrp.tools.diagnosis.firewalls.firewall import Chain, Firewall, Value
from pyvrrp.tools.diagnosis.firewalls.firewall_commands import accept, insert_rule, joined
from pyvrrp.tools.diagnosis.firewalls.openings import chain_name
from pyvrrp.tools.diagnosis.pools.frontends import ALL_PORTS, Frontend, all_frontends
from pyvrrp.tools.diagnosis.pools.pool_packets import (
    FTP_MODULE,
    FTP_PORT,
    ServerPath,
    nat_paths,
)
from pyvrrp.tools.distribution import module_hint

_FIRST_DATA_PORT: Final = 1024
_ANY_DATA_PORT: Final = 50000
_NFT_HELPER: Final = (
    'add table inet ftp; add ct helper inet ftp control { type "ftp" protocol tcp; };'
    " add chain inet ftp prerouting { type filter hook prerouting priority 0; }"
)


def ftp_module(case: Case) -> Iterator[ConfigProblem]:
    """A server names its own address and a new port for each transfer. With NAT, a module must translate them."""
    control = {str(path.frontend): path.frontend for path in _ftp_paths(case)}
    state = case.host.modules.get(FTP_MODULE) if control else None
    if not control or state is Module.LOADED:
        return
    # With persistence, IPVS itself sends all high ports to the server of port 21. A mark needs a rule for them.
    with_data_ports = _addresses_with_data_ports(case)
    failing = [
        name
        for name, frontend in control.items()
        if frontend.address not in with_data_ports
        and not (frontend.pool.persistence_timeout and (frontend.is_guess or not frontend.key.fwmark))
    ]
    message = f"the module {FTP_MODULE} is not loaded"
    command = f"modprobe {FTP_MODULE} && {write_file('/etc/modules-load.d/pyvrrp-ftp.conf', FTP_MODULE)}"
    if failing:
        effect = f"clients of {listing(failing, short=True)} can log in, but passive FTP transfers fail"
        hint = module_hint() if state is Module.ABSENT else "run this on both directors"
        yield finding("ftp", message, effect, command, hint=hint)
    else:
        effect = f"passive FTP through {listing(control, short=True)} works only if the servers announce the VIP"
        hint = "that cannot be tested here. Run this unless they do, as with pasv_address in vsftpd"
        yield finding("ftp", message, effect, command, hint=hint, is_guess=True)


def _addresses_with_data_ports(case: Case) -> set[Address]:
    """Returns the addresses at which a pool takes a range or group of high ports."""
    return {
        frontend.address
        for frontend in all_frontends(case)
        if frontend.ports[-1] >= _FIRST_DATA_PORT and (frontend.ports[1:] or frontend.pool.group)
    }


def ftp_persistence(case: Case) -> Iterator[ConfigProblem]:
    """With DR and TUN, IPVS does not see which port a server names. Persistence leads the client to that server."""
    for frontend in filter(_is_ftp, all_frontends(case)):
        pool = frontend.pool
        if pool.persistence_timeout:
            continue
        if all(real.forwarding is Forwarding.NAT for real in pool.real_servers.kinds()):
            continue  # persistence would publish the other ports of a private server
        has_data_ports = frontend.address in _addresses_with_data_ports(case)
        if has_data_ports and _keeps_clients_on_one_server(pool):
            continue
        message = f"FTP at {frontend} has no persistence_timeout"
        effect = "clients can log in, but passive transfers through the VIP fail"
        hint = "add `persistence_timeout 300`"
        has_inhibit = any(real.inhibit_on_failure for real in pool.real_servers.kinds())
        # With expire_nodest_conn, only that line keeps the open sessions when a check fails.
        if has_inhibit and not case.host.sysctls.get(GONE):
            hint += ", and delete inhibit_on_failure"
        if frontend.key.fwmark:
            hint += ". The firewall must give the passive ports the same mark"
        else:
            hint += f". IPVS then also forwards all ports from {_FIRST_DATA_PORT} to the real servers"
        place = case.place(pool)
        # The pool works if its clients use active FTP, or if each server announces its own address.
        yield finding("ftp", message, effect, edit(place.file, place.line), Severity.NOTICE, hint)


def _keeps_clients_on_one_server(pool: VirtualServer) -> bool:
    """Whether all connections of a client reach the same server, even without persistence."""
    if pool.scheduler in ("sh", "mh") and not pool.flags & ServiceFlag.SCHED_2:  # sh-port or mh-port
        return True
    return pool.scheduler == "fo" or len(pool.real_servers) == 1


def _is_ftp(frontend: Frontend) -> bool:
    return frontend.protocol is Protocol.TCP and FTP_PORT in frontend.ports and frontend.ports != ALL_PORTS


def _ftp_paths(case: Case) -> Iterator[ServerPath]:
    return (path for path in nat_paths(case) if _is_ftp(path.frontend))


def ftp_firewall(case: Case) -> Iterator[ConfigProblem]:
    """A data connection is new for the firewall, unless its own helper reads the control connection too."""
    rules = case.host.firewall
    if rules is None or rules.assigns_helpers or case.host.sysctls.get("net/netfilter/nf_conntrack_helper"):
        return
    for name, frontend in {str(path.frontend): path.frontend for path in _ftp_paths(case)}.items():
        packet: dict[str, Value] = {"family": f"ipv{frontend.address.version}", "protocol": int(Protocol.TCP)}
        request = {**packet, "daddr": frontend.address, "state": "new", "dport": _ANY_DATA_PORT}
        chain = rules.dropped_by("input", request)
        if chain is None or not all(
            rules.dropped_by("input", {**request, "dport": port}) for port in _high_ranges(rules)
        ):
            continue
        answer = {**packet, "sport": _ANY_DATA_PORT, "state": "established"}
        needed = ("input", {**request, "state": "related"}), ("forward", answer)
        steps = [_assign_helper(chain, {**request, "dport": FTP_PORT})]
        steps += (accept(other, one, rules) for way, one in needed for other in rules.dropping(way, one))
        message = f"the firewall drops the data connections of FTP to {frontend.address} ({chain_name(chain)})"
        effect = f"clients of {name} can log in, but passive transfers fail"
        hint = "with TLS, open the passive ports of the servers instead"
        yield finding("ftp", message, effect, joined(steps), hint=hint)


def _high_ranges(rules: Firewall) -> set[int]:
    """Returns the last port of each range that a rule may open for data connections."""
    conditions = (c for chain in rules.chains for rule in chain.rules for c in rule.conditions if c.key == "dport")
    ends = (wanted[1] for condition in conditions for wanted in condition.wanted if isinstance(wanted, tuple))
    return {port for port in ends if isinstance(port, int) and port >= _FIRST_DATA_PORT}


def _assign_helper(near: Chain, packet: Mapping[str, Value]) -> str:
    """Returns the command for the program that manages the chain `near`."""
    if near.tool != "nft":
        return insert_rule(replace(near, table="raw", name="PREROUTING"), packet, "", iptables="CT --helper ftp")
    chain = Chain(family="inet", table="ftp", name="prerouting", tool="nft")
    return f"nft '{_NFT_HELPER}' && {insert_rule(chain, packet, 'ct helper set control')}"
