"""Reads the urls of HTTP_GET and SSL_GET with their requirements for a page, and the SSL block."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import Final

from pyvrrp.config.language.arguments import UINT_MAX, parse_integer
from pyvrrp.config.language.commands import ESCAPE, decode, split_command
from pyvrrp.config.language.misspellings import did_you_mean
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.values import Values, flag, integer, scalars, text
from pyvrrp.errors import Severity
from pyvrrp.model.checkers import HttpVersion, Pattern, TlsFiles, Url

VERSIONS: Final[Mapping[str, HttpVersion]] = {
    "1.0": HttpVersion.HTTP_1_0,
    "1.0C": HttpVersion.HTTP_1_0_CLOSE,
    "1.0c": HttpVersion.HTTP_1_0_CLOSE,
    "1.1": HttpVersion.HTTP_1_1,
}
STATUS: Final = re.compile(r"\+?0*([1-5][0-9]{2})(?:-\+?0*([1-5][0-9]{2}))?")
DIGEST: Final = re.compile(r"[0-9a-fA-F]{32}")


def build_tls(block: Statement) -> TlsFiles:
    values = scalars(block)
    return TlsFiles(**{word: text(values, word) for word in ("ca", "certificate", "key", "password")})


FORMS: Final = {"path": r"(?s)/.*|https?:.*|\*", "virtualhost": r"[^/]*"}
"""The syntax that web servers accept."""


def build_urls(block: Statement, own: Values, inherited: Values, outer: Values, problems: Problems) -> tuple[Url, ...]:
    """The urls with a path in a checker block.

    `own` are the values of the checker, `inherited` those of the real server or else the virtual server, and `outer`
    those of the virtual server.
    """
    built = []
    sni = own.get("sni_name")
    for child in block.children:
        if child.words[0] != "url":
            continue
        values = scalars(child)
        path = text(values, "path")
        if path is None:
            continue  # the parser has reported it
        for line in child.children:
            if line.word in FORMS and isinstance(line.value, str) and not re.fullmatch(FORMS[line.word], line.value):
                right = f"/{line.value}" if line.word == "path" else re.sub(r"^\w+://([^/]*@)?|/.*", "", line.value)
                message, effect = f"`{line.value}` is not a {line.word}", "web servers refuse the request"
                suggestion = f"write `{line.word} {right}`"
                problems.add(line.line, Severity.WARNING, message, effect, word=1, suggestion=suggestion)
        hosts = [text(values, "virtualhost"), text(own, "virtualhost")]
        # For SNI, keepalived does not use the virtualhost of the real server.
        name = next((host for host in (text(own, "sni_name"), *hosts, text(outer, "virtualhost")) if host), None)
        url = Url(
            path=path,
            host=next((host for host in (*hosts, text(inherited, "virtualhost")) if host), None),
            status=_status(child, problems) or ((200, 299),),
            digest=_digest(child, problems),
            pattern=build_pattern(child, values, problems),
            server_name=name if flag(own, "enable_sni") or sni is not None else None,
            close_notify=flag(values, "tls_compliant", flag(own, "tls_compliant")),
        )
        _warn_of_status_line(child, url, problems)
        built.append(url)
    if block.word == "SSL_GET" and (flag(own, "enable_sni") or sni is not None) and not text(own, "sni_name"):
        _warn_of_ignored_virtualhost(block, built, problems, verifies=flag(own, "tls_verify"))
    return tuple(built)


def _warn_of_ignored_virtualhost(block: Statement, urls: Iterable[Url], problems: Problems, *, verifies: bool) -> None:
    """Warn if the TLS handshake lacks the name in the Host header, which then comes from the real server."""
    for url in urls:
        if url.host == url.server_name or (verifies and url.server_name is None):  # tls_verify sends the host
            continue
        line = next(child for child in block.children if child.word in ("enable_sni", "sni_name"))
        message = f"{line.word} ignores the virtualhost of the real_server"
        sent = "no server name" if url.server_name is None else f"the name {url.server_name}"
        effect = f"the TLS handshake has {sent}, so a server with several sites may refuse the check"
        advice = f"write `virtualhost {url.host}` into this SSL_GET"
        problems.add(line.line, Severity.WARNING, message, effect, word=0, suggestion=advice, minor=True)
        return


def _status(url: Statement, problems: Problems) -> tuple[tuple[int, int], ...]:
    ranges = []
    for child in url.children:
        if child.words[0] != "status_code":
            continue
        for at, word in enumerate(child.words[1:], 1):
            match = STATUS.fullmatch(word)
            if match and int(match[1]) <= int(match[2] or match[1]):
                ranges.append((int(match[1]), int(match[2] or match[1])))
            else:
                message = f"`{word}` is neither a status code (100 to 599) nor a range of status codes"
                advice = f"write `{word.replace(',', ' ')}`" if "," in word else None
                problems.error(child.line, message, "it is ignored", word=at, suggestion=advice)
    return tuple(ranges)


def _digest(url: Statement, problems: Problems) -> str | None:
    found = None
    for child in url.children:
        if child.words[0] != "digest" or not isinstance(child.value, str):
            continue
        if found is not None:
            problems.error(child.line, "the url has more than one digest", "the first one is used", word=0)
        elif DIGEST.fullmatch(child.value):
            found = child.value.lower()
        else:
            message = "a digest is 32 hexadecimal digits (`curl -s URL | md5sum`)"
            problems.error(child.line, message, "the content is not compared", word=1)
    return found


# ---- Reads the regex of a url, with its options.

NOT_COMPARED: Final = "the content is not compared with it"
LOST: Final = re.compile(r"(?!x|c.|[afnrt0]$|[0-7]{2})\w|[.^$*+?()\[\]{}|]")
"""Escape sequences with another meaning in PCRE2."""
_REASON_PHRASES: Final = {200: "OK", 301: "Moved Permanently", 302: "Found", 401: "Unauthorized", 403: "Forbidden"}
"""The status codes that checks usually accept, with their texts."""
_STATUS_LINE_STEPS: Final = 1000
"""Maximum number of steps of PCRE2 for each position in a status line."""


def build_pattern(url: Statement, values: Values, problems: Problems) -> Pattern | None:
    """Read the regex of a url. Returns None if there is no valid one."""
    lines = {child.words[0]: child for child in url.children}
    if (line := lines.get("regex")) is None or len(line.words) < 2:
        return None
    from pyvrrp.regex import OPTIONS, RegexError, compile_regex  # ctypes takes long to import

    words = split_command(line.line.text)
    if words is None or len(words) < 2:
        message = "a quote in the regex is not closed, or its last character is a backslash"
        problems.error(line.line, message, NOT_COMPARED, word=1)
        return None
    if len(words) > 2:
        message = "regex takes one pattern, and this line has several words"
        advice = f'write it in quotes: `regex "{" ".join(words[1:])}"`'
        problems.add(line.line, Severity.ERROR, message, NOT_COMPARED, word=2, suggestion=advice)
        return None
    _warn_of_lost_backslash(line, problems)
    regex, options = words[1], _options(lines.get("regex_options"), OPTIONS, problems)
    try:
        compile_regex(regex, options)
    except RegexError as error:
        problems.add(line.line, Severity.ERROR, f"the regex cannot be used: {error}", NOT_COMPARED, word=1)
        return None
    minimum, maximum = integer(values, "regex_min_offset", 0), values.get("regex_max_offset")
    maximum = maximum if isinstance(maximum, int) else None
    if maximum is not None and maximum < minimum:
        message = f"regex_min_offset {minimum} is more than regex_max_offset {maximum}"
        problems.add(line.line, Severity.ERROR, message, "both are ignored")
        minimum, maximum = 0, None
    return Pattern(
        regex=regex,
        options=options,
        wanted=not flag(values, "regex_no_match"),
        min_offset=minimum,
        max_offset=maximum,
        stack=_stack(lines.get("regex_stack"), problems),
    )


def _options(line: Statement | None, allowed: Collection[str], problems: Problems) -> tuple[str, ...]:
    found = []
    for at, word in enumerate(line.words[1:] if line is not None else (), 1):
        if word in allowed:
            found.append(word)
        else:
            assert line is not None
            message = f"`{word}` is not an option of a regex"
            problems.add(line.line, Severity.ERROR, message, word=at, suggestion=did_you_mean(word, allowed))
    return tuple(found)


def _warn_of_lost_backslash(line: Statement, problems: Problems) -> None:
    r"""Warn about ``\d``. keepalived.conf has its own escape sequences, so this is the letter d and not a digit."""
    for match in re.finditer(ESCAPE, line.line.text):
        if LOST.match(match[1]):
            message = f"the backslash of `{match[0]}` is removed when the file is read"
            left = decode(match[0])
            effect = f"the regex contains {f'`{left}`' if left.isprintable() else 'a control character'} instead"
            advice = f"write `\\{match[0]}`"
            problems.add(line.line, Severity.WARNING, message, effect, word=1, suggestion=advice)
            return


def _warn_of_status_line(block: Statement, url: Url, problems: Problems) -> None:
    """Warn about ``regex OK``. As in keepalived, the headers are searched if they arrive together with the page."""
    if url.pattern is None or (status_line := _matching_status_line(url, url.pattern)) is None:
        return
    line = next(child for child in reversed(block.children) if child.word == "regex")
    message = f"the regex already matches the status line `{status_line}`"
    effect = f"the check can {'pass' if url.pattern.wanted else 'fail'}, whatever the page says"
    advice = "match a text that only the page has; status_code tests the status"
    problems.add(line.line, Severity.WARNING, message, effect, word=1, suggestion=advice, minor=True)


def _matching_status_line(url: Url, pattern: Pattern) -> str | None:
    """A status line that the url accepts, and that its pattern matches without the page."""
    from pyvrrp.regex import MatchError, TooSlowError, compile_regex

    if "(?!" in pattern.regex:  # the page can still prevent the match
        return None
    regex = compile_regex(pattern.regex, pattern.options)
    statuses = (f"{code} {phrase}" for code, phrase in _REASON_PHRASES.items() if url.accepts(code))
    for line in (f"HTTP/{version} {status}" for status in statuses for version in ("1.1", "1.0")):
        last = len(line) - 1 if pattern.max_offset is None else min(len(line) - 1, pattern.max_offset)
        response = f"{line}\r\n\0".encode()  # the last byte stands for the rest, so that `$` does not match early
        with suppress(MatchError, TooSlowError):
            if pattern.min_offset <= last and regex.search(response, pattern.min_offset, last, _STATUS_LINE_STEPS):
                return line
    return None


def _stack(line: Statement | None, problems: Problems) -> tuple[int, int] | None:
    if line is None or len(line.words) < 2:
        return None
    numbers = [number for word in line.words[1:] if isinstance(number := parse_integer(word, 1, UINT_MAX), int)]
    if len(line.words) != 3 or len(numbers) != 2 or numbers[0] > numbers[1]:
        message = "regex_stack takes two numbers, and the second must not be less than the first"
        problems.add(line.line, Severity.ERROR, message, word=1)
        return None
    return numbers[0], numbers[1]
