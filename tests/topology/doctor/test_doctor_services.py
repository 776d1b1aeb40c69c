"""`pyvrrp doctor` beside the real HAProxy, and beside a daemon that runs a check script."""

from __future__ import annotations

import shutil
import socket
from contextlib import suppress
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.findings import conf, doctor, of, repair
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import inside

HAPROXY = shutil.which("haproxy", path="/usr/sbin:/usr/bin")
pytestmark = [pytest.mark.root, pytest.mark.skipif(HAPROXY is None, reason="needs haproxy")]


def test_a_closed_port_and_a_wrong_address(lab: Lab, tmp_path: Path) -> None:
    host, settings = lab.hosts["d1"], tmp_path / "haproxy.cfg"
    settings.write_text(f"global\n maxconn 9\nfrontend web\n bind :80\n bind {lab.address('d1')}:443\n")
    host.add_address("eth0", f"{VIP}/24")
    host.run("sh", "-c", f"{HAPROXY} -D -f {settings} >/dev/null 2>&1")  # the lab ends it
    host.run("iptables", "-A", "INPUT", "-p", "tcp", "--dport", "80", "-j", "REJECT", "--reject-with", "tcp-reset")
    tracking = instance().replace("virtual_ipaddress", "track_process {\nlb\n}\nvirtual_ipaddress")
    path = conf(tmp_path, "vrrp_track_process lb {\nprocess haproxy\n}\n", tracking)

    def is_served() -> bool:
        with inside(lab.hosts["d2"].namespace), suppress(OSError), socket.create_connection((VIP, 80), 10):
            return True
        return False

    found = doctor(host, path, "--listen", "0")
    assert [finding["message"] for finding in of(found, "service-address", "firewall")] == [
        f"the firewall drops TCP port 80 of {VIP} (chain INPUT of table ip filter)",
        f"haproxy listens on {lab.address('d1')}:443 only, not on the VIP {VIP}",
    ]
    assert not is_served()
    repair(host, of(found, "firewall"))
    assert is_served()


def test_the_shell_error_of_a_check_that_succeeds(lab: Lab) -> None:
    script = """vrrp_script chk {\nscript "/bin/sh -c 'no-such-command; test -e /'"\n}\n"""
    lab.start("d1", OURS, script + instance().replace("virtual_ipaddress", "track_script {\nchk\n}\nvirtual_ipaddress"))
    lab.until_master("d1")
    (found,) = of(doctor(lab.hosts["d1"], "--listen", "0"), "script-error")
    assert "no-such-command" in found["message"]
