"""Asks real servers with DR or TUN for the VIP, as `pyvrrp doctor` does, before a status raises an alarm about them.

Their answers do not pass the director. A status only starts the probe, and uses the last results meanwhile. The probe
reads packets of other machines, so it runs in a child process without privileges.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

from pyvrrp.core.lvs.ipvs_table import Destination
from pyvrrp.core.notes import Level
from pyvrrp.data_classes import frozen
from pyvrrp.errors import reason_of
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol
from pyvrrp.model.real_server import Forwarding
from pyvrrp.runtime.late_imports import import_in_steps
from pyvrrp.time_units import MINUTE, SECOND, Instant, Micros

if TYPE_CHECKING:
    from pyvrrp.model.config import Config

_MAX_SERVERS: Final = 8
"""Maximum number of servers that are asked for one port."""
_MAX_TARGETS: Final = 256
"""Maximum number of questions of one child process."""
_INTERVAL: Final[Micros] = 5 * SECOND
_MAX_AGE: Final[Micros] = 10 * MINUTE
"""A result must last until the next scrape."""
_TIMEOUT_SECONDS: Final = 30.0


class Probed(NamedTuple):
    """The last results for the servers of one port. A server that cannot be asked is in neither number."""

    answering: int = 0
    failing: int = 0
    is_running: bool = False
    """New results will follow."""


Probe: TypeAlias = Callable[[Protocol, Endpoint, Iterable[Destination], Instant], Probed]
"""Gets the port of a virtual server, and its servers."""


class _Target(NamedTuple):
    protocol: Protocol
    virtual: Endpoint
    server: Destination


class ServerProbes:
    def __init__(self, log: Callable[[Level, str], None]) -> None:
        self._log = log
        self._problem = ""
        self._settings: tuple[Config, str | None] | None = None
        self._results: dict[_Target, tuple[bool | None, Instant]] = {}
        """Whether each server has answered, and when it was asked."""
        self._pending: dict[_Target, None] = {}
        self._task: asyncio.Task[None] | None = None

    def configure(self, config: Config, namespace: str | None) -> None:
        """`namespace`: that of IPVS. Before this call, nothing is asked."""
        self._settings = config, namespace

    def read(self, protocol: Protocol, virtual: Endpoint, servers: Iterable[Destination], at: Instant) -> Probed:
        """A `Probe`. It asks the first servers again if their results are old."""
        if self._settings is None:
            return Probed()
        direct = (server for server in servers if server.weight and server.forwarding != Forwarding.NAT)
        targets = [_Target(protocol, virtual, server) for server in islice(direct, _MAX_SERVERS)]
        results = []
        for target in targets:
            answers, asked_at = self._results.get(target, (None, at - _MAX_AGE))
            if at - asked_at < _MAX_AGE:
                results.append(answers)
            if at - asked_at >= _INTERVAL:
                self._pending[target] = None
        if self._pending and (self._task is None or self._task.done()):
            self._task = asyncio.get_running_loop().create_task(self._run(*self._settings))
        return Probed(results.count(True), results.count(False), any(target in self._pending for target in targets))

    async def _run(self, config: Config, namespace: str | None) -> None:
        while targets := list(islice(self._pending, _MAX_TARGETS)):
            try:
                answers = await _ask_in_child(targets, config, namespace)
            except OSError as error:
                answers = [None] * len(targets)
                if (problem := reason_of(error)) != self._problem:
                    self._log(Level.WARNING, f"cannot probe the real servers with DR or TUN: {problem}")
                    self._problem = problem
            at = monotonic()
            self._results = {target: result for target, result in self._results.items() if at - result[1] < _MAX_AGE}
            for target, answer in zip(targets, answers, strict=True):
                self._results[target] = answer, at
                del self._pending[target]


@frozen
class _Answers:
    answers: tuple[bool | None, ...]
    """For each target, whether it answers; None if it cannot be asked."""


async def _ask_in_child(targets: Sequence[_Target], config: Config, namespace: str | None) -> Sequence[bool | None]:
    """Raises OSError."""
    await import_in_steps("runtime.unprivileged")
    from pyvrrp.runtime.unprivileged import in_unprivileged_child

    found = await in_unprivileged_child(partial(_ask, targets, config, namespace), _Answers, _TIMEOUT_SECONDS)
    if len(found.answers) != len(targets):
        raise OSError("the child process ended without a valid answer")
    return found.answers


def _ask(targets: Sequence[_Target], config: Config, namespace: str | None) -> _Answers:
    """Runs in the child process, so the worker does not grow by these modules."""
    from pyvrrp.kernel.netns import enter
    from pyvrrp.model.arp_limits import ArpLimits
    from pyvrrp.reachability import real_servers
    from pyvrrp.reachability.answers import Port, Result
    from pyvrrp.runtime.unprivileged import drop_privileges

    if namespace is not None:
        enter(namespace)
    drop_privileges("CAP_NET_RAW")
    routes = real_servers.Routes({target.virtual.address for target in targets})
    questions = []
    for protocol, virtual, server in targets:
        port = Port(virtual.port, protocol.name.lower())
        tunnel = None if server.forwarding == Forwarding.DR else server.tunnel or real_servers.IPIP
        questions.append(routes.question(server.endpoint.address, virtual.address, port, tunnel))
    answers = real_servers.ask([question for question in questions if question is not None], ArpLimits.of(config))
    results = (Result.NOT_ASKED if question is None else answers.ports[question].result for question in questions)
    return _Answers(tuple(None if result is Result.NOT_ASKED else result is Result.ANSWERED for result in results))
