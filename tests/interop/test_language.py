"""The syntax of the configuration file, compared with keepalived by the words that it reports as unknown keywords."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, PROGRAMS
from tests.unit.config.helpers.language_rules import RULES

pytestmark = [pytest.mark.root, pytest.mark.keepalived]

UNKNOWN = re.compile(r"^\(Line [0-9]+\) Unknown keyword '(.*)'$", re.MULTILINE)
"""As the first of its four passes says it: the others name the file."""


@pytest.mark.parametrize("rule", RULES)
def test_keepalived_reads_the_same_words(rule: str, tmp_path: Path) -> None:
    file = tmp_path / "keepalived.conf"
    command = ["unshare", "--pid", "--fork", PROGRAMS[KEEPALIVED], "-t", "-l", "-n", "-i", "host", "-f", str(file)]
    for text, words in RULES[rule]:
        file.write_bytes(f"{text}\n".encode())
        done = subprocess.run(command, capture_output=True, check=False, timeout=60)
        said = (done.stdout + done.stderr).decode("utf-8", "surrogateescape")
        assert UNKNOWN.findall(said) == words, text
