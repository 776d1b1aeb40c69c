"""Finds the checks that ``pyvrrp init`` has written for a database, and those among them that must be replaced."""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import replace
from shlex import quote
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity, Span
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.model.scripts import VrrpScript
from pyvrrp.site.programs import REDIS, by_process
from pyvrrp.tools.database_checks import (
    PAGE,
    PATRONI,
    POSTGRESQL,
    ConfiguredCheck,
    DatabaseCheck,
    recognize_check,
)
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import edit, finding

CHECK: Final = "database-check"
_OUTAGE: Final = "a burst of connections or a changed password takes the VIP away, and the outage can last for hours"
_REFUSED_WRITES: Final = (
    "it can leave the VIP on a database that refuses writes, such as a donor of Galera, or a crashed PostgreSQL"
    " whose messages are not English"
)
_REPLACE: Final = (
    "on each director, run the sed command that `pyvrrp doctor` prints there, and then `pyvrrp reload`."
    " The command changes only this check"
)


def tracked_checks(case: Case) -> Iterator[tuple[VrrpScript, ConfiguredCheck]]:
    """Yields the checks that an instance tracks."""
    tracked = {track.name for instance in case.instances for track in instance.track_script}
    for script in case.config.vrrp_scripts:
        if script.name in tracked and (configured := recognize_check(script.script)) is not None:
            yield script, configured


def listeners_of(case: Case, check: DatabaseCheck) -> list[Listener]:
    """The sockets of the database. If it runs in a container, another program may listen on its port."""
    return [
        socket
        for socket in case.host.listeners
        if socket.protocol == "tcp"
        and socket.port != REDIS.status_port
        and (socket.port == check.port or _belongs_to(socket, check))
    ]


def _belongs_to(socket: Listener, check: DatabaseCheck) -> bool:
    return any(by_process(owner.name).database_check == check.database for owner in socket.owners)


def unsafe_checks(case: Case) -> Iterator[ConfigProblem]:
    """Finds checks that take the VIP away from a full database, or leave it on one that is no longer the primary."""
    for script, configured in tracked_checks(case):
        if configured.check.database == POSTGRESQL.database:
            yield from _beside_patroni(case, script, configured)
        yield from _outdated(case, script, configured)


def _outdated(case: Case, script: VrrpScript, configured: ConfiguredCheck) -> Iterator[ConfigProblem]:
    vips = _vips(case, script)
    if not vips:
        return
    knows_vip = configured.check.needs_answer or (configured.vip or "").lower() in vips
    if knows_vip and not configured.is_older:
        return
    message = f"vrrp_script {script.name} is an older database check of pyvrrp init"
    if configured.vip is not None and not knows_vip:
        message = f"vrrp_script {script.name} looks for {configured.vip}, which is not a VIP of its instance"
    effect, vip = (_REFUSED_WRITES, configured.vip) if knows_vip else (_OUTAGE, vips[0])
    problem = _replacement(case, script, configured, message, effect, configured.check, configured.client, vip)
    if knows_vip:  # only some sites need what the check lacks
        yield replace(problem, severity=Severity.NOTICE)
    else:  # The pair serves its clients, so it may start. An operator who has changed the check may have corrected it.
        yield replace(problem, minor=case.before_start or configured.client is None)


def _vips(case: Case, script: VrrpScript) -> list[str]:
    """The VIPs of the instances that track a script. Those that need it come before those with a weight."""
    tracks = [
        (track, instance) for instance in case.instances for track in instance.track_script if track.name == script.name
    ]
    tracks.sort(key=lambda pair: pair[0].weight != 0)
    return [str(vip.address) for _, instance in tracks for vip in instance.addresses]


def _beside_patroni(case: Case, script: VrrpScript, configured: ConfiguredCheck) -> Iterator[ConfigProblem]:
    ports = {socket.port for socket in listeners_of(case, PATRONI) if _belongs_to(socket, PATRONI)}
    is_for_patroni = script.name.startswith("patroni")  # as in the files of `pyvrrp init --service patroni`
    if not ports and not is_for_patroni:
        return
    message = f"vrrp_script {script.name} asks PostgreSQL, but not Patroni"
    effect = (
        "if Patroni manages this database and hangs, the VIP stays on the old primary, and its writes are lost."
        " `pyvrrp init --service patroni` writes a check that asks Patroni"
    )
    if len(ports) > 1:  # only the operator knows which cluster has the VIP
        configured = configured._replace(client=None)
    check = replace(PATRONI, port=min(ports, default=PATRONI.port))
    problem = _replacement(case, script, configured, message, effect, check, PATRONI.clients[0], None)
    yield replace(problem, minor=case.before_start, severity=Severity.WARNING if is_for_patroni else Severity.NOTICE)


def _replacement(
    case: Case,
    script: VrrpScript,
    configured: ConfiguredCheck,
    message: str,
    effect: str,
    check: DatabaseCheck,
    client: str | None,
    vip: str | None,
) -> ConfigProblem:
    """The finding for a script that should become `check`, with this client and VIP."""
    place = _place(case, script)
    if configured.client is None or client is None:
        hint = f"let `pyvrrp init` write another file, and copy only its line `script` into this one. See {PAGE}"
        return finding(CHECK, message, effect, edit(place.file, place.line), hint=hint, place=place)
    program = configured.client.partition(" ")[0]
    new_text = check.shell_text(client, vip).replace("&", r"\&")
    # With the old client in the pattern, the command changes no other line, even in the file of another director.
    expression = f"{place.line}s#exec >&2;.*{program} .*esac#{new_text}#"
    command = f"sed -i {quote(expression)} {quote(os.path.realpath(place.file))}"
    return finding(CHECK, message, effect, command, hint=_REPLACE, place=place)


def _place(case: Case, script: VrrpScript) -> Span:
    block = case.block("vrrp_script", script.name)
    lines = [child.line for child in block.children if child.word == "script"]
    return case.span(lines[-1] if lines else block.line, 0)
