import os
from typing import Any

from pyvrrp.cli import tool_commands
from pyvrrp.released.adapters import old_form_of

_init = tool_commands.init


@old_form_of(_init, when=lambda context, **_: not isinstance(context, str | os.PathLike))
def _init_with_context(
    context: Any,
    path: str,
    second: str | None = None,
    interface: str | None = None,
    vip: str | None = None,
    router_id: str | None = None,
    password: str | None = None,
    preempt: bool | None = None,
    servers: list[str] | None = None,
    port: int | None = None,
    method: str | None = None,
    gateway: str | None = None,
    uplink: str | None = None,
    force: bool = False,
) -> None:
    arguments = dict(locals())
    del arguments["context"]
    _init(**(arguments | {name: value for name, value in context.params.items() if value}))
