"""Reads what IPVS has seen of real clients. That counts more than a conclusion from rules."""

from __future__ import annotations

import os
import time
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import closing, suppress
from typing import Final, TypeVar

from pyvrrp.core.lvs.ipvs_table import Dump
from pyvrrp.daemon.checkers.unanswered_clients import CONNECTIONS
from pyvrrp.errors import KernelError
from pyvrrp.kernel.ipvs import LinuxIpvs
from pyvrrp.kernel.ipvs_clients import answering_servers, half_open_connections
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.net import Address
from pyvrrp.tools.diagnosis.case import Case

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


def waiting_servers(case: Case) -> set[Address]:
    """Returns the real servers whose TCP clients get no answer."""
    waiting, totals = half_open_connections(), Counter[object]()
    for (virtual, _), clients in waiting.items():
        totals[virtual] += clients
    shown = () if case.status is None else case.status.virtual_servers
    names = {pool.name for pool in shown if pool.unanswered is not None}
    pools = (pool for pool in case.config.virtual_servers if str(pool.key) in names)
    found = {real.endpoint.address for pool in pools for real in pool.real_servers}
    return found | {real for virtual, real in waiting if totals[virtual] >= CONNECTIONS}


def served_by(case: Case, servers: set[Address]) -> set[Address]:
    """Returns those of the NAT real servers whose latest clients have got answers through this machine."""
    if not servers or (case.instances and not case.mastered):  # a backup has copies of the master's connections
        return set()
    counts = answer_counts()
    servers = {server for server in servers if counts[server]} - waiting_servers(case)
    by_tcp = servers & answering_servers()
    return by_tcp | rising(answer_counts, servers - by_tcp)
