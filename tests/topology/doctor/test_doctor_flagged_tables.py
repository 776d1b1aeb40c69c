"""`pyvrrp doctor` reads a firewall that has tables with flags, which nft 1.0.6 cannot list as JSON."""

from __future__ import annotations

from contextlib import closing

import pytest

from pyvrrp.extensions.dhcp.silence import silence
from tests.topology.helpers.findings import NFT, conf, doctor, of
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root
DORMANT = "table ip off { flags dormant; chain in { type filter hook input priority 0; policy drop; }; }"


def test_the_table_of_a_backup_and_a_dormant_table_hide_no_other(lab: Lab) -> None:
    host, file = lab.hosts["d1"], conf(lab.directory, instance())

    def about_the_firewall() -> list[str]:
        found = of(doctor(host, file, "--listen", "0"), "firewall", "unread")
        return [finding["message"] for finding in found if "firewall" in finding["message"]]

    host.run_ip("link add uplink type veth peer name modem")
    with inside(host.namespace):
        owner = silence("uplink")
    with closing(owner):
        assert about_the_firewall() == []
        host.run("nft", DORMANT)
        assert about_the_firewall() == []
        host.run("nft", NFT)
        found = about_the_firewall()
    assert found
    assert all("table inet f" in message for message in found)
