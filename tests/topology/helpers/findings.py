"""Runs `pyvrrp doctor` for a host of the lab, and the commands that it prints."""

from __future__ import annotations

import io
import json
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.cli.parser import app
from tests.topology.helpers.net import Host

Finding = dict[str, str]


def report(host: Host, *arguments: str) -> dict[str, Any]:
    """Run the command in this process, because a new one takes longer than the command."""
    output = io.StringIO()
    with redirect_stdout(output), pytest.raises(SystemExit) as end:
        app(["doctor", "--json", "--netns", host.namespace, *arguments])
    whole: dict[str, Any] = json.loads(output.getvalue())
    assert whole["status"] == end.value.code
    assert whole["status"] == any(finding["severity"] != "notice" for finding in whole["findings"])
    return whole


def doctor(host: Host, *arguments: str) -> list[Finding]:
    found: list[Finding] = report(host, *arguments)["findings"]
    return found


def of(findings: list[Finding], *checks: str) -> list[Finding]:
    return [finding for finding in findings if finding["check"] in checks]


def repair(host: Host, findings: list[Finding]) -> None:
    """Run the printed commands."""
    for finding in findings:
        # Settings that last a restart must not get into this machine's own directory.
        host.run("sh", "-c", f"mount -t tmpfs tmpfs /etc/sysctl.d; {finding['command']}")


def conf(directory: Path, *blocks: str) -> str:
    path = directory / "doctor.conf"
    path.write_text("".join(blocks))
    return str(path)


NFT = (
    "add table inet f; add chain inet f in { type filter hook input priority 0; policy drop; };"
    " add rule inet f in icmp type echo-request accept; add rule inet f in ip saddr 203.0.113.7 accept"
)
"""It drops VRRP, but accepts pings and an administrator."""
