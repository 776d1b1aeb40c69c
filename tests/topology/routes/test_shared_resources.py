"""Two instances with the same route, address and rule: if one fails, the other keeps them."""

from __future__ import annotations

import pytest

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import VIP_2, Lab, instance
from tests.topology.helpers.net import monitored

pytestmark = pytest.mark.root

SHARED = """
virtual_ipaddress_excluded {
    10.9.9.9/32 dev eth0
}
virtual_routes {
    203.0.113.0/24 via 192.0.2.2 dev eth0
}
virtual_rules {
    from 10.9.9.9 table 100 preference 4711
}
"""


def test_a_failed_instance_keeps_what_another_master_needs(lab: Lab) -> None:
    flag = lab.directory / "fit"
    flag.touch()
    script = f'vrrp_script fit {{\nscript "/usr/bin/test -e {flag}"\ninterval 1\ntimeout 60\n}}\n'
    one = instance("A", vrid=5, more=f"track_script {{\nfit\n}}\n{SHARED}")
    two = instance("B", vrid=6, vips=(f"{VIP_2}/24",), more=SHARED)
    host = lab.hosts["d1"]

    def present() -> list[bool]:
        return [
            "10.9.9.9/32" in host.run("ip", "addr", "show", "dev", "eth0"),
            "203.0.113.0/24" in host.run("ip", "route"),
            "4711:" in host.run("ip", "rule"),
        ]

    lab.start("d1", OURS, script, one, two)
    lab.until(lambda: lab.holders() == lab.holders(VIP_2) == ["d1"], what="both are MASTER")
    lab.until(lambda: all(present()), what="everything is there")
    with monitored(host, "address", "route", "rule") as changes:
        flag.unlink()
        lab.until(lambda: not lab.holders(), what="A has failed")
        lab.holds_for(lambda: all(present()), seconds=0.5, what="B has everything")
    assert not [line for line in changes if "10.9.9.9" in line or "203.0.113.0" in line or "4711" in line]
    assert "by another program" not in lab.daemons["d1"].log()
    lab.stop("d1")
    assert not any(present())
