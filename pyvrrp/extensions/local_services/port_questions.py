"""Lets a master that runs `pyvrrp failover --test` have its VIPs asked by the connected directors.

The link must not become a port scanner. A director asks only VIPs of its own instances, for their present master, and
not often. After it has taken over, it asks itself only for the same director, and only the same ports.

"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from ipaddress import ip_address
from secrets import token_hex
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError
from pyvrrp.extensions.link.messages import ANSWERS, MAX_MESSAGE_LENGTH, QUESTIONS
from pyvrrp.extensions.local_services.port_survey import ask_in_child, by_place
from pyvrrp.observe.codec import from_json, parse_json, to_json_text
from pyvrrp.reachability.answers import Port, PortAnswer, Reaction, Result, Vip, VipPort
from pyvrrp.runtime.waiting import wait_until
from pyvrrp.site.vips import VipMaker

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.runtime.log import Log
    from pyvrrp.supervision.processes.workers import Workers

MAX_PORTS: Final = 256
"""In one question."""
_MAX_QUESTIONS: Final = 30
_WINDOW_SECONDS: Final = 700.0
"""At most `_MAX_QUESTIONS` are answered in this time. No test takes longer."""
_ANSWER_SECONDS: Final = 15.0


@frozen
class _Question:
    token: str
    ports: tuple[tuple[str, str], ...]
    """Addresses and ports."""


@frozen
class _Reply:
    token: str
    answers: tuple[tuple[str, str, str, int | None, str], ...] | None = None
    """Address, port, the name of a `Result`, the response code, and the name of a `Reaction`. None: they follow."""


class Questions:
    def __init__(
        self, workers: Workers, log: Log, config: Callable[[], Config], publish: Callable[[Mapping[str, str]], None]
    ) -> None:
        self._workers, self._log, self._config, self._publish = workers, log, config, publish
        self._token = ""
        """Of this director's open question."""
        self._replies: dict[str, _Reply] = {}
        """By director."""
        self._changed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._answered: deque[tuple[float, str]] = deque(maxlen=_MAX_QUESTIONS)
        """The times and tokens of the last questions of others."""
        self._granted: tuple[str, set[VipPort], float] = ("", set(), 0.0)
        """The last master for which this backup has asked, the ports, and the time."""

    def receive(self, topic: str, peer: str, text: str) -> None:
        if not 0 < len(text) <= MAX_MESSAGE_LENGTH:
            return
        with suppress(ValueError):
            if topic == QUESTIONS:
                self._begin(peer, from_json(_Question, parse_json(text), lenient=True))
            elif (reply := from_json(_Reply, parse_json(text), lenient=True)).token == self._token != "":
                self._replies[peer] = reply
                self._changed.set()

    # The director that runs the test.

    async def ask(self, places: Collection[VipPort], wait_seconds: float) -> dict[str, dict[VipPort, PortAnswer]]:
        """The answers of each director that accepts the question within `wait_seconds`."""
        wanted = {(str(address), str(port)): (address, port) for address, port in list(places)[:MAX_PORTS]}
        self._token, self._replies = token_hex(8), {}
        self._publish({QUESTIONS: to_json_text(_Question(self._token, tuple(wanted)))})
        try:
            await wait_until(lambda: bool(self._replies), self._changed, wait_seconds)
            await wait_until(self._has_all_answers, self._changed, _ANSWER_SECONDS)
        finally:
            self._token = ""
            self._publish({QUESTIONS: ""})  # a director that connects later would get it
        return {
            peer: {
                place: PortAnswer(
                    place[1],
                    Result[name],
                    rcode=rcode if rcode in range(16) else None,
                    reaction=Reaction.__members__.get(reaction),
                )
                for address, port, name, rcode, reaction in reply.answers or ()
                if (place := wanted.get((address, port))) is not None and name in Result.__members__
            }
            for peer, reply in self._replies.items()
        }

    def _has_all_answers(self) -> bool:
        return all(reply.answers is not None for reply in self._replies.values())

    # The other director.

    def _begin(self, peer: str, question: _Question) -> None:
        """Begin to test the ports for another director. Raises ValueError if the question is damaged."""
        now, token = time.monotonic(), question.token[:32]
        is_limited = len(self._answered) == _MAX_QUESTIONS and now - self._answered[0][0] < _WINDOW_SECONDS
        if self._task is not None or is_limited or any(token == known for _, known in self._answered):
            return
        places = set()
        for address, port in question.ports[:MAX_PORTS]:
            with suppress(ValueError):  # SCTP, or all ports
                places.add((ip_address(address), Port.parse(port)))
        self._answered.append((now, token))
        self._task = asyncio.get_running_loop().create_task(self._answer(peer, token, places))

    async def _answer(self, peer: str, token: str, places: set[VipPort]) -> None:
        try:
            self._publish({ANSWERS: to_json_text(_Reply(token))})
            maker, found = VipMaker(self._config()), {}
            vips = self._allowed(maker, peer, places, await self._workers.read_instances())
            if vips:
                self._log(Level.INFO, f"pyvrrp failover --test on {peer}: testing the ports of the virtual addresses")
                with suppress(OSError, KernelError):
                    found = by_place(await ask_in_child(vips, maker.virtual, thorough=True))
            answers = (
                (str(address), str(port), reply.result.name, reply.rcode, reply.reaction.name if reply.reaction else "")
                for (address, port), reply in found.items()
            )
            self._publish({ANSWERS: to_json_text(_Reply(token, tuple(answers)))})
        finally:
            self._task = None

    def _allowed(
        self, maker: VipMaker, peer: str, places: set[VipPort], known: Iterable[InstanceSnapshot]
    ) -> list[Vip]:
        """The ports that this director asks for that peer."""
        states = {state.name: state for state in known}
        instances = [
            (instance, states[instance.name]) for instance in self._config().vrrp_instances if instance.name in states
        ]
        followed = {
            instance.name for instance, state in instances if (state.state, state.master_address) == ("BACKUP", peer)
        }
        # The link has the address of one instance. The master of that one has other addresses in other instances.
        is_master = any(
            instance.name in followed
            for instance, _ in instances
            if instance.options and instance.options.keep_connections
        )
        former, granted, at = self._granted
        again = places & granted if former == peer and time.monotonic() - at < _WINDOW_SECONDS else set()
        vips: list[Vip] = []
        for instance, state in instances:
            if state.state == "MASTER":
                vips += maker.vips(instance, again, is_here=True)
            elif state.state == "BACKUP" and (is_master or instance.name in followed):
                vips += maker.vips(instance, places, is_here=False)
        if asked := {(vip.address.ip, port) for vip in vips if not vip.is_here for port in vip.ports}:
            self._granted = peer, asked, time.monotonic()
        return [vip for vip in vips if vip.ports]
