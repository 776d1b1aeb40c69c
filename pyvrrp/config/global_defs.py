"""Reads global_defs, and simple keywords outside of blocks."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import fields
from ipaddress import IPv4Address, IPv6Address
from typing import TYPE_CHECKING, Any, Final

from pyvrrp.config.language.arguments import BARE, UINT_MAX, parse_integer
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.values import Values, fill, flag, integer, scalars, text
from pyvrrp.errors import ProblemClass, Severity
from pyvrrp.model.config import FlushOnStop, GlobalDefs
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.scripts import ScriptRules
from pyvrrp.net import Address
from pyvrrp.time_units import SECOND

if TYPE_CHECKING:
    from pyvrrp.model.globals import IpvsGlobals

INCLUDE_CHECKS = frozenset({"read", "match", "wildcard_match", "brace_match"})
IPVS_WORDS: Final = frozenset({"net_namespace_ipvs", "lvs_timeouts", "lvs_sync_daemon"})
RULES: Final = frozenset(member.name for member in fields(ScriptRules))
AT_LEAST_ONE: Final = ("vrrp_garp_master_repeat", "vrrp_garp_master_refresh_repeat", "smtp_connect_timeout")
"""Keywords with which keepalived reads 0 as 1."""
GROUP_WORDS: Final = ("vrrp_mcast_group4", "vrrp_mcast_group6")


def build_global_defs(root: Statement, problems: Problems) -> tuple[GlobalDefs, Values]:
    """Read all global_defs blocks as one, before all other blocks, like keepalived.

    The second value has all their values, for the defaults of instances (`pyvrrp.config.vrrp.defaults`) and checkers.
    """
    values = scalars(root)
    for block in root.children:
        if block.word == "global_defs":
            values |= scalars(block)
            _check(block, problems)
    flush = values.get("lvs_flush_on_stop", values.get("lvs_flush_onstop"))
    flushed = FlushOnStop.ALL if flush is BARE else FlushOnStop.SERVICES
    namespace, instance = text(values, "net_namespace"), text(values, "instance")
    metrics_address = values.get("metrics_address")
    definitions = GlobalDefs(
        router_id=text(values, "router_id"),
        instance=instance,
        net_namespace=namespace,
        use_pid_dir=flag(values, "use_pid_dir") or namespace is not None or instance is not None,
        child_wait_time=integer(values, "child_wait_time", 5) * SECOND,
        lvs_flush=flag(values, "lvs_flush"),
        lvs_flush_on_stop=FlushOnStop.NO if flush is None else flushed,
        keep_state_on_restart=flag(values, "keep_state_on_restart"),
        vrrp_startup_delay=integer(values, "vrrp_startup_delay", 0),
        garp_interval=integer(values, "vrrp_garp_interval", 0),
        gna_interval=integer(values, "vrrp_gna_interval", 0),
        dynamic_interfaces="dynamic_interfaces" in values,
        metrics_address=metrics_address if isinstance(metrics_address, Endpoint) else None,
        scripts=_scripts(values),
        **_groups(root, problems),
    )
    return definitions, values


def _scripts(values: Values) -> ScriptRules | None:
    if values.keys().isdisjoint(RULES):
        return None
    from pyvrrp.config.scripts import read_script_rules

    return read_script_rules(values)


def is_group(word: str, address: Address) -> bool:
    """Whether the address is valid for `word`, which is vrrp_mcast_group4 or vrrp_mcast_group6."""
    return address.is_multicast and word.endswith(str(address.version))


def _groups(root: Statement, problems: Problems) -> dict[str, Any]:
    """The groups of rare settings. Without any, their module is not loaded."""
    statements = [child for child in root.children if child.row is not None and child.row.opens is None]
    statements += [child for block in root.children if block.word == "global_defs" for child in block.children]
    if not statements:
        return {}
    from pyvrrp.model import globals as groups

    allow = any(child.word == "dynamic_interfaces" and child.value == "allow_if_changes" for child in statements)
    timeouts = [child.value for child in statements if child.word == "smtp_connect_timeout" and child.value is not None]
    return {
        "mail": fill(groups.Mail, statements, smtp_connect_timeout=1 if timeouts[-1:] == [0] else None),
        "process_names": fill(groups.ProcessNames, statements),
        "scheduling": fill(groups.Scheduling, statements),
        "firewall": fill(groups.Firewall, statements),
        "fifos": fill(groups.Fifos, statements),
        "observers": fill(groups.Observers, statements),
        "buffers": fill(groups.Buffers, statements),
        "places": fill(groups.Places, statements),
        "vrrp": fill(groups.VrrpGlobals, statements, allow_if_changes=allow or None),
        "ipvs": _ipvs(statements, problems),
    }


def _ipvs(statements: Collection[Statement], problems: Problems) -> IpvsGlobals | None:
    if not any(child.word in IPVS_WORDS for child in statements):
        return None
    from pyvrrp.config.lvs.ipvs_settings import read_sync_daemon, read_timeouts
    from pyvrrp.model.globals import IpvsGlobals

    return fill(
        IpvsGlobals,
        [child for child in statements if child.word == "net_namespace_ipvs"],
        lvs_timeouts=read_timeouts(statements, problems),
        lvs_sync_daemon=read_sync_daemon(statements, problems),
    )


def _check_policy(child: Statement, problems: Problems) -> None:
    """Check that the value is MTU, ADVERT, or a number as the first word."""
    words = {option.upper() for option in child.words[1:]}
    first = child.words[1] if len(child.words) > 1 else "0"
    if {"MTU", "ADVERT"} <= words:
        problems.error(child.line, "MTU and ADVERT cannot be used together", "MTU is used")
    elif words - {"MTU", "ADVERT"} and isinstance(parse_integer(first, 0, UINT_MAX), str):
        message = f"`{first}` is not a number"
        problems.error(
            child.line, message, "the buffers keep their default size", word=1, kind=ProblemClass.INVALID_NUMBER
        )


def is_link_multicast(address: Address) -> bool:
    """Whether VRRP can use a multicast address. For IPv6, it must be link-local."""
    return address.version == 4 or (address.packed[0] == 0xFF and address.packed[1] & 15 == 2)


def _check(block: Statement, problems: Problems) -> None:
    """Check values that a reader of arguments accepts."""
    for child in block.children:
        word, value = child.word, child.value
        if word in AT_LEAST_ONE and value == 0:
            problems.error(child.line, f"{word} must be at least 1", "1 is used", word=1)
        elif word in GROUP_WORDS and isinstance(value, (IPv4Address, IPv6Address)) and not is_group(word, value):
            problems.error(child.line, f"{value} is not an IPv{word[-1]} multicast address", word=1)
        elif word == "vrrp_mcast_group6" and isinstance(value, IPv6Address) and not is_link_multicast(value):
            message = f"{value} is not a link-local multicast address (ff02::)"
            problems.warning(child.line, message, "it is used", word=1)
        elif word == "vrrp_rx_bufs_policy":
            _check_policy(child, problems)
        elif word == "vrrp_iptables":
            message, effect = "iptables is not supported", "an nftables table is used"
            severity, kind = Severity.DEPRECATED, ProblemClass.GENERAL
            problems.add(child.line, severity, message, effect, word=0, kind=kind, suggestion="write `nftables`")
        elif word == "smtp_server" and len(child.words) > 2:
            port = parse_integer(child.words[2], 1, 65535)
            if isinstance(port, str):
                effect = "no mail is sent"
                problems.error(child.line, f"port: {port}", effect, word=2, kind=ProblemClass.INVALID_NUMBER)
        elif word == "include_check":
            for index, option in enumerate(child.words[1:], 1):
                signed = option[:1] in ("+", "-")
                if option.lstrip("+-") not in INCLUDE_CHECKS or (index > 1 and not signed):
                    problems.error(
                        child.line,
                        f"`{option}` is not an include check",
                        "this word and those after it are ignored",
                        word=index,
                    )
                    break
