"""A configuration on which `pyvrrp server` runs without a daemon."""

from __future__ import annotations

import asyncio
import json
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

from pyvrrp.extensions.real_servers.server_command import run
from pyvrrp.model.config import Config
from pyvrrp.runtime.options import Options
from pyvrrp.supervision.configuration import read
from pyvrrp.supervision.jobs import Jobs
from pyvrrp.supervision.reload.running_config import RunningConfig

SERVICE = """virtual_server 192.0.2.10 {port} {{
    lb_algo wrr
    lb_kind NAT
    protocol TCP
    real_server 10.0.0.1 {port} {{
        weight 3
    }}
}}
"""


class Running(RunningConfig):
    """A `RunningConfig` without workers."""

    def __init__(
        self, directory: Path, servers: bytes | None, *, include: str = "include pyvrrp-servers.conf\n"
    ) -> None:
        self.directory = directory
        self.saved = directory / "pyvrrp-servers.conf"
        (directory / "keepalived.conf").write_text(f"{SERVICE.format(port=80)}$TEN=10.0.0\n{include}")
        if servers is not None:
            self.saved.write_bytes(servers)
        self.start()

    def start(self, text: str | None = None, handed: dict | None = None) -> None:
        """Begin again like a new daemon, perhaps with another file. `handed` comes from a former program."""
        file = self.directory / "keepalived.conf"
        if text is not None:
            file.write_text(text)
        options = Options(config_file=str(file), config_id="host")
        workers = Mock(read_snapshot=AsyncMock(return_value=None))
        workers.configure.side_effect = lambda config, done: done(())
        self.status = Mock(dropped={}, server_changes=(), unsaved=None)
        parts = {name: Mock() for name in ("history", "service_manager", "configured")}
        parts |= {"jobs": Jobs(lambda: False), "workers": workers, "status": self.status, "config_id": "host"}
        again = partial(read, options, None)
        super().__init__(again(), again, str(file), "pid", str(self.directory), Mock(), **parts)
        self.files_answer = AsyncMock(return_value=None)  # it would fork
        self.take_over(handed or {})
        self.read_overrides()

    def restart(self) -> None:
        self.start(handed=json.loads(json.dumps(self.hand_over())))

    def command(self, action: str, server: str, weight: int | None = None, *, save: bool = True) -> Any:
        wishes = {"action": action, "server": server, "weight": weight, "save": save}
        if action == "add":
            wishes["virtual_server"] = "192.0.2.10:80"
        return asyncio.run(run(self, wishes))  # type: ignore[arg-type]

    def weights(self, config: Config) -> dict[str, int]:
        return {str(each.endpoint): each.weight for each in config.virtual_servers[0].real_servers}
