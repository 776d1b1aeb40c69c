"""A coverage-guided fuzzer for one decoder. `DECODERS` has the names:

    .venv/bin/python -m tests.fuzz NAME [-max_total_time=600] [DIRECTORY]

The options are libFuzzer's, as for tests.fuzz.helpers.config, which does the same for the configuration.
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["pyvrrp"]):
    from tests.fuzz.helpers.decoders import DECODERS, try_one


def main() -> None:
    program, name, *arguments = sys.argv
    decoder = DECODERS[name]
    with tempfile.TemporaryDirectory() as directory:
        for number, example in enumerate(decoder.examples):
            Path(directory, str(number)).write_bytes(example)
        atheris.Setup([program, *arguments, directory], lambda data: try_one(decoder, data))
        atheris.Fuzz()


if __name__ == "__main__":
    main()
