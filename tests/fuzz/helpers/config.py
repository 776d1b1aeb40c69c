"""A coverage-guided fuzzer for configuration files. Any input must be read in time, without an exception.

    .venv/bin/python -m tests.fuzz.helpers.config [-max_total_time=600] [-workers=2 -jobs=2] [DIRECTORY]

It starts with the files in tests/fuzz/corpus and the examples of the language, and writes inputs that reach new code to
DIRECTORY. An input that fails is written to ``crash-...`` or ``timeout-...``; this file as the argument repeats the
failure. The options are libFuzzer's. It needs the package atheris (extra ``fuzz``).
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["pyvrrp.config"]):
    from pyvrrp.config import exit_status, load
    from pyvrrp.config.language.schema import schema

from tests.unit.config.helpers.files import source
from tests.unit.config.helpers.language_rules import RULES
from tests.unit.config.helpers.reference import TEXT

CORPUS = Path(__file__).parents[1] / "corpus"
LENGTH = 4096
TIMEOUT = 10
"""Seconds for one input."""


def one(data: bytes) -> None:
    expanded = source(data, "host", one="include keepalived.conf\nfoo\n")
    loaded = load(expanded)
    assert exit_status(loaded.problems) in (0, 2, 4, 5, 6)


def seeds(directory: Path) -> None:
    """Write the first inputs as files."""
    texts = [TEXT, *(text for cases in RULES.values() for text, _ in cases)]
    for at, text in enumerate(texts):
        (directory / f"seed-{at}").write_text(text)


def dictionary(file: Path) -> None:
    words = {word for table in schema().values() for word in table}
    marks = [
        "~SEQ(A,3)",
        "~LST(A,b,c)",
        "$A=",
        "${A}",
        "${_RANDOM 1 2}",
        "include ",
        "@host ",
        "{\\x0a",
        "}\\x0a",
        "\\x0a",
    ]
    file.write_text("".join(f'"{word}"\n' for word in (*sorted(words), *marks) if '"' not in word))


def main() -> None:
    options = [argument for argument in sys.argv[1:] if argument.startswith("-")]
    inputs = [argument for argument in sys.argv[1:] if not argument.startswith("-")]
    with tempfile.TemporaryDirectory() as directory:
        grown = Path(directory, "grown")
        words = Path(directory, "words")
        grown.mkdir()
        seeds(grown)
        dictionary(words)
        limits = [f"-max_len={LENGTH}", f"-timeout={TIMEOUT}", f"-dict={words}"]
        where = inputs or [str(grown)]
        if not inputs or Path(inputs[0]).is_dir():
            where += [str(grown), str(CORPUS)] if inputs else [str(CORPUS)]
        atheris.Setup([sys.argv[0], *limits, *options, *where], one)
        atheris.Fuzz()


if __name__ == "__main__":
    main()
