"""The docstrings of the large packages are indexes of their modules."""

import importlib
import pkgutil
import re

import pytest


@pytest.mark.parametrize(
    "name",
    [
        "cli",
        "core.lvs",
        "core.vrrp",
        "daemon",
        "exporters",
        "extensions",
        "extensions.connection_copies",
        "extensions.failover_test",
        "extensions.peers",
        "kernel",
        "observe",
        "runtime",
        "supervision",
        "supervision.processes",
        "tools.diagnosis",
        "tools.init",
        "tools.installation",
        "workers",
        "workers.vrrp",
    ],
)
def test_the_index_names_each_module_once(name: str) -> None:
    package = importlib.import_module(f"pyvrrp.{name}")
    last_cells = re.findall(r"([^|\n]*)\|$", package.__doc__ or "", re.MULTILINE)
    named = re.findall(r"`(\w+)`", " ".join(last_cells))
    assert sorted(named) == sorted(module.name for module in pkgutil.iter_modules(package.__path__))
