"""A file is a set of settings, and an edit changes one of them: `v0.vmac=named`.

Each combination of settings gives a valid file, so a sequence stays valid if steps are left out.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from random import Random

from tests.chaos.helpers.sequences import JUDGE

STOP = "stop"
Choices = Mapping[str, Sequence[str]]
"""The values of each setting. The first one is the default. A repeated one is chosen more often."""
Settings = dict[str, str]


def choices_of(names: Sequence[str], **values: str) -> dict[str, list[str]]:
    """The same settings for each of these blocks. `values` has the alternatives, separated by `|`."""
    return {f"{name}.{setting}": text.split("|") for name in names for setting, text in values.items()}


def defaults(choices: Choices) -> Settings:
    return {key: values[0] for key, values in choices.items()}


def block(settings: Settings, name: str) -> Settings:
    """The settings of one block, without its name."""
    return {key.partition(".")[2]: value for key, value in settings.items() if key.startswith(f"{name}.")}


def braces(head: str, *lines: str) -> str:
    """A block of the configuration, without the empty lines."""
    inner = (f"    {part}" for line in lines for part in line.splitlines())
    return "\n".join((f"{head} {{", *inner, "}"))


def listed(head: str, lines: Sequence[str]) -> str:
    """A block that is left out if it is empty."""
    return braces(head, *lines) if any(lines) else ""


class Editor:
    """Chooses random edits, and returns them as steps."""

    def __init__(self, random: Random, choices: Choices, text: Callable[[Settings], str], fixed: Settings) -> None:
        """`choices` has what edits can change, `fixed` all other settings. `text` writes the file."""
        self._random = random
        self._choices = choices
        self._text = text
        self.settings = defaults(choices) | fixed

    def set(self, key: str, value: str) -> str:
        self.settings[key] = value
        return f"{key}={value}"

    def first_file(self) -> Iterator[str]:
        """Steps that make a random file."""
        for key, values in self._choices.items():
            value = self._random.choice(values)
            if value != values[0] and self._random.random() < 0.6:
                yield self.set(key, value)

    def reloads(self, number: int) -> Iterator[str]:
        """Steps for this number of reloads. Each has one to four edits, and another file than the one before."""
        for _ in range(number):
            before = self._text(self.settings)
            for _ in range(self._random.choice((1, 1, 2, 2, 3, 4))):
                yield self._edit()
            while self._text(self.settings) == before:
                yield self._edit()
            yield JUDGE

    def _edit(self) -> str:
        """An edit that changes the file. Settings with many values are chosen more often."""
        before, keys = self._text(self.settings), list(self._choices)
        while True:
            [key] = self._random.choices(keys, [len(self._choices[key]) for key in keys])
            value = self._random.choice(self._choices[key])
            if self._text(self.settings | {key: value}) != before:
                return self.set(key, value)
