"""The blocks that define what instances can track, with the examples from their help."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from pyvrrp.config.keywords.help import help_texts
from pyvrrp.config.language.schema import ROOT, schema
from pyvrrp.model.tracked import TRACKER_KINDS

EXAMPLES: Final[Mapping[str, list[str]]] = {
    kind.defined_by: help_texts()[ROOT][kind.defined_by].example for kind in TRACKER_KINDS.values()
}
"""The lines of each example, by keyword of the block."""
DEFINED: Final = "".join(f"{line}\n" for example in EXAMPLES.values() for line in example)
"""All of them."""
SIMPLE: Final = [block for block in EXAMPLES if block.startswith("vrrp_track_")]
"""Blocks in which a keyword can follow the example, and nothing else is needed around them."""


def name_of(block: str) -> str:
    """The name in the example."""
    return EXAMPLES[block][0].split()[1]


def with_room(block: str) -> str:
    """The example with room for another keyword."""
    return "\n".join((*EXAMPLES[block][:-1], "%s", "}", ""))


def without_needed() -> dict[tuple[str, str], str]:
    """An empty block for each keyword without which the block is ignored: it can be there only once."""
    return {(block, word): f"{block} X {{\n%s\n}}\n" for block in SIMPLE for word in schema()[ROOT][block].needs}
