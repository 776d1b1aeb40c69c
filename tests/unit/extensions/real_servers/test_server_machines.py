"""`pyvrrp server` with an address without a port changes all ports of that machine."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.extensions.real_servers.server_command import run
from pyvrrp.model.config import Config
from pyvrrp.observe.control import BadRequestError
from tests.unit.daemon.commands.helpers.running import Running

VIP = "192.0.2.10"
SITE = {80: "1:8080 2:8080", 443: "1:8443 2:8443"}
"""The real servers of each port, without the `10.0.0.` of their addresses."""


def director(directory: Path, pools: dict[int, str], scheduler: str = "wrr") -> Running:
    running = Running(directory, None)
    lines = []
    for port, servers in pools.items():
        lines += [f"virtual_server {VIP} {port} {{", f"lb_algo {scheduler}", "lb_kind NAT", "protocol TCP"]
        for server in servers.split():
            lines += [f"real_server 10.0.0.{server.replace(':', ' ')} {{", "TCP_CHECK {", "}", "}"]
        lines.append("}")
    running.start("\n".join([*lines, "include pyvrrp-servers.conf\n"]))
    return running


def command(running: Running, action: str, server: str, weight: int = 1, limit: str | None = VIP) -> Any:
    arguments = {"action": action, "server": server, "weight": weight, "virtual_server": limit, "save": True}
    return asyncio.run(run(running, arguments))


def serving(config: Config) -> dict[int, str]:
    """The servers with a weight, in the form of SITE."""
    return {
        virtual.key.endpoint.port: " ".join(
            str(real.endpoint).removeprefix("10.0.0.") for real in virtual.real_servers if real.weight
        )
        for virtual in config.virtual_servers
    }


@pytest.mark.parametrize(
    ("pools", "words", "expected"),
    [
        (SITE, ("add", "10.0.0.3"), {80: "1:8080 2:8080 3:8080", 443: "1:8443 2:8443 3:8443"}),
        (SITE, ("add", "10.0.0.3", 1, f"{VIP}:443"), {80: "1:8080 2:8080", 443: "1:8443 2:8443 3:8443"}),
        (SITE | {443: "1:8443"}, ("add", "10.0.0.2"), SITE),
        (SITE, ("remove", "10.0.0.2", 0, None), {80: "1:8080", 443: "1:8443"}),
        (SITE, ("weight", "10.0.0.1", 0, None), {80: "2:8080", 443: "2:8443"}),
        (SITE, ("weight", "10.0.0.1", 0, f"{VIP}:80"), {80: "2:8080", 443: "1:8443 2:8443"}),
        (SITE, ("remove", "10.0.0.1:8080"), {80: "2:8080", 443: "1:8443 2:8443"}),
        ({80: "1:8001 1:8002 2:8001"}, ("remove", "10.0.0.1"), {80: "2:8001"}),
    ],
)
def test_changes(tmp_path: Path, pools: dict[int, str], words: tuple[Any, ...], expected: dict[int, str]) -> None:
    running = director(tmp_path, pools)
    result = command(running, *words)
    assert serving(running.config) == expected
    assert serving(running.read_new()[0].config) == expected, "a reload keeps the change"
    assert len(result["virtual_servers"]) == sum(pools[port] != expected[port] for port in pools)


@pytest.mark.parametrize(
    ("pools", "words", "message"),
    [
        (SITE, ("add", "10.0.0.2"), "is a real server of .* already"),
        (SITE, ("add", "10.0.0.3:8080"), "several virtual servers"),
        (SITE | {25: "7:25"}, ("add", "10.0.0.3"), "different machines.*Choose one: 192.0.2.10:80, "),
        (SITE | {443: "1:8443 2:8444"}, ("add", "10.0.0.3"), "no common port"),
        (SITE | {443: "1:8443"}, ("remove", "10.0.0.1"), "is the last real server"),
        (SITE, ("remove", "10.0.0.3"), "there is no real server 10.0.0.3"),
    ],
)
def test_a_refusal_changes_no_port(tmp_path: Path, pools: dict[int, str], words: tuple[str, str], message: str) -> None:
    running = director(tmp_path, pools)
    with pytest.raises(BadRequestError, match=message):
        command(running, *words)
    assert serving(running.config) == pools
    assert not running.saved.exists()


def test_a_new_machine_waits_for_the_checks_of_each_port(tmp_path: Path) -> None:
    running = director(tmp_path, SITE)
    assert command(running, "add", "10.0.0.3")["checked_first"]
    checks = [virtual.real_servers[-1].checkers[0] for virtual in running.config.virtual_servers]
    assert [str(check.connect.target) for check in checks] == ["10.0.0.3:8080", "10.0.0.3:8443"]
    assert all(check.timing.alpha for check in checks)


def test_a_warning_names_the_server_of_its_pool(tmp_path: Path) -> None:
    http, https = command(director(tmp_path, SITE, "dh"), "weight", "10.0.0.1", 0)["warnings"]
    assert "10.0.0.1:8080 are refused" in http
    assert "10.0.0.1:8443 are refused" in https
