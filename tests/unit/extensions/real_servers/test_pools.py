"""What `pyvrrp drain` says about the pool of a server."""

from __future__ import annotations

import pytest

from tests.unit.extensions.real_servers.helpers.simulated_site import VIP, A, B, SimulatedSite, pool


@pytest.mark.parametrize("unless_last", [False, True])
@pytest.mark.parametrize(("machine", "warns"), [(A, False), (B, True)])
def test_a_drained_sorry_server_still_gets_clients(
    monkeypatch: pytest.MonkeyPatch, machine: str, warns: bool, unless_last: bool
) -> None:
    site = SimulatedSite(monkeypatch, pool(A, B, lines=f"sorry_server {B} 80"))

    async def story() -> None:
        status, said = await site.drain(site.directors[0], machine, unless_last=unless_last)
        assert status == 0
        assert (f"{machine}:80 is also the sorry server of {VIP}:80" in said) is warns, said

    site.run(story())
