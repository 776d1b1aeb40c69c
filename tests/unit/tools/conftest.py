"""Keeps the processes of other tests away from `pyvrrp init`."""

from __future__ import annotations

import pytest


@pytest.fixture(autouse=True)
def without_containers(monkeypatch: pytest.MonkeyPatch) -> None:
    """Another test may be running nginx or HAProxy in a namespace, which `init` would take for a container."""
    monkeypatch.setattr("pyvrrp.tools.init.service.is_in_other_container", lambda pid: False)
