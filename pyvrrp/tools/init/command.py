"""Runs ``pyvrrp init``: writes the file of each director, and prints the result."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Sequence
from dataclasses import replace
from glob import escape, glob
from pathlib import Path
from secrets import token_bytes
from textwrap import fill, indent
from typing import Final

import typer

from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.check import examine
from pyvrrp.tools.diagnosis.findings.compiler_format import render_problems as render
from pyvrrp.tools.diagnosis.host.own_network import read_network
from pyvrrp.tools.init.options import Options, choose
from pyvrrp.tools.init.pair import Pair
from pyvrrp.tools.init.service import PROCESSES
from pyvrrp.tools.init.steps import next_steps, service_notes

NOT_WRITTEN: Final = 1
PRIORITIES: Final = (100, 90)
"""Priorities of the first and the second director."""
_ALL_PRIORITIES: Final = (*PRIORITIES, 80, 70, 60)
MODE: Final = 0o640
"""Permissions of the file, which can contain a password or a key."""
_COPY_MODE: Final = 0o600
"""Only a person reads the copy of a replaced file, whose password or key may still be in use."""
_KEY_BYTES: Final = 32
_BOOLEAN_WORDS: Final = ("yes", "no", "true", "false", "on", "off")
_VIP_OR_SERVER: Final = re.compile(
    r"""
    ([\d.]{7,} | [^/]*:\S*)  # an IPv4 or IPv6 address
    [/:]\d+                  # its prefix length or port
    (/tcp | /udp)?
    """,
    re.VERBOSE,
)


def init(paths: Sequence[str], options: Options, *, force: bool) -> int:
    """Write a configuration to each path. Returns the exit status. Raises typer.BadParameter for wrong options."""
    if len(paths) > len(_ALL_PRIORITIES):
        raise typer.BadParameter("init writes at most five files. For more, copy one and lower its priority")
    _refuse_stray_values(paths)
    for path in paths:
        if reason := _why_not_writable(path, force=force):
            return _fail(reason)
    if len({os.path.realpath(path) for path in paths}) < len(paths):
        raise typer.BadParameter("two directors have the same file: name one file for each")
    pair = choose(options)
    # Two runs of init would write different keys. An instance cannot have both a key and a password.
    if len(paths) > 1 and pair.password is None and (pair.services or pair.pools or pair.uplink):
        pair = replace(pair, key=token_bytes(_KEY_BYTES))
    is_unreachable = _only_master_reaches_pool(pair)
    pair = replace(pair, tracks_pool=bool(pair.pools) and not is_unreachable)
    for path, priority in zip(paths, _ALL_PRIORITIES, strict=False):
        try:
            if _has_content(path):
                typer.echo(f"saved the former {path} as {_save_copy(path)}")
            _write(path, pair.text(priority))
        except OSError as error:
            return _fail(f"{path} cannot be written: {error.strerror}")
    typer.echo(f"wrote {listing(paths)}")
    if problems := examine(paths[0], advice=True):
        sys.stdout.write(render(problems, color=False, width=80, wrap=sys.stdout.isatty()))
    if len(paths) == 1 and pair.password is not None:
        typer.echo("A second director needs the same password: to write both files, run pyvrrp init FILE FILE2.")
    if pair.gateway is None and any(pool.method == "NAT" for pool in pair.pools):
        typer.echo("The default gateway of the real servers must move too: add --gateway ADDRESS/LENGTH.")
    if is_unreachable:
        typer.echo("A backup cannot check the real servers. Give each director an address in their")
        typer.echo("network, and then add track_virtual_servers to the vrrp_instance.")
    for paragraph in service_notes(pair):
        typer.echo(f"\n{fill(paragraph, 79, break_on_hyphens=False, break_long_words=False)}")
    for number, step in enumerate(next_steps(paths, pair), 1):
        typer.echo(f"\n{number}. {indent(step, '   ').strip()}")
    return 0


def _refuse_stray_values(paths: Sequence[str]) -> None:
    """Raise typer.BadParameter if a file name was probably meant for an option.

    In `--vip A B` or `--preempt no`, the last word would become the file of a third director.
    """
    if len(paths) <= 2:
        return
    for path in paths:
        if _looks_like_value(path, paths):
            fix = f"remove it, or repeat the option before it. If it is a file, write ./{path}"
            raise typer.BadParameter(f"{path} looks like a value, not a file: {fix}")


def _looks_like_value(path: str, all_paths: Sequence[str]) -> bool:
    if path in PROCESSES or path in _BOOLEAN_WORDS:
        return True
    if _VIP_OR_SERVER.fullmatch(path):
        return True
    # An unknown service, such as `shop`, stands out only beside names such as `a.conf`.
    is_bare_word = "/" not in path and ".conf" not in path
    return is_bare_word and any(".conf" in other for other in all_paths)


def _only_master_reaches_pool(pair: Pair) -> bool:
    """Whether this machine is a director whose only address in the network of the servers is the shared gateway."""
    if (gateway := pair.gateway) is None:
        return False
    own = read_network().own_addresses - {gateway.ip}
    return (
        all(server.address in gateway.network for pool in pair.pools for server in pool.servers)
        and any(address in pair.vip.network for address in own)
        and not any(address in gateway.network for address in own)
    )


def _why_not_writable(path: str, *, force: bool) -> str | None:
    """The reason why the file cannot be written, or None."""
    if path == "-":
        return "cannot write to standard output: write the name of a file"
    if os.path.lexists(path):
        if not os.path.isfile(path):
            return f"{path} is not a regular file"
        if _has_content(path) and not force:
            return f"{path} exists; --force replaces it, and keeps a copy"
        return None
    above = os.path.dirname(os.path.dirname(os.path.abspath(path)))
    return None if os.path.isdir(above) else f"there is no directory {above}"


def _has_content(path: str) -> bool:
    """An installation leaves an empty keepalived.conf, which nobody would miss."""
    return os.path.isfile(path) and os.path.getsize(path) > 0


def _save_copy(path: str) -> str:
    """Copy a file to PATH.~1~ or the next number, as `cp --backup=numbered` does. Returns the path of the copy."""
    content = Path(path).read_bytes()
    numbered = (re.fullmatch(r"\.~(\d+)~", name.removeprefix(path)) for name in glob(f"{escape(path)}.~*~"))
    last = max((int(found[1]) for found in numbered if found), default=0)
    copy = f"{path}.~{last + 1}~"
    _create(copy, content, _COPY_MODE)
    return copy


def _write(path: str, text: str) -> None:
    """Create the file, and its directory if it is missing. An existing file is replaced, so it gets `MODE` too."""
    path = os.path.realpath(path)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    new = f"{path}.{os.getpid()}.new"
    _create(new, text.encode("ascii"), MODE)
    try:
        os.replace(new, path)
    except OSError:
        os.unlink(new)
        raise


def _create(path: str, content: bytes, mode: int) -> None:
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())


def _fail(reason: str) -> int:
    typer.echo(f"pyvrrp init: {reason}", err=True)
    return NOT_WRITTEN
