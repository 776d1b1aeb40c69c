"""Wrong options of `pyvrrp failover --test`. No daemon is asked."""

from __future__ import annotations

import sys

import pytest

from pyvrrp.cli.parser import main


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("--port 80", "--port needs --test"),
        ("--timeout 5", "--timeout needs --test"),
        ("--json", "--json needs --test"),
        ("--check true", "--check needs --test"),
        ("--test --check=", "--check needs a command"),
        ("--test --timeout 11m", "--timeout can be 600s at most"),
        ("--test --port http", "'http' is not a port"),
        ("--test --port 0", "'0' is not a port"),
        ("--test --port 80,65536", "'65536' is not a port"),
        ("--test --port 80 --port none", "'none' is not a port"),
        ("--test --port 80/sctp", "is not a port"),
        ("--test --port 2001:db8::1:80", "is not an address and a port"),
    ],
)
def test_wrong_options(
    words: str, error: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", ["pyvrrp", "failover", *words.split(), "--socket", "/nonexistent"])
    with pytest.raises(SystemExit) as end:
        main()
    assert end.value.code == 2
    assert error in " ".join(capsys.readouterr().err.split())
