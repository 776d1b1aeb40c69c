"""Finding a real server by its name, among packed servers and single ones."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp import api
from pyvrrp.extensions.real_servers.lookup import find
from pyvrrp.model.config import Config
from pyvrrp.model.packed_servers import ServerPattern


@pytest.fixture
def config(tmp_path: Path) -> Config:
    def pool(vip: str, servers: list[str]) -> str:
        blocks = "".join(f"real_server {server} {{\n}}\n" for server in servers)
        return f"virtual_server {vip} 80 {{\nprotocol TCP\nlb_kind NAT\n{blocks}}}\n"

    pools = [pool(f"192.0.2.{n}", [f"10.0.{n}.{last} 80" for last in range(1, 101)]) for n in range(1, 11)]
    pools.append(pool("192.0.2.99", ["10.0.3.7 81"]))
    pools.append(pool("2001:db8::1", [f"fd00::{last} 80" for last in range(1, 101)]))
    (tmp_path / "keepalived.conf").write_text("".join(pools))
    return api.read_config(tmp_path / "keepalived.conf")


@pytest.mark.parametrize(
    ("name", "found"),
    [
        ("10.0.3.7:80", ["10.0.3.7:80"]),
        ("10.0.3.7", ["10.0.3.7:80", "10.0.3.7:81"]),
        ("[fd00::7]:80", ["[fd00::7]:80"]),
        ("fd00::7", ["[fd00::7]:80"]),
        ("10.0.3.7:82", []),
        ("::a00:307", []),
        ("web", []),
    ],
)
def test_a_name_or_an_address_finds_its_servers(config: Config, name: str, found: list[str]) -> None:
    assert [str(real.endpoint) for _, real in find(config, name, None)] == found


def test_the_servers_of_other_pools_are_not_made(config: Config, monkeypatch: pytest.MonkeyPatch) -> None:
    made, make = [], ServerPattern.at
    monkeypatch.setattr(ServerPattern, "at", lambda self, endpoint: made.append(endpoint) or make(self, endpoint))
    assert len(list(find(config, "10.0.3.7:80", None))) == 1
    assert len(made) == 101, "only two pools have this address"
