"""Replaces the kernel's table of IPVS connections."""

import io
import os
from collections.abc import Iterable, Sequence
from unittest.mock import Mock

import pytest

from pyvrrp.kernel.lvs import ipvs_listing


def fake_connections(monkeypatch: pytest.MonkeyPatch, rows: Iterable[Sequence[str]] = ()) -> Mock:
    """Let the table have rows with these columns. The result counts the calls of `open` and `read`."""
    text = "".join(f"{' '.join(row)}\n" for row in (["Pro"], *rows)).encode()
    calls = Mock(O_RDONLY=os.O_RDONLY)
    calls.open.side_effect = lambda *_: io.BytesIO(text)
    calls.read.side_effect = lambda file, _: file.read(4096)
    monkeypatch.setattr(ipvs_listing, "os", calls)
    monkeypatch.setattr(ipvs_listing, "monotonic", lambda: calls.read.call_count / 1000)  # a page takes 1 ms
    return calls
