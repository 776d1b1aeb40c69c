"""Reads the lines of virtual_routes and static_routes, which have the syntax of ``ip route``."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from ipaddress import IPv4Interface, IPv6Interface
from typing import Any, Final

from pyvrrp.config.language.line_reader import LineReader, SkipLineError, Values, Words
from pyvrrp.config.language.misspellings import did_you_mean
from pyvrrp.config.routing.encap import TYPES, read_encap
from pyvrrp.config.routing.names import DSFIELDS, PROTOCOLS, REALMS, SCOPES, TABLES, c_integer
from pyvrrp.config.vrrp.addresses import parse_prefix
from pyvrrp.errors import ProblemClass, Severity
from pyvrrp.model.routing import Metrics, Nexthop, Route
from pyvrrp.net import Address, Interface

RTT_MIN_MS: Final = 200
"""Minimum of a time, in milliseconds (TCP_RTO_MIN in the kernel)."""
RTT_MAX_MS: Final = 120_000
"""Maximum of a time, in milliseconds."""
TIME: Final = r"(?i)[ \t]*([0-9]*)(?:\.([0-9]*))?(m?)(s|secs?)?"
STATES: Final = frozenset({"linkdown", "dead", "offload", "offload_failed", "rt_offload", "rt_trap", "trap"})
"""States that ``ip route show`` appends to routes."""
LOCKABLE: Final = frozenset(
    {"mtu", "advmss", "rtt", "rttvar", "reordering", "cwnd", "ssthresh", "rto_min", "congctl"},
)
NUMBERS: Final[Mapping[str, int]] = {
    **dict.fromkeys(("mtu", "advmss", "reordering", "window", "cwnd", "ssthresh", "initcwnd", "initrwnd"), 2**32 - 1),
    "hoplimit": 255,
    "quickack": 1,
    "fastopen_no_cookie": 1,
}
"""Metrics with a number, and its maximum."""
TIMES: Final[Mapping[str, int]] = {"rtt": 8, "rttvar": 4, "rto_min": 1}
"""Metrics with a time, and the number of their units in a millisecond."""
PREFERENCES: Final[Mapping[str, int]] = {"low": 3, "medium": 0, "high": 1}
"""RFC 4191 §2.1."""


def read_route(words: Words, groups: frozenset[str] | None) -> Route | None:
    """Read a route. Returns None, with a problem, if it is not valid.

    `groups` has the track_groups before a static route; None for the routes of an instance.
    """
    try:
        return _Reader(words, groups).read()
    except SkipLineError:
        return None


def read_realms(words: Words) -> int:
    """Read ``[FROM/]TO`` as one number."""
    text = words.argument()
    numbers = [words.names.number(REALMS, part) for part in text.split("/", 1)]
    if None in numbers:
        words.leave_out(f"`{text}` is not a realm (see /etc/iproute2/rt_realms)")
    first, *rest = (number for number in numbers if number is not None)
    return first << 16 | rest[0] if rest else first


def read_tos(words: Words) -> int:
    return words.name(DSFIELDS, "type of service")


def _ttl_propagate(words: Words) -> bool:
    word = words.argument()
    if word not in ("enabled", "disabled"):
        words.complain(f"`{word}` is neither enabled nor disabled", "disabled is used")
    return word == "enabled"


class _Reader(LineReader):
    def __init__(self, words: Words, groups: frozenset[str] | None) -> None:
        super().__init__(words, groups)
        self.metrics: dict[str, Any] = {}
        self.locked: list[str] = []
        self.destination: Interface | str | None = None
        self.nexthops: list[Nexthop] = []

    def read(self) -> Route:
        words = self.words
        while words.more:
            keyword = words.word()
            if keyword == "nexthop":
                if self.nexthops:
                    words.leave_out("nexthop and `or` cannot be used together")
                self._nexthops()
                break
            if self.value(keyword, VALUES) or self.track_group(keyword):
                continue
            if keyword in NUMBERS or keyword in TIMES:
                self._metric(keyword)
            elif keyword in FLAGS:
                self.fields |= FLAGS[keyword]
            elif keyword in KEYWORDS:
                KEYWORDS[keyword](self)
            else:
                self._destination(keyword)
        return self._finish()

    # ---- keywords

    def src(self) -> None:
        address = self.words.address()
        self.family(address.version)
        self.fields["src"] = address

    def via(self) -> None:
        self.fields["via"] = self._gateway()

    def gw(self) -> None:
        self._report_old_keyword("gw", "via")
        self.via()

    def _gateway(self) -> Address:
        if self.words.skip("inet6") and self.version == 4:
            # An IPv6 gateway for IPv4 (RFC 5549), which the kernel supports, but keepalived refuses.
            address = self.words.address()
            if address.version != 6:
                self.words.leave_out(f"{address} is not an IPv6 address")
            return address
        self.words.skip("inet")
        address = self.words.address()
        self.family(address.version)
        return address

    def source(self) -> None:
        prefix = self._prefix(self.words.argument())
        if prefix == 6:
            prefix = IPv6Interface("::/0")
        if not isinstance(prefix, IPv6Interface):
            self.words.leave_out("a source prefix is for IPv6 only")
        self.family(6)
        self.fields["source"] = prefix

    def expires(self) -> None:
        self._only_ipv6("expires")
        self.fields["expires"] = self.words.number()

    def pref(self) -> None:
        self._only_ipv6("pref")
        word = self.words.peek()
        if word in PREFERENCES:
            self.fields["pref"] = PREFERENCES[self.words.word()]
        else:
            self.fields["pref"] = self.words.number(255)

    def _only_ipv6(self, keyword: str) -> None:
        if self.version == 4:
            self.words.leave_out(f"{keyword} is for IPv6 only")
        self.version = 6

    def realms(self) -> None:
        self.fields["realms"] = read_realms(self.words)
        if self.version == 6:
            self.words.leave_out("realms are for IPv4 only")
        self.version = 4

    def features(self) -> None:
        word = self.words.argument()
        if word == "ecn":
            self.metrics["features"] = 1
        else:
            self.words.complain(f"`{word}` is not a feature", "it is ignored; the only feature is `ecn`")

    def congctl(self) -> None:
        self._lock("congctl")
        self.metrics["congctl"] = self.words.argument()

    def as_to(self) -> None:
        self.words.skip("to")
        self.words.argument()
        self.words.complain("`as` is only for MPLS routes", "ignored")

    def or_(self) -> None:
        self._report_old_keyword("or", "nexthop")
        if self.nexthops:
            self.words.argument()
            self.words.complain("`or` is repeated", "the first one is used")
            return
        address = self.words.address()
        self.nexthops = [Nexthop(via=self.fields.pop("via", None)), Nexthop(via=address)]

    def _report_old_keyword(self, word: str, instead: str) -> None:
        line, at, kind = self.words.statement.line, self.words.at - 1, ProblemClass.GENERAL
        message, effect, suggestion = f"`{word}` is an old keyword", f"read as `{instead}`", f"write `{instead}`"
        problems = self.words.problems
        problems.add(line, Severity.DEPRECATED, message, effect, word=at, kind=kind, suggestion=suggestion)

    def _lock(self, metric: str) -> None:
        if metric in LOCKABLE and self.words.skip("lock"):
            self.locked.append(metric)

    def _metric(self, name: str) -> None:
        self._lock(name)
        self.metrics[name] = self._time(TIMES[name]) if name in TIMES else self.words.number(NUMBERS[name])

    def _time(self, units: int) -> int:
        """Read a time with a unit (``200ms``, ``1.5s``), or a number in units of the metric."""
        text = self.words.argument()
        match = re.fullmatch(TIME, text)
        if match is None or not (match[1] or match[2]) or (match[3] and not match[4]) or len(match[1]) > 20:
            self.words.leave_out(f"`{text}` is not a time")
        places = 0 if not match[4] or match[3] else 3
        fraction = match[2] or ""
        if len(fraction) > places:
            self.words.complain(f"{text} has too many decimal places", "it is rounded")
        digits = (match[1] or "0") + fraction.ljust(places + 1, "0")[: places + 1]
        number = (int(digits) + 5) // 10
        value = number * (units if match[4] else 1)
        if number > RTT_MAX_MS * units:
            self.words.leave_out(f"{text} is out of range", kind=ProblemClass.INVALID_NUMBER)
        used = min(max(value, RTT_MIN_MS * units), RTT_MAX_MS * units)
        if value != used:
            message = f"{text} is not between {RTT_MIN_MS} ms and {RTT_MAX_MS // 1000} s"
            line, effect = self.words.statement.line, f"{used // units} ms are used"
            self.words.problems.notice(line, message, effect, word=self.words.at - 1)
        return used

    # ---- the destination

    def _destination(self, word: str) -> None:
        if word == "to":
            word = self.words.argument()
        elif (type_ := self._type(word)) is not None:
            self.fields["type"] = type_
            word = self.words.argument()
        prefix = self._prefix(word)
        if prefix is None:
            message = f"`{word}` is neither an option nor the destination of a route"
            self.words.leave_out(message, suggestion=self._suggest(word))
        if isinstance(prefix, int):
            if prefix:
                self.family(prefix)
            self.destination = "default"
        else:
            self.family(prefix.version)
            self.destination = prefix

    def _suggest(self, word: str) -> str | None:
        """The suggestion for words from the output of `ip route show` that keepalived does not support."""
        if word == "proto":
            text = " ".join(["proto", *self.words.statement.words[self.words.at :][:1]])
            return f"delete `{text}`: the daemon sets the protocol of its routes"
        if word in STATES:
            return f"delete `{word}`: it is a state that `ip route` shows, and not a part of the route"
        return did_you_mean(word, [*VALUES, *KEYWORDS, *FLAGS, *NUMBERS, *TIMES])

    def _type(self, word: str) -> int | None:
        number = TYPES.get(word)
        if number is None and not word.startswith("-"):
            number = c_integer(word)
        return number if number is not None and number <= 255 else None

    def _prefix(self, word: str) -> Interface | int | None:
        """Parse a prefix. Returns None if it is not one, and 0, 4 or 6 for a default route (0: any IP version)."""
        if word in ("default", "any", "all"):
            return 0
        if word == "default6":
            line, message = self.words.statement.line, "`default6` is an old keyword"
            suggestion = "write `default inet6`"
            self.words.problems.add(
                line, Severity.DEPRECATED, message, "read as `default inet6`", suggestion=suggestion
            )
            return 6
        return parse_prefix(word, self.words.statement, self.words.at - 1, self.words.problems)

    # ---- several next hops

    def _nexthops(self) -> None:
        words = self.words
        while True:
            self.nexthops.append(self._nexthop())
            if words.peek() != "nexthop":
                break
            words.word()
        if words.more:
            words.leave_out(f"`{words.word()}` is not an option of a nexthop")

    def _nexthop(self) -> Nexthop:
        words = self.words
        found: dict[str, Any] = {}
        while (word := words.skip("via", "dev", "weight", "onlink", "encap", "realms", "as")) is not None:
            if word == "via":
                found["via"] = self._gateway()
            elif word == "dev":
                found["dev"] = words.device()
            elif word == "weight":
                found["weight"] = words.number(256)
                if not found["weight"]:
                    words.leave_out("the weight of a nexthop is 1 to 256")
            elif word == "onlink":
                found["onlink"] = True
            elif word == "encap":
                found["encap"] = read_encap(words)
            elif word == "realms":
                found["realms"] = read_realms(words)
                self.family(4)
            else:
                words.leave_out("`as` is not supported")
        return Nexthop(**found)

    # ---- at the end of the line

    def _finish(self) -> Route:
        words, fields = self.words, self.fields
        if self.destination is None:
            words.leave_out("the route has no destination", word=0)
        destination = self.destination
        if isinstance(destination, str):
            destination = IPv6Interface("::/0") if self.version == 6 else IPv4Interface("0.0.0.0/0")
        self.check_protocol()
        if fields.get("track", True) and "dev" not in fields:
            line, message = words.statement.line, "the route has no device"
            effect = "the route is tracked; keepalived 2.2.7 does not track it"
            words.problems.add(line, Severity.NOTICE, message, effect, kind=ProblemClass.GENERAL)
        self.check_track_group("dev", "a device")
        metrics = Metrics(**self.metrics, lock=tuple(self.locked)) if self.metrics else None
        return Route(destination=destination, metrics=metrics, nexthops=tuple(self.nexthops), **fields)


FLAGS: Final[Mapping[str, Mapping[str, object]]] = {
    "onlink": {"onlink": True},
    "add": {"add": True, "append": False},
    "prepend": {"add": False, "append": False},
    "append": {"add": False, "append": True},
    "no_track": {"track": False},
}
VALUES: Final[Values] = {
    **dict.fromkeys(("tos", "dsfield"), ("tos", read_tos)),
    "table": ("table", lambda words: words.name(TABLES, "routing table")),
    "protocol": ("protocol", lambda words: words.name(PROTOCOLS, "routing protocol")),
    "scope": ("scope", lambda words: words.name(SCOPES, "scope")),
    **dict.fromkeys(("metric", "priority", "preference"), ("metric", Words.number)),
    **dict.fromkeys(("dev", "oif"), ("dev", Words.device)),
    "vrf": ("vrf", lambda words: words.device(needed=False)),
    "encap": ("encap", read_encap),
    "ttl-propagate": ("ttl_propagate", _ttl_propagate),
}
KEYWORDS: Final[Mapping[str, Callable[[_Reader], None]]] = {
    "inet": lambda route: route.family(4),
    "inet6": lambda route: route.family(6),
    "src": _Reader.src,
    "via": _Reader.via,
    "gw": _Reader.gw,
    "from": _Reader.source,
    "expires": _Reader.expires,
    "pref": _Reader.pref,
    "realms": _Reader.realms,
    "features": _Reader.features,
    "congctl": _Reader.congctl,
    "as": _Reader.as_to,
    "or": _Reader.or_,
}
