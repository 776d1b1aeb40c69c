"""While nothing changes, no event loop makes a request that can wait for the kernel's network lock.

Which requests wait depends on the kernel, so this allows only those that never do. tests/kernel/test_network_lock.py
holds the lock.
"""

from __future__ import annotations

import re
import subprocess

import pytest

from tests.topology.helpers.lab import Lab
from tests.topology.helpers.polling_site import METRICS, start_polling_master

pytestmark = pytest.mark.root

SECONDS = 4
"""Each poll repeats within this time."""
NEVER_WAITS = re.compile(
    r"nlmsg_type=(RTM_GETROUTE|RTM_GETNETCONF), nlmsg_flags=NLM_F_REQUEST(\|NLM_F_ACK)?,"
    r"|ioctl\(\d+, (SIOCGIFINDEX|SIOCGIFNAME|SIOCGIFHWADDR|SIOCGIFFLAGS),"
    r"|nlmsg_type=(nlctrl|IPVS),"
)
MAY_WAIT = re.compile(r'nlmsg_type=|ioctl\(\d+, SIOC|_MEMBERSHIP|_GROUP,|"/sys/class/net|"/proc/sys/net.*O_WRONLY')


def test_quiet_processes_do_not_wait_for_the_network_lock(lab: Lab) -> None:
    start_polling_master(lab)
    daemon, host, trace = lab.daemons["d1"], lab.hosts["d1"], lab.directory / "trace"
    workers = daemon.worker_pids()
    pids = {"supervisor": daemon.pid} | {role: workers[role] for role in ("vrrp", "checkers", "bfd")}
    # Without -f, strace sees only the first thread of each process, which runs the event loop.
    command = ["strace", "-qq", "-o", str(trace), "-e", "trace=sendto,sendmsg,ioctl,setsockopt,openat"]
    with subprocess.Popen(host.command(*command, *(f"--attach={pid}" for pid in pids.values()))) as strace:
        try:
            lab.until(lambda: trace.exists() and trace.read_text(), what="strace has attached")
            daemon.show()
            assert "pyvrrp_kernel_table_entries" in host.run("curl", "-fsS", METRICS)
            lab.holds_for(lambda: strace.poll() is None, seconds=SECONDS, what="strace runs")
        finally:
            strace.terminate()
    lines = trace.read_text().splitlines()
    for role, pid in pids.items():
        calls = [line for line in lines if line.startswith(f"{pid} ")]
        assert calls, f"strace has seen the {role}"
        assert [call for call in calls if MAY_WAIT.search(call) and not NEVER_WAITS.search(call)] == [], role
