"""Finds the checks that ``pyvrrp init`` has written for a database, and those among them that must be replaced."""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import replace
from shlex import quote
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity, Span
from pyvrrp.kernel.listeners import Listener
from pyvrrp.model.scripts import VrrpScript
from pyvrrp.site.programs import REDIS, by_process
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.finding import edit, finding
from pyvrrp.tools.write_checks import (
    PAGE,
    PATRONI,
    POSTGRESQL,
    WriteCheck,
    WrittenCheck,
    find_write_check,
)

CHECK: Final = "database-check"
_OUTAGE: Final = "a burst of connections or a changed password takes the VIP away, and the outage can last for hours"
_REPLACE: Final = (
    "on each director, run the sed command that `pyvrrp doctor` prints there, and then `pyvrrp reload`."
    " The command changes only this check"
)


def written_checks(case: Case) -> Iterator[tuple[VrrpScript, WrittenCheck]]:
    """Yields the checks that an instance tracks."""
    tracked = {track.name for instance in case.instances for track in instance.track_script}
    for script in case.config.vrrp_scripts:
        if script.name in tracked and (written := find_write_check(script.script)) is not None:
            yield script, written


def listeners_of(case: Case, check: WriteCheck) -> list[Listener]:
    """The sockets of the database. If it runs in a container, another program may listen on its port."""
    return [
        socket
        for socket in case.host.listeners
        if socket.protocol == "tcp"
        and socket.port != REDIS.status_port
        and (socket.port == check.port or _belongs_to(socket, check))
    ]


def _belongs_to(socket: Listener, check: WriteCheck) -> bool:
    return any(by_process(owner.name).database_check == check.database for owner in socket.owners)


def unsafe_checks(case: Case) -> Iterator[ConfigProblem]:
    """Finds checks that take the VIP away from a full database, or leave it on a former leader of Patroni."""
    for script, written in written_checks(case):
        if written.check.database == POSTGRESQL.database:
            yield from _beside_patroni(case, script, written)
        vips = _vips(case, script)
        if not vips or written.check.needs_answer or (written.vip or "").lower() in vips:
            continue
        message = f"vrrp_script {script.name} looks for {written.vip}, which is not a VIP of its instance"
        if written.is_outdated:
            message = f"vrrp_script {script.name} is the database check of pyvrrp 0.14.0"
        problem = _replacement(case, script, written, message, _OUTAGE, written.check, written.client, vips[0])
        # The pair serves its clients, so it may start. An operator who has changed the check may have corrected it.
        yield replace(problem, minor=case.before_start or written.client is None)


def _vips(case: Case, script: VrrpScript) -> list[str]:
    """The VIPs of the instances that track a script. Those that need it come before those with a weight."""
    tracks = [
        (track, instance) for instance in case.instances for track in instance.track_script if track.name == script.name
    ]
    tracks.sort(key=lambda pair: pair[0].weight != 0)
    return [str(vip.address) for _, instance in tracks for vip in instance.addresses]


def _beside_patroni(case: Case, script: VrrpScript, written: WrittenCheck) -> Iterator[ConfigProblem]:
    ports = {socket.port for socket in listeners_of(case, PATRONI) if _belongs_to(socket, PATRONI)}
    is_for_patroni = script.name.startswith("patroni")  # as `pyvrrp init --service patroni` named it in 0.14.0
    if not ports and not is_for_patroni:
        return
    message = f"vrrp_script {script.name} asks PostgreSQL, but not Patroni"
    effect = (
        "if Patroni manages this database and hangs, the VIP stays on the old primary, and its writes are lost."
        " `pyvrrp init --service patroni` writes a check that asks Patroni"
    )
    if len(ports) > 1:  # only the operator knows which cluster has the VIP
        written = written._replace(client=None)
    check = replace(PATRONI, port=min(ports, default=PATRONI.port))
    problem = _replacement(case, script, written, message, effect, check, PATRONI.clients[0], None)
    yield replace(problem, minor=case.before_start, severity=Severity.WARNING if is_for_patroni else Severity.NOTICE)


def _replacement(
    case: Case,
    script: VrrpScript,
    written: WrittenCheck,
    message: str,
    effect: str,
    check: WriteCheck,
    client: str | None,
    vip: str | None,
) -> ConfigProblem:
    """The finding for a script that should become `check`, with this client and VIP."""
    place = _place(case, script)
    if written.client is None or client is None:
        hint = f"let `pyvrrp init` write another file, and copy only its line `script` into this one. See {PAGE}"
        return finding(CHECK, message, effect, edit(place.file, place.line), hint=hint, place=place)
    program = written.client.partition(" ")[0]
    new_text = check.shell_text(client, vip).replace("&", r"\&")
    # With the old client in the pattern, the command changes no other line, even in the file of another director.
    expression = f"{place.line}s#exec >&2;.*{program} .*esac#{new_text}#"
    command = f"sed -i {quote(expression)} {quote(os.path.realpath(place.file))}"
    return finding(CHECK, message, effect, command, hint=_REPLACE, place=place)


def _place(case: Case, script: VrrpScript) -> Span:
    block = case.block("vrrp_script", script.name)
    lines = [child.line for child in block.children if child.word == "script"]
    return case.span(lines[-1] if lines else block.line, 0)
