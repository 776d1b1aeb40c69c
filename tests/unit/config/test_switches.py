"""Each switch that only pyvrrp has takes on and off."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields, is_dataclass

import pytest

from pyvrrp.config.effective_values import effective_lines
from pyvrrp.model.packed_servers import RealServers
from tests.unit.config.helpers.files import loaded
from tests.unit.config.helpers.keyword_samples import ELSEWHERE, PLACES, config
from tests.unit.config.helpers.keyword_table import known
from tests.unit.core.lvs.helpers.samples import virtual_server

SWITCHES = [
    place
    for place, row in known().items()
    if row.ours and (row.argument.startswith(("flag", "bool")) or row.default.partition(";")[0] in ("on", "off"))
]
FIELDS = {"tls_verify": "verify"}


def values_of(model: object, name: str) -> Iterator[object]:
    """The values of all fields with this name, at any depth."""
    if isinstance(model, (tuple, RealServers)):
        for item in model:
            yield from values_of(item, name)
    elif is_dataclass(model):
        for field in fields(model):
            value = getattr(model, field.name)
            yield from [value] if field.name == name else values_of(value, name)


def is_on(path: str, word: str, lines: str) -> bool:
    return any(values_of(config(path, word, lines), FIELDS.get(word, word)))


def test_the_switches_are_found() -> None:
    assert {word for _, word in SWITCHES} >= {"fail_open", "notify_scripts_in_order", "keep_connections"}


@pytest.mark.parametrize(("path", "word"), SWITCHES)
@pytest.mark.parametrize(("on", "off"), [("on", "off"), ("yes", "no"), ("true", "false")])
def test_on_and_off(path: str, word: str, on: str, off: str) -> None:
    assert is_on(path, word, f"{word} {on}")
    assert config(path, word, f"{word} {on}") == config(path, word, word)
    assert not is_on(path, word, f"{word} {off}")
    assert not is_on(path, word, f"{word}\n{word} {off}")


@pytest.mark.parametrize(("path", "word"), SWITCHES)
def test_only_other_words_are_reported(path: str, word: str) -> None:
    def messages(line: str) -> set[str]:
        return {problem.message for problem in loaded(ELSEWHERE.get((path, word), PLACES[path]) % line).problems}

    assert messages(f"{word} on") == messages(word)
    assert messages(f"{word} off") == messages("")
    assert any("`maybe`" in message for message in messages(f"{word} maybe"))


def test_pyvrrp_config_adds_no_fail_open_off() -> None:
    """Version 0.5.0 would read that line as on."""
    assert "fail_open off" not in [line.text for line in effective_lines("virtual_server", virtual_server())]
