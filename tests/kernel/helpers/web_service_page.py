"""The machines and the commands of docs/balance-a-web-service.md."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.topology.helpers.machines import COPY, commands

PAGE = (Path(__file__).parents[3] / "docs/balance-a-web-service.md").read_text()
ON = {
    "the first director": ["director1"],
    "each director": ["director1", "director2"],
    "each web server": ["web1", "web2"],
    "another machine": ["client"],
    "the master": ["director2"],  # in the section about the test
}
ADDRESSES = {
    "One network": {
        "director1": ["192.0.2.1"],
        "director2": ["192.0.2.2"],
        "web1": ["192.0.2.21"],
        "web2": ["192.0.2.22"],
        "client": ["192.0.2.99"],
    },
    "Two machines": {"director1": ["192.0.2.1"], "director2": ["192.0.2.2"], "client": ["192.0.2.99"]},
    "Two networks": {
        "director1": ["192.0.2.1", "10.0.0.2"],
        "director2": ["192.0.2.2", "10.0.0.3"],
        "web1": ["10.0.0.21"],
        "web2": ["10.0.0.22"],
        "client": ["192.0.2.99"],
    },
}


def played(section: str) -> Iterator[tuple[Sequence[str], str]]:
    """The machines and the commands of each code block of a section."""
    if section == "Two machines":  # the directors are the web servers
        for where, block in played("One network"):
            if "expire_nodest_conn" in block:  # the page says to skip this step
                continue
            machines = [name.replace("web", "director") for name in where]
            yield machines, re.sub(r"192\.0\.2\.2([12])\b", r"192.0.2.\1", block)
        return
    text = PAGE.partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    for where, block in commands(text, ON):
        yield where, block + COPY if "pyvrrp init" in block and COPY not in block else block
