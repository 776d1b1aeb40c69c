"""Reads what IPVS has seen of real clients. That counts more than a conclusion from rules."""

from __future__ import annotations

import os
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import closing, suppress
from typing import Final, TypeVar

from pyvrrp.core.lvs.ipvs_table import Dump
from pyvrrp.errors import KernelError
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.lvs.ipvs_clients import ClientTable, read_client_table
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.net import Address
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.workers.checkers.unanswered_clients import CONNECTIONS

K = TypeVar("K")
UPDATE_SECONDS: Final = 2.2
"""The kernel updates the counters every two seconds."""


def _read_counters() -> Dump:
    """Returns nothing without root. It does not load IPVS."""
    if os.path.exists("/proc/net/ip_vs"):
        with suppress(KernelError), closing(LinuxIpvs()) as ipvs:
            ipvs.ready()
            return ipvs.dump(ipvs.table())
    return {}


def connection_counts() -> Counter[ServiceKey]:
    """Returns how many connections each service has had on this machine."""
    return Counter({key: state.traffic.connections for key, (state, _) in _read_counters().items()})


def answer_counts() -> Counter[Address]:
    """Returns how many packets each real server has sent to clients through this machine."""
    found = Counter[Address]()
    for _, destinations in _read_counters().values():
        for endpoint, state in destinations.items():
            found[endpoint.address] += state.out_packets
    return found


def rising(read: Callable[[], Counter[K]], keys: Collection[K]) -> set[K]:
    """Returns the keys whose counters rise now. It waits only if they have ever counted something."""
    before = read() if keys else Counter[K]()
    found = {key for key in keys if before[key]}
    for _ in range(2):  # the first rise can come from packets before the fault
        if found:
            time.sleep(UPDATE_SECONDS)
            after = read()
            found, before = {key for key in found if after[key] > before[key]}, after
    return found


def client_table(case: Case) -> ClientTable:
    return (case.host.ipvs_clients or read_client_table)()


def unanswered_servers(case: Case) -> set[Address]:
    """Returns the real servers of the pools in which the daemon has seen clients without an answer."""
    shown = () if case.status is None else case.status.virtual_servers
    names = {pool.name for pool in shown if pool.unanswered is not None}
    pools = (pool for pool in case.config.virtual_servers if str(pool.key) in names)
    return {real.endpoint.address for pool in pools for real in pool.real_servers}


def waiting_servers(case: Case) -> set[Address]:
    """Returns the real servers whose TCP clients get no answer."""
    waiting, totals = client_table(case).half_open(), Counter[object]()
    for (virtual, _), clients in waiting.items():
        totals[virtual] += clients
    return unanswered_servers(case) | {real for virtual, real in waiting if totals[virtual] >= CONNECTIONS}


def served_by(case: Case, servers: set[Address]) -> set[Address]:
    """Returns those of the NAT real servers whose latest clients have got answers through this machine."""
    if not servers or (case.instances and not case.mastered):  # a backup has copies of the master's connections
        return set()
    counts = answer_counts()
    servers = {server for server in servers if counts[server]} - waiting_servers(case)
    by_tcp = servers & client_table(case).answering_servers()
    return by_tcp | rising(answer_counts, servers - by_tcp)


def served_ports(case: Case) -> set[tuple[Protocol, Endpoint]]:
    """Returns the ports that clients have reached. A backup has only copies of the master's connections."""
    return set() if case.instances and not case.mastered else client_table(case).served_ports()


def untested_clients(case: Case) -> Iterator[str]:
    if case.config.virtual_servers and not client_table(case).is_complete:
        yield "IPVS has too many connections to list, so it was not tested whether some clients wait for an answer."


def count_entries() -> int:
    """Returns the number of active and inactive connections."""
    servers = (server for _, destinations in _read_counters().values() for server in destinations.values())
    return sum(server.active_connections + server.inactive_connections for server in servers)
