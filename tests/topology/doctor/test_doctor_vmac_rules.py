"""`pyvrrp doctor` and `use_vmac` with the firewalls that the manual prints for gateways."""

from __future__ import annotations

import re

import pytest

from tests.releases import ROOT
from tests.topology.helpers.findings import Finding, conf, doctor, of, repair
from tests.topology.helpers.lab import VIP, VIP_2, Lab, instance

pytestmark = pytest.mark.root


@pytest.mark.parametrize("page", ["gateways.md", "internet-connection.md"])
def test_the_command_adds_the_forward_rule_for_the_vmac_device(lab: Lab, page: str) -> None:
    (rules,) = re.findall(r"```nft\n(.*?)```", (ROOT / "docs" / page).read_text(), re.DOTALL)
    gateway = instance(more="use_vmac", vips=(f"{VIP}/24", f"{VIP_2}/24 dev eth1"))
    host, file = lab.hosts["d1"], conf(lab.directory, gateway)
    host.run_ip("link add eth1 type veth peer name provider")
    host.set_sysctls("net.ipv4.ip_forward=1")
    host.run("nft", rules)

    def about_forwarding() -> list[Finding]:
        found = of(doctor(host, file, "--listen", "0"), "firewall")
        return [finding for finding in found if "chain forward" in finding["message"]]

    (problem,) = about_forwarding()
    assert problem["severity"] == "problem"
    repair(host, [problem])
    assert 'iifname "vrrp.51" oifname "eth1" accept' in host.run("nft", "list", "ruleset")
    assert about_forwarding() == []
