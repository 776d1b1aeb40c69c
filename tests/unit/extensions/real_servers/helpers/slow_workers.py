"""A `RunningConfig` whose workers take a moment, so that commands overlap. The balancer is the real one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

from pyvrrp.daemon.commands import run_command
from pyvrrp.model.config import Config
from pyvrrp.observe.control import BadRequestError, CommandRequest
from pyvrrp.time_units import SECOND
from pyvrrp.workers.checkers.status import pieces
from tests.unit.core.lvs.helpers.samples import Driver, target_of
from tests.unit.daemon.commands.helpers.running import Running

VIP = "192.0.2.10"
CHECK = "TCP_CHECK {\nretry 0\n}\n"
INCLUDE = "include pyvrrp-servers.conf\n"


def pool(weights: dict[str, int], port: int = 80, lines: str = "lb_algo wrr", check: str = "") -> str:
    """A virtual server. `weights` has its real servers, by their names."""
    blocks = []
    for name, weight in weights.items():
        address, _, server_port = name.rpartition(":")
        blocks.append(f"real_server {address.strip('[]')} {server_port} {{\nweight {weight}\n{check}}}\n")
    vip = "fd00::10" if "[" in "".join(weights) else VIP
    return f"virtual_server {vip} {port} {{\nprotocol TCP\nlb_kind NAT\ndelay_loop 2\n{lines}\n{''.join(blocks)}}}\n"


class SlowWorkers(Running):
    def __init__(self, directory: Path, text: str) -> None:
        super().__init__(directory, None)
        self.dead: set[str] = set()
        """The real servers whose checks fail."""
        self.problems: list[str] = []
        """The workers report one of these for each of the next configurations."""
        self.start(text + INCLUDE)

    def start(self, text: str | None = None, handed: dict | None = None) -> None:
        super().start(text, handed)
        self.driver = Driver(self.config, table={})
        self.workers.configure.side_effect = self._configure_workers
        self.workers.read_snapshot.side_effect = self._read_snapshot

    def _configure_workers(self, config: Config, done: Callable[[tuple[str, ...]], None]) -> None:
        self.driver.reload(config)
        problems, self.problems = tuple(self.problems[:1]), self.problems[1:]
        self._jobs.wait_for({"checkers"}, lambda: done(problems))
        asyncio.get_running_loop().call_later(0.002, self._jobs.done, "checkers")

    async def _read_snapshot(self, role: str, part: str) -> str:
        await asyncio.sleep(0.001)
        return "".join(pieces(self.driver.balancer, lambda _: None, part))

    def run_checks(self) -> None:
        self.driver.run_until(self.driver.at + 70 * SECOND, lambda check: str(target_of(check)) in self.dead)

    def edit(self, text: str) -> None:
        Path(self.file).write_text(text + INCLUDE)

    async def ask(self, name: str, /, **arguments: Any) -> Any:
        """Run a command as the control socket does. A refusal is returned as text."""

        async def no_shared_drains() -> None:
            return None

        daemon = SimpleNamespace(running=self, history=Mock(), services=SimpleNamespace(shared_drains=no_shared_drains))
        try:
            return await run_command(daemon, CommandRequest(name=name, arguments=arguments), root=True)
        except BadRequestError as error:
            return str(error)

    async def server(self, action: str, server: str, weight: int | None = None, **more: Any) -> Any:
        if action == "add":
            more.setdefault("virtual_server", str(self.config.virtual_servers[0].key))
        return await self.ask("server", action=action, server=server, weight=weight, **more)

    def serving(self, place: int = 0) -> dict[str, int]:
        """The real servers to which IPVS would send new connections, with their weights."""
        key = self.config.virtual_servers[place].key
        (virtual,) = (virtual for virtual in self.driver.balancer.virtual_servers() if virtual.key == key)
        return {str(endpoint): entry.weight for endpoint, entry in virtual.pool.items() if entry.weight}

    @property
    def logged(self) -> str:
        return "\n".join(call.args[1] for call in self.log.call_args_list)
