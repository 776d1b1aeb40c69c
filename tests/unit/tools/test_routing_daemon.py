"""The search for BIRD and FRR reads the names of all processes, which any user can choose."""

from __future__ import annotations

from pyvrrp.tools.routing_daemon import find_routing_daemon
from tests.named import named_process


def test_a_process_name_that_is_not_utf8() -> None:
    with named_process(b"\xff"):
        found = find_routing_daemon(namespace=0)
    assert found is None or found.name in ("BIRD", "FRR")  # without root, those of other namespaces count
