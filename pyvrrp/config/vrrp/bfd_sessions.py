"""Reads bfd_instance blocks."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Any, Final

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.values import fill
from pyvrrp.config.vrrp.tracked_blocks import is_reversed
from pyvrrp.model.tracked import BfdInstance
from pyvrrp.net import Address
from pyvrrp.time_units import MILLISECOND, Micros

_SESSION_NAME_MAX: Final = 31
"""Maximum length of a name, in characters."""
_SLOW_INTERVAL: Final[Micros] = 10_000 * MILLISECOND
"""keepalived warns about longer intervals."""


def read_sessions(root: Statement, problems: Problems) -> tuple[BfdInstance, ...]:
    """The valid sessions. Names and neighbors are unique, as in keepalived: the first session is used."""
    sessions: dict[str, BfdInstance] = {}
    blocks: dict[str, Statement] = {}
    neighbors: dict[Address, str] = {}
    for block in root.children:
        if block.word != "bfd_instance" or len(block.words) < 2:
            continue
        name = block.words[1]
        session = _read_session(name, block.children)
        if len(name) > _SESSION_NAME_MAX:
            _ignore(block, f"the name is longer than {_SESSION_NAME_MAX} characters", problems)
        elif name in sessions:
            first = problems.source.describe_earlier(blocks[name].line, block.line)
            _ignore(block, f"bfd_instance {name} is already defined in {first}", problems)
        elif session is None:
            continue  # without a neighbor_ip, which the parser has reported
        elif session.neighbor_ip in neighbors:
            message = f"bfd_instance {neighbors[session.neighbor_ip]} already has the neighbor_ip {session.neighbor_ip}"
            _ignore(block, message, problems)
        elif session.source_ip is not None and session.source_ip.version != session.neighbor_ip.version:
            message = f"source_ip {session.source_ip} and neighbor_ip {session.neighbor_ip} have different IP versions"
            _ignore(block, message, problems)
        else:
            _check_session(session, block, problems)
            sessions[name], blocks[name], neighbors[session.neighbor_ip] = session, block, name
    return tuple(sessions.values())


def _ignore(block: Statement, message: str, problems: Problems) -> None:
    problems.error(block.line, message, "the session is ignored", word=1, removes=block.word)


def _read_session(name: str, inside: Iterable[Statement]) -> BfdInstance | None:
    """Read the settings of a session. Returns None without a neighbor_ip."""
    lines = list(inside)
    users = {line.word for line in lines} & {"vrrp", "checker"}
    given = {"ttl": _last_value(lines, "hoplimit"), "neighbor_ip": _last_value(lines, "neighbour_ip")}
    session = fill(BfdInstance, lines, name=name, reverse=is_reversed(lines), **given)
    if session is not None and users:
        session = replace(session, vrrp="vrrp" in users, checker="checker" in users)
    return session


def _check_session(session: BfdInstance, block: Statement, problems: Problems) -> None:
    for line in block.children:
        if line.word in ("min_rx", "min_tx", "idle_tx") and isinstance(line.value, int) and line.value > _SLOW_INTERVAL:
            message = f"{line.word} is longer than {_SLOW_INTERVAL // MILLISECOND} ms"
            problems.warning(line.line, message, "it is used", word=1)
    if session.neighbor_ip.version == 6 and session.neighbor_ip.is_link_local:
        message = f"{session.neighbor_ip} is a link-local address, which bfd_instance does not support"
        problems.warning(
            block.line, message, "the session stays down", suggestion="use a global or unique local address"
        )


def _last_value(lines: Iterable[Statement], word: str) -> Any:
    return next((line.value for line in reversed(list(lines)) if line.word == word), None)
