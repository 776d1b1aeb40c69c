"""VIPs and virtual servers that a mistake in the configuration has removed."""

from __future__ import annotations

from itertools import pairwise

import pytest

from pyvrrp.supervision.reload.dropped import dropped_after_reload
from tests.unit.config.helpers.files import loaded

INSTANCE = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\nvirtual_ipaddress {\nfd00::10\nfd00::11\n}\n}\n"
GOOD = INSTANCE + "virtual_server fd00::10 80 {\nprotocol TCP\nreal_server fd00::21 80 {\n}\n}\n"
TYPO = GOOD.replace("fd00::11", "fd00:11")
SMALLER = GOOD.replace("fd00::11\n", "")
TWICE = "track_group G {\ngroup {\nV\n}\n}\n" * 2
OLD_LINE = "global_defs {\nno_such_keyword\n}\n"


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        pytest.param([GOOD, TYPO], {"fd00::11"}, id="address"),
        pytest.param([GOOD, GOOD.replace("_instance", "_instanse")], {"fd00::10", "fd00::11"}, id="instance"),
        pytest.param([GOOD, GOOD.replace("virtual_server", "virtual_sever")], {"[fd00::10]:80"}, id="virtual server"),
        pytest.param([GOOD, TYPO, "\n" + TYPO], {"fd00::11"}, id="second reload"),
        pytest.param([GOOD, TYPO, GOOD.replace("fd00::11", "fd00:::11")], {"fd00::11"}, id="second typo"),
        pytest.param([GOOD, TYPO, GOOD + OLD_LINE], set(), id="corrected"),
        pytest.param([GOOD, GOOD + OLD_LINE], set(), id="harmless error"),
        pytest.param([GOOD + OLD_LINE, SMALLER + OLD_LINE], set(), id="planned removal"),
        pytest.param([GOOD + TWICE, SMALLER + TWICE], set(), id="old error names a line that moves"),
        pytest.param([GOOD + OLD_LINE, TYPO + OLD_LINE, SMALLER + OLD_LINE], set(), id="wrong line deleted"),
    ],
)
def test_reloads(files: list[str], expected: set[str]) -> None:
    dropped = {}
    for old, new in pairwise(map(loaded, files)):
        dropped = dropped_after_reload(dropped, old, new)
    assert set(dropped) == expected
