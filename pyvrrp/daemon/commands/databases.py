"""Refuses `failover --test`, `failover --drain` and `resume --drain` if the VIPs are in front of a database.

`site.stores` knows the signs. Often only one director has a sign, such as the script that promotes a standby. So
a command looks at this director first, and then asks the connected ones. Releases up to 0.13.0 ignore the question.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, partial
from secrets import token_hex
from typing import TYPE_CHECKING, Final, Protocol

from pyvrrp.daemon.commands.failover import members_of
from pyvrrp.daemon.commands.names import ALLOW_DATABASE
from pyvrrp.daemon.connections.messages import DATABASE_ANSWERS, DATABASE_QUESTIONS, MAX_MESSAGE_LENGTH
from pyvrrp.daemon.waiting import wait_until
from pyvrrp.errors import KernelError, reason_of
from pyvrrp.kernel.child import in_child
from pyvrrp.kernel.listeners import read_listeners, read_programs
from pyvrrp.kernel.tcp_sockets import read_tcp_sockets
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.codec import from_json, parse_json, to_json_text
from pyvrrp.observe.control import BadRequestError
from pyvrrp.site.ports import read_own_addresses
from pyvrrp.site.script_texts import read_script
from pyvrrp.site.stores import MANUAL, find_signs
from pyvrrp.terminal import printable

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.observe.codec import JSON
    from pyvrrp.units import Instant

_SEARCH_SECONDS: Final = 30.0
"""Timeout for reading the sockets and the scripts."""
_ACCEPT_SECONDS: Final = 3.0
"""How long a connected director may take to accept a question. An older release never does."""
_ANSWER_SECONDS: Final = _SEARCH_SECONDS + 5.0
_PAUSE_SECONDS: Final = 0.5
"""Rate limit: the pause after each answer, so that a peer cannot keep this director busy."""
_MAX_VIPS: Final = 1000
"""In one question."""
_MAX_TOKEN_LENGTH: Final = 32
_MAX_SIGN_LENGTH: Final = 300

TEST: Final = (
    "The test moves the VIPs to the other director and back, and the database can lose the writes in between."
    " Test the pair with the switchover procedure of the database instead"
)
_TWO_WRITERS: Final = (
    "During a drain, clients write to the databases of both directors, so writes can be lost and replication can stop"
)
DRAIN: Final = f"{_TWO_WRITERS}. Run the command without --drain"
RESUME: Final = f"{_TWO_WRITERS}. Make sure that the database here has all writes, and run the command without --drain"
"""The harm of each kind of command, and the safe way."""


class Link(Protocol):
    """What the questions need of the connection between the directors."""

    @property
    def is_configured(self) -> bool: ...
    @property
    def database_questions(self) -> DatabaseQuestions: ...
    @property
    def config(self) -> Config: ...
    @property
    def directors(self) -> Sequence[str]: ...
    def expects_director(self, at: Instant) -> bool: ...
    def publish(self, texts: Mapping[str, str]) -> None: ...


async def check_this_director(config: Config, arguments: Mapping[str, JSON], harm: str) -> None:
    """Raise BadRequestError if this director has a sign of a database, unless the command allows one."""
    if arguments.get(ALLOW_DATABASE) is not True:
        name = str(arguments["name"])
        if sign := await _read_sign(config, _instances_of(config, name)):
            raise _refusal(name, f"on this director, {sign}", harm)


async def check_other_directors(link: Link | None, arguments: Mapping[str, JSON], harm: str) -> None:
    """Raise BadRequestError if a connected director has a sign of a database, unless the command allows one."""
    if link is not None and link.is_configured and arguments.get(ALLOW_DATABASE) is not True:
        name = str(arguments["name"])
        for director, sign in (await link.database_questions.ask(_instances_of(link.config, name))).items():
            raise _refusal(name, f"on {director}, {sign}", harm)


def _refusal(name: str, sign: str, harm: str) -> BadRequestError:
    return BadRequestError(
        f"{name} may be in front of a database: {sign}. Nothing was changed. {harm}: {MANUAL}."
        f" If no write can be lost, as with Galera or a cache, add --{ALLOW_DATABASE}"
    )


def _instances_of(config: Config, name: str) -> list[VrrpInstance]:
    names = members_of(config, name)
    return [instance for instance in config.vrrp_instances if instance.name in names]


async def _read_sign(config: Config, instances: Sequence[VrrpInstance]) -> str:
    """Return a sign of these instances; empty if there is none. A failed search must not count as safe."""
    try:
        return await in_child(partial(_search, config, instances), _SEARCH_SECONDS)
    except (OSError, KernelError) as error:
        return f"the ports and notify scripts cannot be read ({reason_of(error)})"


def _search(config: Config, instances: Sequence[VrrpInstance]) -> str:
    """Runs in a child process, because the disk with the scripts may hang."""
    listeners = list(read_listeners(read_programs()))
    vips = {vip.address for instance in instances for vip in instance.addresses}
    in_use = set()
    with suppress(KernelError):  # the kernel lacks tcp_diag, so there are no listeners either
        in_use = {socket.flow.vip_and_port for socket in read_tcp_sockets(vips) if socket.is_open}
    signs = find_signs(config, listeners, cache(read_script), read_own_addresses(), in_use)
    return next((signs[instance.name].text for instance in instances if instance.name in signs), "")


@dataclass(frozen=True, slots=True)
class _Question:
    token: str
    vips: tuple[str, ...]
    """The directors can have different names for an instance."""


@dataclass(frozen=True, slots=True)
class _Answer:
    token: str
    sign: str | None = None
    """Empty if there is none. None: the director has accepted the question, and is still searching."""


class DatabaseQuestions:
    """Asks the connected directors for their signs of a database, and answers their questions."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._asking = asyncio.Lock()
        """A topic holds only one question."""
        self._token = ""
        """Of this director's open question."""
        self._signs: dict[str, str | None] = {}
        """The answers to that question, by director."""
        self._changed = asyncio.Event()
        self._pending: dict[str, _Question] = {}
        """The last unanswered question of each other director."""
        self._task: asyncio.Task[None] | None = None

    def receive(self, topic: str, peer: str, text: str) -> None:
        if not 0 < len(text) <= MAX_MESSAGE_LENGTH:
            return
        with suppress(ValueError):
            if topic == DATABASE_QUESTIONS:
                self._pending[peer] = from_json(_Question, parse_json(text), lenient=True)
                self._task = self._task or asyncio.get_running_loop().create_task(self._answer_all())
            elif (answer := from_json(_Answer, parse_json(text), lenient=True)).token == self._token != "":
                self._signs[peer] = answer.sign
                self._changed.set()

    async def ask(self, instances: Sequence[VrrpInstance]) -> dict[str, str]:
        """Return the sign of each connected director that has one for the VIPs of these instances."""
        # After a handover, the directors need a moment to connect again. They get the question then.
        if not (self._link.directors or self._link.expects_director(monotonic())):
            return {}
        vips = tuple(_vips_of(instances))[:_MAX_VIPS]
        async with self._asking:
            self._token, self._signs = token_hex(8), {}
            self._link.publish({DATABASE_QUESTIONS: to_json_text(_Question(self._token, vips))})
            try:
                await wait_until(self._have_all_accepted, self._changed, _ACCEPT_SECONDS)
                await wait_until(lambda: None not in self._signs.values(), self._changed, _ANSWER_SECONDS)
            finally:
                self._token = ""
                self._link.publish({DATABASE_QUESTIONS: ""})  # a director that connects later would get it
            signs = {}
            for director, sign in self._signs.items():
                if sign is None:
                    signs[director] = "the search for a database has not ended"
                elif sign:
                    signs[director] = printable(sign[:_MAX_SIGN_LENGTH])
            return signs

    def _have_all_accepted(self) -> bool:
        return bool(self._signs) and all(director in self._signs for director in self._link.directors)

    async def _answer_all(self) -> None:
        try:
            while self._pending:
                await self._answer(self._pending.pop(next(iter(self._pending))))
                await asyncio.sleep(_PAUSE_SECONDS)
        finally:
            self._task = None

    async def _answer(self, question: _Question) -> None:
        token, config = question.token[:_MAX_TOKEN_LENGTH], self._link.config
        self._link.publish({DATABASE_ANSWERS: to_json_text(_Answer(token))})
        sign = await _read_sign(config, _moving_with(config, set(question.vips)))
        self._link.publish({DATABASE_ANSWERS: to_json_text(_Answer(token, sign[:_MAX_SIGN_LENGTH]))})


def _vips_of(instances: Sequence[VrrpInstance]) -> list[str]:
    return [str(vip.address) for instance in instances for vip in instance.addresses]


def _moving_with(config: Config, vips: Collection[str]) -> list[VrrpInstance]:
    """Return the instances that have one of these VIPs, and the other members of their sync groups."""
    names = {instance.name for instance in config.vrrp_instances if any(vip in vips for vip in _vips_of([instance]))}
    for group in config.vrrp_sync_groups:
        if not names.isdisjoint(group.members):
            names.update(group.members)
    return [instance for instance in config.vrrp_instances if instance.name in names]
