"""Lets a backup ask the masters about a real server, because only they have its clients.

A topic keeps only its last message. So each message has all open queries of its sender, or the
replies to all open queries of the others. A random token ties a reply to its query.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from secrets import token_hex
from typing import TYPE_CHECKING, Final

from pyvrrp.core.lvs.drain_orders import Protection
from pyvrrp.data_classes import frozen
from pyvrrp.extensions.link.messages import MAX_DIRECTORS, MAX_MESSAGE_LENGTH, SERVER_QUERIES, SERVER_REPLIES
from pyvrrp.extensions.peers.this_director import pack, unpack
from pyvrrp.extensions.real_servers.drains import SilentMasterError
from pyvrrp.extensions.real_servers.pools import read_health, why_last
from pyvrrp.extensions.real_servers.report import SILENT_WORKER, LocalServer
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.observe.codec import from_json, parse_json, to_json_text
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.server_report import Reading, ServerReport
from pyvrrp.runtime.waiting import wait_until
from pyvrrp.sentences import listing

if TYPE_CHECKING:
    from pyvrrp.extensions.keep_connections.follower import ConnectionsProcess
    from pyvrrp.supervision.reload.running_config import RunningConfig

REPLY_SECONDS: Final = 5.0
_MAX_QUERIES: Final = 50
"""Of one director. Its control socket admits no more clients."""
_TOKEN_BYTES: Final = 8
_THROTTLE: Final = Throttle(factor=1, minimum=0.02, maximum=1.0)
"""The pause after each reply, so that a peer cannot keep this director busy."""


@frozen
class _Query:
    token: str
    server: str
    virtual_server: str | None
    unless_last: bool = False
    """Whether it asks for `_Reply.why_last`."""
    is_plain: bool = False
    """Whether that is for a plain `drain`."""


@frozen
class _QueryList:
    queries: tuple[_Query, ...]


@frozen
class _Reply:
    mastered: tuple[str, ...]
    """See `LocalServer.mastered`."""
    report: ServerReport
    why_last: str | None = None
    """Why a pool of this master needs the server; empty if none does. None if the query does not ask."""


class Queries:
    def __init__(self, running: RunningConfig, link: ConnectionsProcess) -> None:
        self._running = running
        self._link = link
        self._own: dict[_Query, dict[str, _Reply]] = {}
        """The open queries of this director, each with the replies by director."""
        self._replied = asyncio.Event()
        self._theirs: dict[str, list[_Query]] = {}
        """The open queries of each other director."""
        self._replies: dict[str, str] = {}
        """The replies to those, by token. An empty one is not sent."""
        self._task: asyncio.Task[None] | None = None
        link.listeners[SERVER_QUERIES] = self._receive_queries
        link.listeners[SERVER_REPLIES] = self._receive_replies

    # The director on which the command runs

    async def read(self, server: LocalServer) -> Reading:
        """Report on each pool of the server as its master sees it."""
        if not self._can_ask_masters(server):
            return await server.read(self._link.uncounted_servers)
        replies = await self._ask(server, None)
        if problem := _silent_masters(server, replies):
            return Reading(problem=problem)
        own = await server.report_as_master(self._link.uncounted_servers)
        if own is None:
            return SILENT_WORKER
        theirs = [replace(reply.report, director=director) for director, reply in replies.items()]
        return Reading(reports=(own, *theirs), is_shared=True)

    async def ask_before_drain(
        self, server: LocalServer, protection: Protection, others: Collection[str] = ()
    ) -> dict[str, str] | None:
        """Return `_Reply.why_last` of each other master of the server's pools. None: they share no drains.

        Raises SilentMasterError if a master does not answer. It also waits for the `others`, which have clients without
        being masters.
        """
        if not self._can_ask_masters(server):
            return None
        replies = await self._ask(server, protection, others)
        if problem := _silent_masters(server, replies):
            raise SilentMasterError(problem)
        return {director: reply.why_last or "" for director, reply in replies.items() if reply.report.pools}

    def _can_ask_masters(self, server: LocalServer) -> bool:
        if server.is_loopback:
            return False
        return not (server.unknown_masters(()) and self._has_master_without_sharing())

    def _has_master_without_sharing(self) -> bool:
        ignoring = {address for address, peer in self._link.peers.items() if peer.ignores_orders}
        for other in self._link.other_directors:
            is_master = any(instance.state == "MASTER" for instance in other.instances)
            if is_master and other.address in ignoring:
                return True
        return False

    async def _ask(
        self, server: LocalServer, protection: Protection | None, others: Collection[str] = ()
    ) -> dict[str, _Reply]:
        def have_all_answered() -> bool:
            return not server.unknown_masters(_mastered(replies)) and all(other in replies for other in others)

        replies: dict[str, _Reply] = {}
        if have_all_answered():
            return replies
        is_plain = protection is Protection.KNOWN_LAST
        query = _Query(token_hex(_TOKEN_BYTES), server.name, server.virtual_server, protection is not None, is_plain)
        self._own[query] = replies
        try:
            self._publish_queries()
            await wait_until(have_all_answered, self._replied, REPLY_SECONDS)
        finally:
            del self._own[query]
            self._publish_queries()
        return replies

    def _publish_queries(self) -> None:
        self._link.publish({SERVER_QUERIES: to_json_text(_QueryList(tuple(self._own)))})

    def _receive_replies(self, peer: str, text: str) -> None:
        if not self._own or len(text) > MAX_MESSAGE_LENGTH:
            return
        waiting = {query.token: replies for query, replies in self._own.items() if peer not in replies}
        for line in text.splitlines():
            token, _, content = line.partition(" ")
            replies = waiting.pop(token, None)
            if replies is not None and len(replies) < MAX_DIRECTORS:
                with suppress(ValueError):  # the command reports that the master does not answer
                    replies[peer] = from_json(_Reply, parse_json(unpack(content)), lenient=True)
                    self._replied.set()

    # The master

    def _receive_queries(self, peer: str, text: str) -> None:
        if not self._link.shares_drains or len(text) > MAX_MESSAGE_LENGTH:
            return
        try:
            queries = from_json(_QueryList, parse_json(text), lenient=True).queries[:_MAX_QUERIES]
        except ValueError:
            return
        self._theirs.pop(peer, None)
        self._theirs[peer] = [query for query in queries if _is_token(query.token)]
        if len(self._theirs) > MAX_DIRECTORS:
            del self._theirs[next(iter(self._theirs))]
        self._publish_replies()
        if self._task is None:
            self._task = asyncio.get_running_loop().create_task(self._answer_all())

    def _open_queries(self) -> list[_Query]:
        return [query for queries in self._theirs.values() for query in queries]

    async def _answer_all(self) -> None:
        try:
            while unanswered := [query for query in self._open_queries() if query.token not in self._replies]:
                timer = CpuTimer()
                reply = await self._answer(unanswered[0])
                self._replies[unanswered[0].token] = reply
                self._publish_replies()
                await asyncio.sleep(_THROTTLE.pause(timer.seconds()))
        finally:
            self._task = None

    async def _answer(self, query: _Query) -> str:
        try:
            server = await LocalServer.find(self._running, query.server, query.virtual_server)
        except BadRequestError:
            return ""
        is_asked = server.mastered or (query.unless_last and server.served_keys)
        report = await server.report_as_master(self._link.uncounted_servers) if is_asked else None
        if report is None:
            return ""
        reason = None
        if query.unless_last:
            health = await read_health(self._running)
            protection = Protection.KNOWN_LAST if query.is_plain else Protection.LAST_SERVING
            pools = server.served_keys
            reason = why_last(self._running, health, server.name, server.virtual_server, pools, protection) or ""
        return pack(to_json_text(_Reply(server.mastered, report, reason)))

    def _publish_replies(self) -> None:
        """A reply that does not fit is sent when the queries before it have ended."""
        tokens = {query.token for query in self._open_queries()}
        self._replies = {token: reply for token, reply in self._replies.items() if token in tokens}
        text = ""
        for token, reply in self._replies.items():
            line = f"{token} {reply}\n"
            if reply and len(text) + len(line) <= MAX_MESSAGE_LENGTH:
                text += line
        self._link.publish({SERVER_REPLIES: text})


def _is_token(text: str) -> bool:
    return len(text) == 2 * _TOKEN_BYTES and text.isalnum()


def _silent_masters(server: LocalServer, replies: dict[str, _Reply]) -> str | None:
    missing = server.unknown_masters(_mastered(replies))
    return f"the master of {listing(missing, short=True)} does not answer this director" if missing else None


def _mastered(replies: dict[str, _Reply]) -> set[str]:
    return {key for reply in replies.values() for key in reply.mastered}
