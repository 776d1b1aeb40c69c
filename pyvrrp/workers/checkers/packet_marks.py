"""Creates the nftables table that marks packets for IPVS (nftables_ipvs)."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from pyvrrp.core.lvs.nftables_marks import MarkTable, ruleset
from pyvrrp.core.nft import FAMILIES, removal
from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
from pyvrrp.runtime.log import Log
from pyvrrp.workers.nft_tables import NftTables

_INSTEAD: Final = ". nftables_ipvs is not used: each address gets its own IPVS service instead"
_UNMARKED: Final = ". Packets to the addresses of groups may have no mark, so IPVS ignores them"


class PacketMarks:
    def __init__(self, log: Log, namespace: str | None) -> None:
        """`namespace`: the path of the network namespace in which IPVS works."""
        self._present: MarkTable | None = None
        self._tables = NftTables(LinuxFirewall, log, "checkers", _INSTEAD, namespace)
        self._tables.watch(self._create_table)

    def is_supported(self, table: MarkTable) -> bool:
        """Whether this kernel supports such a table. A trial table with another name is created and removed."""
        trial = replace(table, name=f"{table.name[:50]}_trial")
        return all(
            self._tables.run(ruleset(trial, family) + removal(trial.name, family), _INSTEAD)
            for family in trial.families
        )

    def apply(self, table: MarkTable) -> None:
        """Replace the present table with this one. Without entries there is no table."""
        if self._present is None:  # keepalived and earlier releases do not save what they leave
            self._tables.keep(table.name, FAMILIES)
        self._present = table
        self._tables.keep(table.name, table.families)
        self._create_table()

    def stop(self) -> None:
        self._tables.stop_watching()

    def _create_table(self) -> None:
        if (table := self._present) is not None:
            for family in table.families:
                self._tables.run(ruleset(table, family), _UNMARKED)
