"""The examples of docs/api.md run after an installation of the Debian package, with the Python that the page names."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from tests.packaging.helpers.system_copy import run_in_copy
from tests.releases import ROOT

pytestmark = pytest.mark.release

PAGE = (ROOT / "docs/api.md").read_text()
START_A_PAIR = """
exec >/tmp/results
wait_for() { timeout 100 sh -c "until pyvrrp show | grep -q '$1'; do sleep 0.5; done"; }
cd /tmp
dpkg --force-unsafe-io -i /tmp/files/pyvrrp_*.deb >&2
rm -rf /var/lib/pyvrrp/*
cat >/etc/keepalived/keepalived.conf <<END
vrrp_instance VI_1 {
    interface eth0
    virtual_router_id 7
    priority 150
    keep_connections
    preempt_delay 1
    virtual_ipaddress {
        192.0.2.10/24
    }
}
END
sed 's/eth0/peer/; s/150/100/' /etc/keepalived/keepalived.conf >second.conf
pyvrrpd --log-file=/tmp/daemon1.log
unshare --net --mount --propagation unchanged sh -ec '
    mount -t tmpfs run /run; mount -t tmpfs state /var/lib
    nsenter --target 1 --net ip link set peer netns $$
    ip link set lo up; ip link set peer up; ip address add 192.0.2.2/24 dev peer
    pyvrrpd -f /tmp/second.conf --log-file=/tmp/daemon2.log'
"""
UNTIL_READY = "wait_for '192.0.2.2 would take over'"


@pytest.mark.root
@pytest.mark.timeout(600)
def test_the_examples_run_with_the_python_of_the_package(package: Path, tmp_path: Path) -> None:
    (command,) = re.findall(r"`(\S+ example.py)`", PAGE)
    (pydoc,) = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)
    (printed,) = re.findall(r"it prints:\n\n```\n(.*?)```", PAGE, re.DOTALL)
    read, hand_over, drain, replay = (
        f"echo {shlex.quote(code)} >example.py; {command}"
        for code in re.findall(r"```python\n(.*?)```", PAGE, re.DOTALL)
    )
    steps = (
        *(START_A_PAIR, UNTIL_READY, read),
        *("pyvrrp record start vrrp.recording >&2", hand_over, "pyvrrp record stop >&2"),
        *(UNTIL_READY, drain, replay, pydoc),
        "cat /tmp/daemon*.log >&2; set +x; echo RESULTS >&2; cat /tmp/results >&2",
    )
    output = run_in_copy("\n".join(steps), tmp_path / "copy", files=package).rpartition("RESULTS\n")[2]
    assert output.startswith(f"{printed}192.0.2.2\nfinished\n")
    assert "from MASTER to BACKUP" in output
    assert "class InstanceSnapshot" in output
