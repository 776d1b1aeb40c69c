"""Reads keywords of instances and sync groups that do not concern VRRP."""

from __future__ import annotations

from dataclasses import replace

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.values import fill
from pyvrrp.config.vrrp.tracked_blocks import read_unit
from pyvrrp.model.dhcp import DhcpAddress
from pyvrrp.model.vrrp import InstanceOptions


def read_options(block: Statement, problems: Problems) -> InstanceOptions | None:
    """Read rare keywords of an instance or a sync group. Returns None if there are none."""
    found = fill(InstanceOptions, [child for child in block.children if not child.children])
    if found is not None and found.dhcp_address is not None:
        found = _check_dhcp(found, found.dhcp_address, block, problems)
    effect = "is started, which fails if it does not exist"
    lines = [child for child in block.children if child.word == "run_unit" and len(child.words) > 1]
    units = dict.fromkeys(
        read_unit(statement.line, statement.word, statement.words[1], effect, problems) for statement in lines
    )
    return found if found is None or not units else replace(found, run_unit=tuple(units))


def _check_dhcp(found: InstanceOptions, address: DhcpAddress, block: Statement, problems: Problems) -> InstanceOptions:
    """Check `dhcp_address` against the other keywords of the instance."""
    words = {child.word: child for child in block.children}
    line = words["dhcp_address"].line
    if "interface" in words and words["interface"].words[1:2] == [address.interface]:
        message = f"{address.interface} is the interface of the instance itself"
        problems.error(line, message, "dhcp_address is ignored", word=1)
        return replace(found, dhcp_address=None)
    if not found.keep_connections:
        suggestion = "write `keep_connections` into the instance"
        problems.warning(line, "dhcp_address needs keep_connections", "it is on", suggestion=suggestion)
    return replace(found, keep_connections=True)
