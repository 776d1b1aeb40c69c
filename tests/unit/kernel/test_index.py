"""The docstring of `pyvrrp.kernel` is an index of its modules."""

import pkgutil
import re

from pyvrrp import kernel


def test_the_index_names_each_module_once() -> None:
    last_cells = re.findall(r"([^|\n]*)\|$", kernel.__doc__ or "", re.MULTILINE)
    named = re.findall(r"`(\w+)`", " ".join(last_cells))
    assert sorted(named) == sorted(module.name for module in pkgutil.iter_modules(kernel.__path__))
