"""Finds virtual servers whose firewall mark nothing sets."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import product
from socket import AF_INET, AF_INET6
from typing import Final

from pyroute2 import IPRoute, NetlinkError

from pyvrrp.errors import ConfigProblem, KernelError
from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
from pyvrrp.model.lvs import Protocol, ServiceKey, VirtualServer
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.firewalls.firewall import Chain, Firewall, Value
from pyvrrp.tools.diagnosis.firewalls.firewall_commands import insert_rule
from pyvrrp.tools.diagnosis.pools.frontends import Marks, all_frontends, likely_protocols, server_ports, version_of
from pyvrrp.tools.diagnosis.pools.pool_traffic import connection_counts, rising

_NFT_CHAIN: Final = "add table inet marks; add chain inet marks input { type filter hook input priority -10; }"
"""It comes after the usual chains that set marks, and before the usual filters."""


def missing_marks(case: Case) -> Iterator[ConfigProblem]:
    ipvs = case.config.global_defs.ipvs
    if case.host.firewall is None or (ipvs is not None and ipvs.net_namespace_ipvs is not None):
        return
    marks = Marks(case)
    pools = {
        key: pool
        for pool in case.config.virtual_servers
        for key in pool.services()
        if key.fwmark and all(map(marks.is_for_other_addresses, marks.rules(key)))
    }
    if not pools:
        return
    working, counts = rising(connection_counts, pools), connection_counts()
    has_tc, routed = _read_other_users()
    taken = {(frontend.address, frontend.protocol, frontend.ports[0]) for frontend in all_frontends(case)}
    for key, pool in pools.items():
        version, has_rules = version_of(key), bool(marks.rules(key))
        if key in working or (has_rules and key.fwmark in routed):
            continue
        packets = "packets to a VIP" if has_rules else f"IPv{version} packets that arrive"
        message = f"no firewall rule sets the mark {key.fwmark} on {packets}"
        command, hint = _fix(case, marks, pool, key, taken)
        source = _other_source(case, marks, version, has_tc=has_tc)
        if source is None:
            yield finding("firewall-mark", message, "clients do not reach its virtual server", command, hint=hint)
        else:
            effect = f"it cannot be tested whether {source} sets it. IPVS has counted {counts[key]} connections"
            yield finding("firewall-mark", message, effect, command, hint=hint, is_guess=True)


def _read_other_users() -> tuple[bool, set[int]]:
    """Returns whether tc filters see arriving packets, and the marks that routing rules can deliver locally."""
    with suppress(NetlinkError), IPRoute() as netlink:
        has_tc = any(qdisc.get_attr("TCA_KIND") in ("ingress", "clsact") for qdisc in list(netlink.get_qdiscs()))
        rules = [rule for family in (AF_INET, AF_INET6) for rule in netlink.get_rules(family)]
        return has_tc, {rule.get_attr("FRA_FWMARK") for rule in rules}
    return False, set()


def _other_source(case: Case, marks: Marks, version: int, *, has_tc: bool) -> str | None:
    """Returns what else could set a mark."""
    if marks.has_unknown_values(version):
        return "a rule that computes or restores marks"
    if len(case.mastered) < len(case.instances) and case.config.master_scripts:
        return "a notify script of the master"
    return "a tc filter" if has_tc else None


def _fix(
    case: Case, marks: Marks, pool: VirtualServer, key: ServiceKey, taken: set[tuple[Address, Protocol, int]]
) -> tuple[str, str]:
    """Returns the command and its hint. A mark takes packets away from other services, so a guess must be narrow."""
    version = version_of(key)
    chain = _marking_chain(case.host.firewall or Firewall(), version)
    addresses, protocols = marks.likely_addresses(pool, version), likely_protocols(case, pool)
    places: list[tuple[Value, Protocol, Value]] = [
        (address, protocol, port)
        for address, protocol, port in product(addresses, protocols, server_ports(case, pool))
        if (address, protocol, port) not in taken
        and not any(listener.port == port and listener.accepts(address) for listener in case.host.listeners)
    ]
    hint = "the file does not say which packets need the mark: check the address and the port before you run this"
    # NAT often leads a port such as 80 to one such as 8080.
    is_translated = any(real.forwarding is Forwarding.NAT and real.endpoint.port >= 1024 for real in pool.real_servers)
    if is_translated or len({address for address, _, _ in places}) != 1:
        places = [("VIP", protocol, "PORT") for protocol in protocols]
        hint = "replace VIP and PORT with the address and the port that clients connect to"
    steps = [f"nft '{_NFT_CHAIN}'"] if chain.tool == "nft" else []
    for address, protocol, port in places:
        packet: dict[str, Value] = {
            "family": f"ipv{version}",
            "protocol": int(protocol),
            "daddr": address,
            "dport": port,
        }
        statement, target = f"meta mark set {key.fwmark}", f"MARK --set-mark {key.fwmark}"
        steps.append(insert_rule(chain, packet, statement, iptables=target, at_end=True))  # the last mark wins
    return " && ".join(steps), hint


def _marking_chain(rules: Firewall, version: int) -> Chain:
    """Chooses the program that has the most rules here."""
    largest = max(rules.chains, key=lambda chain: len(chain.rules) + len(chain.marks), default=None)
    tool = _usable_tool() if largest is None else largest.tool
    if tool == "nft":
        return Chain(family="inet", table="marks", name="input", tool=tool)
    return Chain(family="ip" if version == 4 else "ip6", table="mangle", name="PREROUTING", tool=tool)


def _usable_tool() -> str:
    with suppress(KernelError), closing(LinuxFirewall()) as nftables:
        nftables.dry_run(_NFT_CHAIN)
        if shutil.which("nft"):
            return "nft"
    return "iptables"
