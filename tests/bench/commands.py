"""CPU time of the commands that people and probes call often, compared with `pyvrrp show` in the same run."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Collection, Mapping
from contextlib import closing
from pathlib import Path

from tests.bench.config import processor_time
from tests.bench.results import Row, main
from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.lab import Lab, instance

COMMANDS = {
    "show": ("show", "`pyvrrp show`: CPU time", None),
    "status": ("status", "`pyvrrp status`, `pyvrrp show` = 1", 1.5),
    "events": ("events", "`pyvrrp events`", 1.5),
    "reload": ("reload", "`pyvrrp reload`", 1.5),
    "check": ("check {file}", "`pyvrrp check`", 1),
    "help": ("--help", "`pyvrrp --help`", 2.5),
    "tab": ("", "the Tab key after the first letters of a command", 2.5),
}
"""For each row: the arguments, what it says, and the goal as a multiple of `pyvrrp show`."""
ROWS = tuple(
    Row(name=f"command-{name}", what=what, unit="ms" if name == "show" else "×", limit=goal)
    for name, (_, what, goal) in COMMANDS.items()
)
TIMES = 7
COMPLETION = {"_PYVRRP_COMPLETE": "complete_bash", "COMP_WORDS": "pyvrrp dr", "COMP_CWORD": "1"}


def _spent(words: list[str]) -> float:
    """Seconds; the smallest of several runs, because other programs can only add to it."""
    return min(processor_time(str(BIN / "pyvrrp"), *words) for _ in range(TIMES))


def measure(program: str, names: Collection[str]) -> Mapping[str, float]:
    """keepalived has no such commands."""
    if program != OURS:
        return {}
    found = {}
    with tempfile.TemporaryDirectory() as directory, closing(Lab(Path(directory), directors=1)) as lab:
        lab.start("d1", program, instance(interval=1))
        lab.until_master("d1")
        socket = ["--socket", lab.daemons["d1"].socket]
        show = _spent(["show", *socket])
        for name, (line, _, _) in COMMANDS.items():
            if f"command-{name}" not in names:
                continue
            words = line.format(file=lab.daemons["d1"].conf).split()
            if name in ("status", "events", "reload"):
                words += socket
            if name == "tab":
                os.environ |= COMPLETION
            found[f"command-{name}"] = 1000 * show if name == "show" else _spent(words) / show
            for variable in COMPLETION:
                os.environ.pop(variable, None)
    return found


if __name__ == "__main__":
    main(__doc__, ROWS, measure)
