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
        "daemon.connections",
        "daemon.processes",
        "daemon.vrrp",
        "kernel",
        "observe",
        "tools.diagnosis",
        "tools.init",
        "tools.installation",
    ],
)
def test_the_index_names_each_module_once(name: str) -> None:
    package = importlib.import_module(f"pyvrrp.{name}")
    last_cells = re.findall(r"([^|\n]*)\|$", package.__doc__ or "", re.MULTILINE)
    named = re.findall(r"`(\w+)`", " ".join(last_cells))
    assert sorted(named) == sorted(module.name for module in pkgutil.iter_modules(package.__path__))
