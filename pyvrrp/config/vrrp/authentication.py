"""Reads the blocks authentication and auth_hmac of an instance."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from shlex import quote
from typing import Final, TypeAlias

from pyvrrp.config.language.arguments import PUNCTUATION, parse_integer
from pyvrrp.config.language.problems import NO_START, Problems
from pyvrrp.config.language.source import Line, Source
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.language.values import integer, scalars, text
from pyvrrp.data_classes import frozen, mutable
from pyvrrp.errors import ConfigProblem, ProblemClass, Severity, Span
from pyvrrp.model.auth_hmac import Hmac, HmacKey, HmacMode
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import Authentication, AuthType, VrrpInstance
from pyvrrp.time_units import SECOND, Micros

PASSWORD_MAX: Final = 8
"""Maximum length of auth_pass, in bytes."""
UNSIGNED: Final = "advertisements have no authentication"
KEY_LENGTHS: Final = range(32, 65)
"""Valid lengths of a key, in bytes."""
WINDOW: Final = (5, 300)
"""Minimum and maximum of the default time_window, in seconds. It is three advertisement intervals."""
MODES: Final = {mode.value: mode for mode in HmacMode}


@mutable
class AuthenticationDraft:
    """The authentication blocks of an instance, while they are read."""

    type: AuthType | None = None
    password: bytes | None = None

    def read(self, block: Statement, problems: Problems) -> None:
        for child in block.children:
            if not isinstance(child.value, str):
                continue
            if child.word == "auth_pass":
                password = child.value.encode("utf-8", "surrogateescape")
                if len(password) > PASSWORD_MAX:
                    message = f"auth_pass is longer than {PASSWORD_MAX} characters"
                    effect = f"the first {PASSWORD_MAX} are used, as in keepalived"
                    problems.add(child.line, Severity.NOTICE, message, effect, word=1, kind=ProblemClass.GENERAL)
                self.password = password[:PASSWORD_MAX]
            elif child.value in ("PASS", "AH"):
                self.type = AuthType[child.value]
            else:
                message, plain = (
                    f"`{child.value}` is not an authentication type",
                    child.value.strip(PUNCTUATION).upper(),
                )
                fix = f"write `auth_type {plain}`" if plain in ("PASS", "AH") else "write PASS or AH, in capitals"
                if child.value[-1:] == ";" and any(
                    other.word == "auth_pass" and other.words[-1][-1:] == ";" for other in block.children
                ):
                    fix = "delete the `;`, after the password too"
                problems.error(child.line, message, word=1, suggestion=fix, removes=child.word)

    def finish(
        self, line: Line | None, version: int, family: int, problems: Problems, *, strict: bool, signed: bool
    ) -> Authentication | None:
        """The authentication; None, with a problem, if the instance does not support it.

        `line` is the line of the last block. `strict`: strict_mode is set. `signed`: auth_hmac is used.
        """
        if line is None or self.type is None:
            return None
        if version == 3 or strict:
            what = "strict mode" if strict else "version 3"
            message = f"{what} does not support authentication"
            problems.error(line, message, UNSIGNED, suggestion="delete the block", minor=True)
        elif not self.password:
            problems.error(line, "auth_pass is missing", UNSIGNED, removes="authentication")
        elif signed:
            problems.error(line, "authentication cannot be used together with auth_hmac", "only auth_hmac is used")
        elif family == 6 and self.type is AuthType.AH:
            problems.error(line, "AH is not supported for IPv6", UNSIGNED, removes="authentication")
        elif family == 6:
            message = "VRRP version 2 does not support passwords over IPv6"
            suggestion = "use auth_hmac, or version 3 without authentication, on both directors"
            problems.add(line, Severity.ERROR, message, UNSIGNED, suggestion=suggestion, removes="authentication")
        else:
            return Authentication(type=self.type, password=self.password)
        return None


def ah_places(root: Statement, instances: Iterable[VrrpInstance], source: Source) -> tuple[tuple[str, Span], ...]:
    """Return the names of the instances with `auth_type AH`, each with the place of that line."""
    names = {i.name for i in instances if i.authentication and i.authentication.type is AuthType.AH}
    places: dict[str, Span] = {}
    for block in root.children:
        name = "".join(block.words[1:2])
        if block.word == "vrrp_instance" and name in names:
            inner = (line for child in block.children if child.word == "authentication" for line in child.children)
            line = next((child.line for child in inner if child.word == "auth_type"), block.line)
            places.setdefault(name, source.span(line))
    return tuple(places.items())


def read_hmac(block: Statement, advert_int: Micros, problems: Problems, *, strict: bool) -> Hmac | None:
    """Read an auth_hmac block. The daemon does not start if the active key is missing or not valid: its advertisements
    would have no signature."""
    lines = {child.word: child.line for child in block.children}
    values = scalars(block)
    keys = _keys((child for child in block.children if child.word == "key"), problems)
    active = integer(values, "active_key", 0)
    if active not in keys:
        message = f"there is no valid key {active} for active_key" if active else "active_key is missing"
        problems.fatal(lines.get("active_key", block.line), message)
        return None
    replay = text(values, "anti_replay")
    if replay not in (None, "time", "monotonic"):
        problems.error(lines["anti_replay"], f"`{replay}` is not a value of anti_replay", "time is used", word=1)
    word = text(values, "mode")
    mode = MODES.get(word or "", HmacMode.ENFORCE)
    if word is not None and word not in MODES:
        suggestion = "write enforce, permissive or receive-only"
        problems.error(lines["mode"], f"`{word}` is not a mode", "enforce is used", word=1, suggestion=suggestion)
    elif strict and mode is not HmacMode.ENFORCE:
        problems.error(lines["mode"], f"strict mode cannot be used together with `{word}`", "enforce is used", word=1)
        mode = HmacMode.ENFORCE
    window = min(WINDOW[1], max(WINDOW[0], 3 * (advert_int // SECOND)))
    return Hmac(
        keys=tuple(keys.values()),
        active_key=active,
        time_window=integer(values, "time_window", window),
        monotonic=replay == "monotonic",
        mode=mode,
    )


def _keys(statements: Iterable[Statement], problems: Problems) -> dict[int, HmacKey]:
    keys: dict[int, HmacKey] = {}
    for child in statements:
        words = child.words
        number = parse_integer(words[1], 1, 255) if len(words) > 1 else "a key needs its number"
        if isinstance(number, str):
            problems.error(child.line, number, "the key is ignored", word=1 if len(words) > 1 else 0)
            continue
        if len(words) < 3:
            problems.error(child.line, f"key {number} has no value", "the key is ignored", word=1)
        elif number in keys:
            problems.error(child.line, f"there is more than one key {number}", "the first one is used", word=1)
        elif words[2].startswith("file:"):
            keys[number] = HmacKey(number=number, file=words[2].removeprefix("file:"))
        else:
            value = key_value(words[2])
            if isinstance(value, str):
                problems.error(child.line, f"key {number}: {value}", "the key is ignored", word=2)
            else:
                keys[number] = HmacKey(number=number, value=value)
    return keys


def key_value(written: str) -> bytes | str:
    """Parse a key from a configuration or a key file. Returns an error message if it is not valid."""
    value = written.encode("utf-8", "surrogateescape")
    if written.startswith("hex:"):
        try:
            value = bytes.fromhex(written.removeprefix("hex:"))
        except ValueError:
            return "`hex:` must be followed by pairs of hexadecimal digits"
    if len(value) not in KEY_LENGTHS:
        return f"it has {len(value)} bytes, not {KEY_LENGTHS.start} to {KEY_LENGTHS.stop - 1}"
    return value


# ---- Reads keys of auth_hmac from files (``key 1 file:/etc/keepalived/key``).

ReadKey: TypeAlias = Callable[[str], tuple[str, bool] | str]
"""Reads a file. Returns its text and whether users other than its owner can read it, or an error message."""


@frozen
class KeyFile:
    """A file with a key, and its place in the configuration."""

    instance: str
    number: int
    path: str
    span: Span


def key_files(
    blocks: Mapping[str, tuple[int, Statement]], instances: Iterable[VrrpInstance], source: Source
) -> tuple[KeyFile, ...]:
    """All key files of the instances. `blocks` has the vrrp_instance blocks by name."""
    found = []
    for instance in instances:
        keys = () if instance.auth_hmac is None else instance.auth_hmac.keys
        lines = [c.children for c in blocks[instance.name][1].children if c.word == "auth_hmac"] if keys else []
        for key in keys:
            written = f"file:{key.file}"
            line = next((c.line for c in lines[-1] if c.words[0] == "key" and c.words[2:3] == [written]), None)
            if key.file is not None and line is not None:
                found.append(KeyFile(instance.name, key.number, key.file, source.span(line, 2)))
    return tuple(found)


def with_keys(config: Config, files: Iterable[KeyFile], read: ReadKey) -> tuple[Config, list[ConfigProblem]]:
    """Read the keys into the configuration. Keys whose file cannot be read are removed."""
    problems: list[ConfigProblem] = []
    values: dict[tuple[str, int], bytes | None] = {}
    spans: dict[str, Span] = {}
    for file in files:
        spans[file.instance] = file.span
        values[file.instance, file.number] = None
        answer = read(file.path)
        value: bytes | str
        if isinstance(answer, str):
            value = answer
        else:
            text, open_to_others = answer
            value = key_value(text.strip())
            if open_to_others:
                message = f"other users than the owner can read {file.path}"
                effect = "everybody who knows the key can send valid advertisements"
                advice = f"chmod go-rwx {quote(file.path)}"
                problems.append(
                    ConfigProblem(file.span, Severity.WARNING, message, effect, advice, ProblemClass.SECURITY)
                )
        if isinstance(value, str):
            message = f"key {file.number}, {file.path}: {value}"
            effect, kind = "the key is ignored", ProblemClass.GENERAL
            problems.append(ConfigProblem(file.span, Severity.ERROR, message, effect, kind=kind))
        else:
            values[file.instance, file.number] = value
    instances = []
    for instance in config.vrrp_instances:
        read_in = _with_values(instance, values)
        if instance.auth_hmac is not None and read_in.auth_hmac is None:
            message = f"{instance.name} has no active_key for auth_hmac, and cannot sign its advertisements"
            span, kind = spans[instance.name], ProblemClass.GENERAL
            problems.append(ConfigProblem(span, Severity.FATAL, message, NO_START, kind=kind))
        instances.append(read_in)
    return replace(config, vrrp_instances=tuple(instances)), problems


def _with_values(instance: VrrpInstance, values: Mapping[tuple[str, int], bytes | None]) -> VrrpInstance:
    hmac = instance.auth_hmac
    if hmac is None:
        return instance
    keys = []
    for key in hmac.keys:
        value = key.value if key.file is None else values.get((instance.name, key.number))
        if value is not None:
            keys.append(replace(key, value=value))
    active = any(key.number == hmac.active_key for key in keys)
    return replace(instance, auth_hmac=replace(hmac, keys=tuple(keys)) if active else None)
