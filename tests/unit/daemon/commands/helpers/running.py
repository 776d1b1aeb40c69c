"""A configuration on which `pyvrrp server` runs without a daemon."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

from pyvrrp.config.loaded import Loaded
from pyvrrp.core.notes import Level
from pyvrrp.extensions.real_servers.server_command import run
from pyvrrp.model.config import Config
from pyvrrp.runtime.options import Options
from pyvrrp.supervision.configuration import read, reload_refusal
from pyvrrp.supervision.reload.running_config import Result

SERVICE = """virtual_server 192.0.2.10 {port} {{
    lb_algo wrr
    lb_kind NAT
    protocol TCP
    real_server 10.0.0.1 {port} {{
        weight 3
    }}
}}
"""


class Running:
    """A `RunningConfig` without workers."""

    config_id = "host"

    def __init__(
        self, directory: Path, servers: bytes | None, *, include: str = "include pyvrrp-servers.conf\n"
    ) -> None:
        self.file = str(directory / "keepalived.conf")
        self.saved = directory / "pyvrrp-servers.conf"
        Path(self.file).write_text(f"{SERVICE.format(port=80)}$TEN=10.0.0\n{include}")
        if servers is not None:
            self.saved.write_bytes(servers)
        self.config = self.read_new()[0].config
        self.workers = Mock(read_snapshot=AsyncMock(return_value=None))

    def read_new(self) -> tuple[Loaded, str | None]:
        new = read(Options(config_file=self.file, config_id=self.config_id))
        return new, reload_refusal(new)

    async def change(self, edit: Callable[[Config], Config]) -> Result:
        self.config = edit(self.config)
        return Result(True)

    def log(self, level: Level, text: str) -> None:
        """Not tested here."""

    def command(self, action: str, server: str, weight: int | None = None) -> Any:
        wishes = {"action": action, "server": server, "weight": weight, "save": True}
        if action == "add":
            wishes["virtual_server"] = "192.0.2.10:80"
        return asyncio.run(run(self, wishes))  # type: ignore[arg-type]

    def weights(self, config: Config) -> dict[str, int]:
        return {str(each.endpoint): each.weight for each in config.virtual_servers[0].real_servers}
