"""Each keyword of the schema changes the typed configuration, in each block that allows it."""

from __future__ import annotations

import pytest

from tests.garbage import leaves_no_garbage
from tests.unit.config.helpers.keyword_samples import BASE, WITHOUT_EFFECT, config, text
from tests.unit.config.helpers.keyword_table import known


@pytest.mark.parametrize(("path", "word"), list(known()))
def test_each_keyword_changes_the_configuration(path: str, word: str) -> None:
    written = text(path, known()[path, word])
    changed = config(path, word, written) != config(path, word, BASE.get((path, word), ""))
    assert changed == ((path, word) not in WITHOUT_EFFECT), written


@pytest.mark.slow
def test_a_configuration_has_no_reference_cycles() -> None:
    """The daemon excludes it from garbage collection."""
    keywords = known()

    def read_all() -> None:
        for (path, word), row in keywords.items():
            config(path, word, text(path, row))
            config(path, word, "nonsense {")

    read_all()  # what is loaded at first leaves some
    with leaves_no_garbage():
        read_all()
