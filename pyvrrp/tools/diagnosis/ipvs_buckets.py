"""Compares the number of IPVS connections with the size of their hash table."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.ipvs_listing import count_buckets
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.finding import finding
from pyvrrp.tools.diagnosis.pool_traffic import count_entries

_MAX_ENTRIES_PER_BUCKET: Final = 32
_MAX_TABLE_BITS: Final = 20
"""The highest value of conn_tab_bits that all kernels accept."""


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
