"""Replaces parameters (``$NAME``, ``${NAME}``) by their values, which are defined with ``$NAME=value``.

A value may contain other parameters. They are replaced when the value is used, so the latest definition counts. The
number of replacements in a line is limited, because a parameter can refer to itself.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import field
from random import Random
from typing import Final

from pyvrrp.data_classes import mutable

# Compiled when first used, not when the daemon starts: few files have parameters.
REFERENCE: Final = r"(?a)\$\{([A-Za-z_]\w*)((?: +\w+)*)\}|\$([A-Za-z_]\w*)(?=[ \t,)]|$)"
ATTACHED: Final = r"(?a)\$([A-Za-z_]\w*)(?![\w \t,)]|$)"
DEFINITION: Final = r"(?as)\$([A-Za-z_]\w*)=[ \t]*(.*)"

LIMIT: Final = 1023
"""Maximum length of a line after replacement, in characters (MAXBUF in keepalived), and of replacements in a line."""

RANDOM_MAX: Final = 32767


@mutable
class Definition:
    value: str
    lines: list[str] | None
    """The body of a multi-line definition; `value` is then empty."""
    where: str
    """Place of the definition, ``FILE:LINE``; empty for a predefined parameter."""


@mutable
class Replacement:
    """A line after replacement."""

    text: str
    used: list[str] = field(default_factory=list)
    """``expanded from $NAME (FILE:LINE)``, each once, in the order of use."""
    rest: Definition | None = None
    """A multi-line parameter at the end of the line. Its first line continues `text`, and the others follow."""
    undefined: list[str] = field(default_factory=list)
    """Names of parameters that are not defined."""
    attached: list[str] = field(default_factory=list)
    """Names of defined parameters that are not replaced, because other text follows the name without braces."""
    error: str | None = None
    """Why the line cannot be used; None if it can."""


@mutable
class Parameters:
    """The parameters that are defined at this point of the configuration."""

    config_id: str
    environment: Mapping[str, str]
    seed: int = 0
    """Seed for ``${_RANDOM}``."""
    random: Random | None = None
    directory: str = ""
    """Value of ``${_PWD}``: the directory of the current file."""
    defined: dict[str, Definition] = field(default_factory=dict)

    def define(self, name: str, value: str, where: str, lines: list[str] | None = None) -> None:
        self.defined[name] = Definition(value, lines, where)

    def replace(self, text: str) -> Replacement:
        result = Replacement(text)
        position = count = 0
        reference = re.compile(REFERENCE)
        while match := reference.search(result.text, position):
            name = match[1] or match[3]
            definition = self.defined.get(name)
            if definition is None:
                definition = self._predefined(name, (match[2] or "").split())
            elif match[2]:
                definition = None
            if definition is None:
                result.undefined.append(name)
                position = match.end()
                continue
            note = f"expanded from ${name} ({definition.where})" if definition.where else f"expanded from ${name}"
            if definition.lines is not None:
                if match.end() != len(result.text):
                    position = match.end()
                    continue
                result.used.append(note)
                result.text = result.text[: match.start()]
                result.rest = definition
                return result
            if note not in result.used:
                result.used.append(note)
            count += 1
            length = len(result.text) - (match.end() - match.start()) + len(definition.value)
            if count > LIMIT:
                result.error = f"parameter {name} refers to itself"
                return result
            if length > LIMIT:
                result.error = f"with the value of ${name}, the line is longer than {LIMIT} characters"
                return result
            result.text = result.text[: match.start()] + definition.value + result.text[match.end() :]
            position = match.start()
        if "$" in result.text:
            names = re.findall(ATTACHED, result.text)
            result.attached = [name for name in names if name in self.defined and self.defined[name].lines is None]
        return result

    def _predefined(self, name: str, arguments: list[str]) -> Definition | None:
        function = PREDEFINED.get(name)
        value = function(self, arguments) if function else None
        return None if value is None else Definition(value, None, "")


def _random(parameters: Parameters, arguments: list[str]) -> str | None:
    if len(arguments) > 2 or not all(number.isdigit() and len(number) < 10 for number in arguments):
        return None
    if parameters.random is None:
        parameters.random = Random(parameters.seed)
    low = int(arguments[0]) if arguments else 0
    high = int(arguments[1]) if len(arguments) > 1 else RANDOM_MAX
    return str(parameters.random.randint(low, max(low, high)))


def _environment(parameters: Parameters, arguments: list[str]) -> str | None:
    return parameters.environment.get(arguments[0], "") if len(arguments) == 1 else None


PREDEFINED: Final[Mapping[str, Callable[[Parameters, list[str]], str | None]]] = {
    "_PWD": lambda parameters, arguments: None if arguments else parameters.directory,
    "_INSTANCE": lambda parameters, arguments: None if arguments else parameters.config_id,
    "_HASH": lambda parameters, arguments: None if arguments else "#",
    "_BANG": lambda parameters, arguments: None if arguments else "!",
    "_RANDOM": _random,
    "_ENV": _environment,
}
