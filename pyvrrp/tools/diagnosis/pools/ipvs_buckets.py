"""Compares the number of IPVS connections with the size of their hash table, and with their limit."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.lvs.ipvs_listing import count_buckets
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding, set_sysctls
from pyvrrp.tools.diagnosis.pools.pool_traffic import count_entries

_MAX_ENTRIES_PER_BUCKET: Final = 32
_MAX_TABLE_BITS: Final = 20
"""The highest value of conn_tab_bits that all kernels accept."""
_CONN_MAX: Final = "net/ipv4/vs/conn_max"
"""Linux 7.2 has added it."""
_NEARLY_FULL: Final = 0.8
_MIN_ADVISED_LIMIT: Final = 1 << 16


def hash_table(case: Case) -> Iterator[ConfigProblem]:
    """Finds a connection table with too few buckets. Unloading ip_vs would end all connections."""
    if not case.config.virtual_servers or not 0 < (buckets := count_buckets()) < 1 << _MAX_TABLE_BITS:
        return
    entries = count_entries()
    if entries > _MAX_ENTRIES_PER_BUCKET * buckets:
        option = f"conn_tab_bits={min(entries.bit_length(), _MAX_TABLE_BITS)}"
        message = f"IPVS has {entries:,} connections in a hash table with only {buckets:,} buckets"
        command = f"echo 'options ip_vs {option}' > /etc/modprobe.d/pyvrrp-ip_vs.conf"
        hint = f"this takes effect at the next reboot. If IPVS is built into the kernel, boot with ip_vs.{option}"
        yield finding("ipvs-buckets", message, "each packet needs more CPU time", command, Severity.NOTICE, hint)


def connection_limit(case: Case) -> Iterator[ConfigProblem]:
    """Finds a connection table that is full, or nearly full."""
    if not case.config.virtual_servers or (limit := case.host.sysctls.get(_CONN_MAX)) is None:
        return
    entries = count_entries()
    if entries < _NEARLY_FULL * limit:
        return
    message = f"IPVS has {entries:,} connections, and net.ipv4.vs.conn_max allows {limit:,}"
    command = set_sysctls((_CONN_MAX, max(2 * limit, _MIN_ADVISED_LIMIT)))
    hint = "run this on both directors, unless a flood fills the table. Each connection needs about 320 bytes"
    if entries >= limit:
        yield finding("ipvs-conn-max", message, "new clients are not served", command, hint=hint)
    else:
        yield finding(
            "ipvs-conn-max", message, "at that limit, new clients are not served", command, Severity.NOTICE, hint
        )
