"""Two directors with different values are reported, for each keyword that does not say that they may differ."""

from __future__ import annotations

import pytest

from pyvrrp.config.agreement import FIRST, compare_settings, settings_of_instance, settings_of_server
from pyvrrp.config.language.schema import schema
from tests.unit.config.helpers.keyword_samples import BASE, WITHOUT_EFFECT, config, text
from tests.unit.config.helpers.keyword_table import known

SHARED = [
    (block, word)
    for block in ("vrrp_instance", "virtual_server")
    for word, keyword in schema()[block].items()
    if not (keyword.own or keyword.vrrp or (block, word) in WITHOUT_EFFECT)
]


def settings(block: str, word: str, inside: str) -> dict[str, str]:
    found = config(block, word, inside)
    models = [settings_of_server(server) for server in found.virtual_servers]
    models += [settings_of_instance(instance) for instance in found.vrrp_instances]
    return dict(models[0])


@pytest.mark.parametrize(("block", "word"), SHARED)
def test_a_difference_is_reported(block: str, word: str) -> None:
    usual = settings(block, word, BASE.get((block, word), ""))
    other = settings(block, word, text(block, known()[block, word]))
    assert list(compare_settings(usual, other)), (
        f"describe `{word}` as own or vrrp, or compare it in config/agreement.py"
    )


def test_a_later_release_may_leave_out_default_values() -> None:
    ours = settings("virtual_server", "quorum", "")
    theirs = {word: value for word, value in ours.items() if word not in FIRST - {"lb_algo", "protocol"}}
    assert list(compare_settings(ours, theirs)) == []
    assert list(compare_settings(ours | {"quorum": "2"}, theirs)) == ["quorum is 2 here and 1 there"]
