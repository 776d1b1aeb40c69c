"""Refuses `failover --test`, `failover --drain` and `resume --drain` if the VIPs are in front of stored data.

`site.stores` knows the signs. Often only one director has a sign, such as the script that promotes a standby. So
a command looks at this director first, and then asks the connected ones.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from secrets import token_hex
from typing import TYPE_CHECKING, Final, Protocol

from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError, reason_of
from pyvrrp.extensions.link.messages import MAX_MESSAGE_LENGTH, STORED_DATA_ANSWERS, STORED_DATA_QUESTIONS
from pyvrrp.kernel.process.child import in_child
from pyvrrp.kernel.sockets.listeners import read_listeners, read_programs
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.codec import from_json, parse_json, to_json_text
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.failover_report import parse_named
from pyvrrp.runtime.waiting import wait_until
from pyvrrp.site.ports import read_own_addresses
from pyvrrp.site.programs import Kind
from pyvrrp.site.script_texts import read_script
from pyvrrp.site.stores import MANUAL, find_signs, read_ports_in_use
from pyvrrp.supervision.command_names import ALLOW_STORED_DATA, members_of
from pyvrrp.terminal import printable

if TYPE_CHECKING:
    from pyvrrp.extensions.peers.other_directors import Peer
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.observe.codec import JSON
    from pyvrrp.time_units import Instant

_SEARCH_SECONDS: Final = 30.0
"""Timeout for reading the sockets and the scripts."""
_ACCEPT_SECONDS: Final = 3.0
"""How long a question waits for a director that connects again, or whose release is not known to answer."""
_ANSWER_SECONDS: Final = _SEARCH_SECONDS + 5.0
_PAUSE_SECONDS: Final = 0.5
"""Rate limit: the pause after each answer, so that a peer cannot keep this director busy."""
_MAX_VIPS: Final = 1000
"""In one question."""
_MAX_TOKEN_LENGTH: Final = 32
_MAX_SIGN_LENGTH: Final = 300

TEST: Final = (
    "The test moves the VIPs to the other director and back, and the {kind} can lose the writes in between."
    " Test the pair with the switchover procedure of the {kind} instead"
)
_TWO_WRITERS: Final = "During a drain, clients write on both directors, so writes can be lost and replication can stop"
DRAIN: Final = f"{_TWO_WRITERS}. Run the command without --drain"
RESUME: Final = f"{_TWO_WRITERS}. Make sure that the {{kind}} here has all writes, and run the command without --drain"
"""The harm of each kind of command, and the safe way."""


class Link(Protocol):
    """What the questions need of the connection between the directors."""

    @property
    def is_configured(self) -> bool: ...
    @property
    def stored_data_questions(self) -> StoredDataQuestions: ...
    @property
    def config(self) -> Config: ...
    @property
    def directors(self) -> Sequence[str]: ...
    @property
    def peers(self) -> Mapping[str, Peer]: ...
    def expects_director(self, at: Instant) -> bool: ...
    def publish(self, texts: Mapping[str, str]) -> None: ...


@frozen
class _Question:
    token: str
    vips: tuple[str, ...]
    """The directors can have different names for an instance."""


@frozen
class _Answer:
    """The result of the search on one director."""

    token: str = ""
    sign: str | None = None
    """Empty if there is none. None: the search has not ended."""
    kind: str = Kind.DATABASE.value
    """Empty if the search has failed, and `sign` says why."""


async def check_this_director(config: Config, arguments: Mapping[str, JSON], harm: str) -> None:
    """Raise BadRequestError if this director has a sign of stored data, unless the command allows that."""
    if arguments.get(ALLOW_STORED_DATA) is not True:
        name = str(arguments["name"])
        answer = await _search(config, _instances_of(config, name), _named_ports(arguments))
        _refuse_sign(name, "this director", answer, harm)


def _named_ports(arguments: Mapping[str, JSON]) -> set[int]:
    """Return the numbers of --port."""
    texts = arguments.get("ports")
    try:
        return {parse_named(str(text))[1].number for text in texts} if isinstance(texts, list) else set()
    except ValueError as error:
        raise BadRequestError(str(error)) from error


async def check_other_directors(link: Link | None, arguments: Mapping[str, JSON], harm: str) -> None:
    """Raise BadRequestError if a connected director has a sign or does not answer, unless the command allows that."""
    if link is not None and link.is_configured and arguments.get(ALLOW_STORED_DATA) is not True:
        name = str(arguments["name"])
        for director, answer in (await link.stored_data_questions.ask(_instances_of(link.config, name))).items():
            _refuse_sign(name, director, answer, harm)


def _refuse_sign(name: str, director: str, answer: _Answer, harm: str) -> None:
    """Raise BadRequestError unless the search has ended without a sign. A failed search must not count as safe."""
    if answer.sign == "":
        return
    sign = "the daemon does not answer" if answer.sign is None else printable(answer.sign[:_MAX_SIGN_LENGTH])
    if answer.sign is not None and answer.kind in tuple(Kind):
        verdict, advice = f"{name} may be in front of a {answer.kind}", f"{harm.format(kind=answer.kind)}: {MANUAL}"
    else:
        verdict, advice = f"it is not known whether {name} is in front of stored data", "Correct that, and try again"
    raise BadRequestError(
        f"{verdict}: on {director}, {sign}. Nothing was changed. {advice}."
        " If no write can be lost, as with Galera, CephFS or a cache, add --allow-stored-data"
    )


def _instances_of(config: Config, name: str) -> list[VrrpInstance]:
    names = members_of(config, name)
    return [instance for instance in config.vrrp_instances if instance.name in names]


async def _search(config: Config, instances: Sequence[VrrpInstance], named: Collection[int] = ()) -> _Answer:
    try:
        sign, kind = await in_child(partial(_read_sign, config, instances, named), _SEARCH_SECONDS)
    except (OSError, KernelError) as error:
        sign, kind = f"the ports and notify scripts cannot be read ({reason_of(error)})", ""
    return _Answer(sign=sign[:_MAX_SIGN_LENGTH], kind=kind)


def _read_sign(config: Config, instances: Sequence[VrrpInstance], named: Collection[int]) -> tuple[str, str]:
    """Return the text and the kind of a sign. This runs in a child process, because the disk may hang."""
    listeners = list(read_listeners(read_programs()))
    in_use = read_ports_in_use({vip.address for instance in instances for vip in instance.addresses})
    signs = find_signs(config, listeners, cache(read_script), read_own_addresses(), in_use, named)
    found = (signs[instance.name] for instance in instances if instance.name in signs)
    return next(((sign.text, sign.kind.value) for sign in found), ("", ""))


class StoredDataQuestions:
    """Asks the connected directors for their signs of stored data, and answers their questions."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._asking = asyncio.Lock()
        """A topic holds only one question."""
        self._token = ""
        """Of this director's open question."""
        self._answers: dict[str, _Answer] = {}
        """The answers to that question, by director."""
        self._changed = asyncio.Event()
        self._pending: dict[str, _Question] = {}
        """The last unanswered question of each other director."""
        self._task: asyncio.Task[None] | None = None

    def receive(self, topic: str, peer: str, text: str) -> None:
        if not 0 < len(text) <= MAX_MESSAGE_LENGTH:
            return
        with suppress(ValueError):
            if topic == STORED_DATA_QUESTIONS:
                self._pending[peer] = from_json(_Question, parse_json(text), lenient=True)
                self._task = self._task or asyncio.get_running_loop().create_task(self._answer_all())
            elif (answer := from_json(_Answer, parse_json(text), lenient=True)).token == self._token != "":
                self._answers[peer] = answer
                self._changed.set()

    async def ask(self, instances: Sequence[VrrpInstance]) -> dict[str, _Answer]:
        """Return what the connected directors say about the VIPs of these instances."""
        # After a handover, the directors need a moment to connect again. They get the question then.
        if not (self._link.directors or self._link.expects_director(monotonic())):
            return {}
        vips = tuple(_vips_of(instances))[:_MAX_VIPS]
        async with self._asking:
            self._token, self._answers = token_hex(8), {}
            self._link.publish({STORED_DATA_QUESTIONS: to_json_text(_Question(self._token, vips))})
            try:
                await wait_until(self._have_all_accepted, self._changed, _ACCEPT_SECONDS)
                self._expect_busy_directors()
                await wait_until(self._have_all_answered, self._changed, _ANSWER_SECONDS)
            finally:
                self._token = ""
                self._link.publish({STORED_DATA_QUESTIONS: ""})  # a director that connects later would get it
            return self._answers

    def _have_all_accepted(self) -> bool:
        return bool(self._answers) and all(director in self._answers for director in self._link.directors)

    def _expect_busy_directors(self) -> None:
        """Demand an answer from each connected director."""
        for director in self._link.directors:
            self._answers.setdefault(director, _Answer())

    def _have_all_answered(self) -> bool:
        return all(answer.sign is not None for answer in self._answers.values())

    async def _answer_all(self) -> None:
        try:
            while self._pending:
                await self._answer(self._pending.pop(next(iter(self._pending))))
                await asyncio.sleep(_PAUSE_SECONDS)
        finally:
            self._task = None

    async def _answer(self, question: _Question) -> None:
        token, config = question.token[:_MAX_TOKEN_LENGTH], self._link.config
        self._link.publish({STORED_DATA_ANSWERS: to_json_text(_Answer(token))})
        answer = await _search(config, _moving_with(config, set(question.vips)))
        self._link.publish({STORED_DATA_ANSWERS: to_json_text(replace(answer, token=token))})


def _vips_of(instances: Sequence[VrrpInstance]) -> list[str]:
    return [str(vip.address) for instance in instances for vip in instance.addresses]


def _moving_with(config: Config, vips: Collection[str]) -> list[VrrpInstance]:
    """Return the instances that have one of these VIPs, and the other members of their sync groups."""
    groups = (group for group in config.failover_groups if any(vip in vips for vip in _vips_of(group.members)))
    return [instance for group in groups for instance in group.members]
