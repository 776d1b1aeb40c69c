"""Keeps new connections away from a real server, until `undrain`. Its connections continue.

``--director`` takes this director out of service: its addresses of `announce` are withdrawn, and IPVS continues.
Routers then send all clients to other directors. A director that only has VRRP instances is not concerned.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from shlex import quote
from typing import TYPE_CHECKING, Final

from pyvrrp.core.lvs.drain_orders import Subject
from pyvrrp.core.notes import Level
from pyvrrp.extensions.real_servers import ftp_sessions, unless_last
from pyvrrp.extensions.real_servers.drains import NotNowError, save, saved
from pyvrrp.extensions.real_servers.lookup import check_server, find, machine_or_server_name
from pyvrrp.extensions.real_servers.orders import decide, log_drains, save_and_share
from pyvrrp.extensions.real_servers.pools import (
    read_health,
    scheduler_warnings,
    sorry_server_warnings,
    unserved_pools,
    why_scheduler_refuses,
)
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.selection import is_address_of
from pyvrrp.supervision.reload.overrides import DIRECTOR

if TYPE_CHECKING:
    from pyvrrp.extensions.real_servers.shared_drains.exchange import SharedDrains
    from pyvrrp.model.config import Config
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig

_TEMPLATES: Final = "net/ipv4/vs/expire_quiescent_template"
"""Whether IPVS sends the clients of a server with weight 0 elsewhere, in spite of persistence."""


def _refuse_instance(config: Config, text: str) -> None:
    """Raise BadRequestError with the right command if the text names an instance or a sync group, and no server."""
    names = {block.name: group.name for group in config.failover_groups for block in group.blocks}
    if text in names and not any(find(config, text, None)):
        command = f"pyvrrp failover {quote(names[text])} --drain 5m"
        raise BadRequestError(f"{text} is not a real server. To move its VIPs and keep open connections: {command}")


def _refuse_harm(config: Config, server: str, virtual_name: str | None, *, has_unless_last: bool) -> None:
    """Raise BadRequestError if IPVS would refuse clients because of the weight 0."""
    servers = list(find(config, server, virtual_name))
    if cause := why_scheduler_refuses(servers):
        cure = "Choose another scheduler first"
    elif cause := ftp_sessions.why_transfers_fail(servers):
        cure = ftp_sessions.TURN_OFF
    else:
        return
    override = "replace --unless-last with --force" if has_unless_last else "add --force"
    advice = f"{cure}. To drain the server anyway, {override}"
    raise BadRequestError(f"cannot drain {server}: {cause}. Nothing was changed. {advice}")


async def run(
    running: RunningConfig,
    arguments: Mapping[str, JSON],
    shared: SharedDrains | None = None,
    begins: Callable[[], None] = lambda: None,
) -> JSON:
    """Return the members of `api.DrainResult`. If `unless-last` prevents the drain, return only its `refusal`.

    With that argument, it calls `begins` just before the first change.
    """
    if arguments.get("director"):
        return await drain_this_director(running)
    _refuse_instance(running.config, str(arguments.get("server")))
    server, virtual_name = _subject(arguments)
    reals = [real for _, real in check_server(running.config, server, virtual_name)]
    if not arguments.get("force"):
        _refuse_harm(running.config, server, virtual_name, has_unless_last=bool(arguments.get("unless-last")))
    if arguments.get("unless-last"):
        try:
            confirmations = await unless_last.drain(running, shared, server, virtual_name, begins)
        except NotNowError as error:
            return {"server": server, "refusal": str(error)}
    elif arguments.get("force"):
        subjects = dict.fromkeys(Subject(str(real.endpoint), virtual_name) for real in reals)
        outcome = decide(running, shared, subjects, drains=True)
        log_drains(running, outcome)
        confirmations = await save_and_share(running, shared, outcome)
    else:
        try:
            confirmations = await unless_last.drain_unless_known(running, shared, server, virtual_name)
        except NotNowError as error:
            advice = "Repair or undrain another server first. To empty the pool on purpose, add --force"
            raise BadRequestError(f"cannot drain {server}: {error}. Nothing was changed. {advice}") from error
    drained = list(find(running.config, server, virtual_name))
    found = [virtual for virtual, _ in drained]
    warnings = scheduler_warnings((virtual, real.endpoint, real.weight) for virtual, real in drained)
    warnings += sorry_server_warnings(drained)
    return {
        "server": server,
        "virtual_servers": [str(virtual.key) for virtual in found],
        "was_drained": all(real.drained for real in reals),
        "alone": unserved_pools(await read_health(running), found),
        "others": bool(running.config.vrrp_instances) or any(virtual.announce for virtual in found),
        "persistence": 0 if _forgets_clients() else max((virtual.persistence_timeout for virtual in found), default=0),
        "warnings": warnings,
        "confirmations": confirmations,
    }


def _subject(arguments: Mapping[str, JSON]) -> tuple[str, str | None]:
    """The real server or machine, and the value of `--from`."""
    virtual_name = arguments.get("from")
    return machine_or_server_name(str(arguments.get("server"))), None if virtual_name is None else str(virtual_name)


def _forgets_clients() -> bool:
    return LinuxSysctls().read(_TEMPLATES) not in (None, "0")


async def undrain(running: RunningConfig, arguments: Mapping[str, JSON], shared: SharedDrains | None = None) -> JSON:
    """Whether the server was drained. With the argument `details`, an object that also has the confirmations."""
    if arguments.get("director"):
        return await undrain_this_director(running)
    server, virtual_name = _subject(arguments)
    ended = [name for name in saved(running) if is_address_of(server, name)]
    if virtual_name is not None:
        drained = {str(real.endpoint) for _, real in check_server(running.config, server, virtual_name) if real.drained}
        ended = [name for name in ended if name in drained]
    if not ended:
        running.require_overrides()
    # The server can be drained on another director, even if it is neither drained nor configured here.
    names = {*ended, *(str(real.endpoint) for _, real in find(running.config, server, virtual_name))}
    if shared is not None:
        names.update(order.server for order in shared.orders if order.drains and is_address_of(server, order.server))
    if not names:
        check_server(running.config, server, virtual_name)
    where = "" if virtual_name is None else f" from {virtual_name}"
    for name in ended:
        running.log(Level.INFO, f"pyvrrp undrain: {name} is no longer drained{where}")
    confirmations = None
    if ended or shared is not None:
        outcome = decide(running, shared, [Subject(name, virtual_name) for name in sorted(names)], drains=False)
        confirmations = await save_and_share(running, shared, outcome)
    return {"was_drained": bool(ended), "confirmations": confirmations} if arguments.get("details") else bool(ended)


async def drain_this_director(running: RunningConfig) -> JSON:
    """Return the names of the virtual servers whose addresses are withdrawn.

    Raises BadRequestError if there are none.
    """
    names: list[JSON] = [str(virtual.key) for virtual in running.config.virtual_servers if virtual.announce]
    if not names:
        raise BadRequestError(
            "no virtual server has the keyword announce. To hand over the addresses of VRRP instances: pyvrrp failover"
        )
    running.log(Level.INFO, "pyvrrp drain: this director withdraws its addresses until pyvrrp undrain --director")
    await save(running, {**saved(running), DIRECTOR: []})
    return {"virtual_servers": names}


async def undrain_this_director(running: RunningConfig) -> JSON:
    """Whether the director was drained."""
    values = saved(running)
    if DIRECTOR not in values:
        running.require_overrides()
        return False
    del values[DIRECTOR]
    running.log(Level.INFO, "pyvrrp undrain: this director serves clients again")
    await save(running, values)
    return True
