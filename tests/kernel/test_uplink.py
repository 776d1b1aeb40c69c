"""The VLANs on the interface of `dhcp_address` keep working. The kernel of the host may have no VLANs."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path

import pytest

from pyvrrp.extensions.dhcp.uplink import Uplink, restore
from pyvrrp.kernel.saved_settings import SavedSettings
from tests.topology.helpers.net import Net, inside

pytestmark = [pytest.mark.uml, pytest.mark.root]

SHARED = "52:54:00:12:34:56"


@pytest.mark.parametrize("own", ["02:00:00:00:00:01", SHARED], ids=["second router", "first router"])
def test_no_vlan_has_the_shared_mac_address(own: str, tmp_path: Path) -> None:
    with closing(Net()) as net:
        host, saved = net.switch, SavedSettings(str(tmp_path))

        def links() -> dict[str, dict[str, str]]:
            return {link["ifname"]: link for link in json.loads(host.run("ip", "-json", "link"))}

        host.run_ip(f"link add eth1 address {own} type veth", "link add link eth1 name early type vlan id 10")
        with inside(host.namespace), closing(Uplink("eth1", bytes.fromhex("525400123456"), saved)) as port:
            port.prepare(use=True)
            host.run_ip("link add link eth1 name late type vlan id 11")
            port.prepare(use=True)
            found = links()
            restore(saved)
        assert found["eth1"]["address"] == SHARED
        for name in ("early", "late"):
            assert found[name]["address"] != SHARED
            assert own in (SHARED, found[name]["address"])
        found = links()
        assert {found[name]["address"] for name in ("eth1", "early", "late")} == {own}
        assert "UP" in found["eth1"]["flags"], "the VLANs need it"
