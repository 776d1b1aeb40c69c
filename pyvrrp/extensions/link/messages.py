"""The messages that directors with `keep_connections` exchange besides the connections.

A message has a topic (one word) and a text. The last text of each topic is sent to all directors that are connected,
and to each that connects later. The master is connected to all others, and they are connected only to the master. So
the master relays the status messages of the others.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, Protocol

from pyvrrp.net import is_address

_PARTS: Final = 16
DIRECTOR: Final = "director"
INSTANCES: Final = tuple(f"instances{part}" for part in range(_PARTS))
SERVERS: Final = tuple(f"servers{part}" for part in range(_PARTS))
SETTINGS: Final = tuple(f"settings{part}" for part in range(_PARTS))
EVENTS: Final = tuple(f"events{part}" for part in range(_PARTS))
PORTS: Final = tuple(f"ports{part}" for part in range(_PARTS))
"""Topics for the ports on which a director serves each VIP."""
POOLS: Final = tuple(f"pools{part}" for part in range(_PARTS))
"""Topics for whether a director can serve each virtual server."""
UNITS: Final = "units"
"""Topic for the states of the units of `run_unit`."""
CLOCK: Final = "clock"
"""Topic for comparing clocks: the time, and in an answer the time that came from another director, and when it came. In
a question, they are 0."""
OTHERS: Final = "others"
"""Topic of the master for the addresses of the other directors that are connected to it."""
QUESTIONS: Final = "questions"
ANSWERS: Final = "answers"
"""Topics of a failover test (`questions`)."""
STORED_DATA_QUESTIONS: Final = "database_questions"
STORED_DATA_ANSWERS: Final = "database_answers"
"""Topics of `extensions.local_services.stored_data`."""
DRAINS: Final = "drains"
"""Topic of `pyvrrp failover --drain` (`core.drain.messages`)."""
DRAIN_ORDERS: Final = tuple(f"drain_orders{part}" for part in range(_PARTS))
SERVER_QUERIES: Final = "server_queries"
SERVER_REPLIES: Final = "server_replies"
"""Topics of `share_drains` (`extensions.real_servers.shared_drains`)."""
RESET_LISTS: Final = tuple(f"reset_list{part}" for part in range(32))
RESET_REPORT: Final = "reset_report"
RESETS: Final = frozenset((*RESET_LISTS, RESET_REPORT))
"""Topics of `reset_broken_connections` (`extensions.resets.core.messages`)."""
_REFUSES_COPIES: Final = "refuses_copies"
"""Topic of a backup: `yes` while its kernel refuses copies, and `no` after that."""
MAX_DIRECTORS: Final = 16
"""Maximum number of other directors."""
MAX_MESSAGE_LENGTH: Final = 100_000
"""Maximum length of a message about a director, in characters."""
_SIGNED: Final = frozenset((*DRAIN_ORDERS, SERVER_QUERIES, SERVER_REPLIES, *RESETS))
"""Topics that count only if their sender has the key of `auth_hmac`."""
_PASSED_ON: Final = _SIGNED.union((DIRECTOR, *INSTANCES, *SERVERS, *SETTINGS, *EVENTS, *PORTS, *POOLS, UNITS, CLOCK))
_FROM: Final = "@"
"""Between the topic of a message that the master passes on and the address of its sender."""


class Link(Protocol):
    """A connection to another director."""

    peer: str
    """Its address."""
    is_master: bool
    """Whether this side is the master."""
    is_known: bool
    """Whether the other director proves that it has a key."""

    def publish(self, texts: dict[str, str]) -> None:
        """Send messages, by their topics."""


def updated(before: Mapping[str, str], texts: Mapping[str, str]) -> dict[str, str]:
    """The messages with new ones at the end, because a director that connects later gets them in this order."""
    return {topic: text for topic, text in before.items() if topic not in texts} | dict(texts)


class Messages:
    """The messages of this director, and the links to others that read them."""

    def __init__(self, heard: Callable[[str, str, str], None] = lambda peer, topic, text: None) -> None:
        """`heard` is called with the address of another director, a topic and a text."""
        self.heard = heard
        self._texts: dict[str, str] = {}
        self._links: set[Link] = set()
        self._newest: dict[str, Link] = {}
        """The last connection of each director. After a failure of the network, the one before can still bring old
        messages."""
        self._passed: dict[str, dict[str, str]] = {}
        """As master, the status messages of each other director."""
        self.refusing: set[Link] = set()
        """As master, the links to the directors whose kernel refuses copies."""

    def report_refusals(self, *, refuses_copies: bool) -> None:
        """As backup, tell the master whether this kernel refuses copies."""
        text = "yes" if refuses_copies else "no"
        if text != self._texts.get(_REFUSES_COPIES, "no"):
            self.publish({_REFUSES_COPIES: text})

    def publish(self, texts: dict[str, str]) -> None:
        new = {topic: text for topic, text in texts.items() if self._texts.get(topic) != text}
        self._texts = updated(self._texts, texts)
        for link in self._links:
            link.publish(new)

    def join(self, link: Link) -> None:
        """The director at the other end reads messages."""
        if link not in self._links:
            self._links.add(link)
            self._newest[link.peer] = link
            link.publish(self._texts)
            for peer, texts in self._passed.items():
                if peer != link.peer:
                    link.publish(_from(peer, texts))
            self._name_others()

    def leave(self, link: Link) -> None:
        self._links.discard(link)
        self.refusing.discard(link)
        if self._newest.get(link.peer) is link:
            del self._newest[link.peer]
            if (
                other := next((candidate for candidate in self._links if candidate.peer == link.peer), None)
            ) is not None:
                self._newest[link.peer] = other
                return
            self._passed.pop(link.peer, None)
            self._name_others()

    def receive(self, link: Link, topic: str, text: str) -> None:
        """The director at the other end has sent a message."""
        if self._newest.get(link.peer) is not link:
            return
        topic, _, sender = topic.partition(_FROM)
        if topic in _SIGNED and not link.is_known:
            return
        if topic == _REFUSES_COPIES:
            if text == "yes":
                self.refusing.add(link)
            else:
                self.refusing.discard(link)
        elif not link.is_master:
            if not sender or is_address(sender):
                self.heard(sender or link.peer, topic, text)
        elif not sender:
            self.heard(link.peer, topic, text)
            if topic in _PASSED_ON and len(text) <= MAX_MESSAGE_LENGTH:
                self._pass_on(link.peer, {topic: text})

    def _pass_on(self, peer: str, texts: dict[str, str]) -> None:
        """Relay the messages of this peer to the other directors."""
        self._passed[peer] = updated(self._passed.get(peer, {}), texts)
        for link in self._links:
            if link.peer != peer:
                link.publish(_from(peer, texts))

    def _name_others(self) -> None:
        """As master, send each director the list of connected directors."""
        for link in self._links:
            if link.is_master:
                link.publish({OTHERS: " ".join(peer for peer in self._newest if peer != link.peer)})


def _from(peer: str, texts: Mapping[str, str]) -> dict[str, str]:
    return {f"{topic}{_FROM}{peer}": text for topic, text in texts.items()}
