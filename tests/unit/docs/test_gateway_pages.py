"""A gateway of the manual still forwards after a reboot."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

DOCS = Path(__file__).parents[3] / "docs"


@pytest.mark.parametrize("page", ["gateways.md", "internet-connection.md"])
def test_the_commands_save_forwarding_for_both_ip_versions(page: str) -> None:
    saved = re.findall(r"sysctl -w (.*) \| tee -a /etc/sysctl\.d/", (DOCS / page).read_text())
    assert set(" ".join(saved).split()) == {"net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1"}
