"""Each site alone, and with each neighbor on either director."""

from __future__ import annotations

import json
from dataclasses import dataclass
from pathlib import Path

from tests.healthy.facts import Facts, add_neighbor
from tests.healthy.neighbors import NEIGHBORS, Neighbor
from tests.healthy.sites import SITES, HealthySite

MASTER, BACKUP = "a", "b"
ADDRESSES = {MASTER: "192.0.2.2", BACKUP: "192.0.2.3"}


@dataclass(frozen=True)
class Row:
    site: HealthySite
    neighbor: Neighbor | None = None
    director: str = ""
    """The one with the neighbor."""

    def __str__(self) -> str:
        if self.neighbor is None:
            return f"{self.site.name}-alone"
        return f"{self.site.name}-{self.neighbor.name}_on_{'master' if self.director == MASTER else 'backup'}"

    @property
    def recording(self) -> Path:
        return Path(__file__).with_name("recordings") / f"{self.site.name}.json"

    def facts(self) -> dict[str, Facts]:
        """Those of each director, with what the neighbor adds."""
        pair = json.loads(self.recording.read_text())
        if self.neighbor is not None:
            add_neighbor(pair[self.director], self.neighbor, self.site)
        return pair

    def record(self, pair: dict[str, Facts]) -> None:
        """Write each kind of fact on one line."""
        parts = []
        for name, facts in pair.items():
            lines = ",\n".join(f'"{key}": {json.dumps(value, separators=(",", ":"))}' for key, value in facts.items())
            parts.append(f'"{name}": {{\n{lines}\n}}')
        self.recording.write_text("{" + ",\n".join(parts) + "}\n")


def rows_of(site: HealthySite) -> list[Row]:
    return [Row(site), *(Row(site, neighbor, director) for neighbor in NEIGHBORS for director in ADDRESSES)]


ROWS = {str(row): row for site in SITES for row in rows_of(site)}
