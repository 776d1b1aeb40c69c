"""libnftables in a process that gets signals."""

from __future__ import annotations

import subprocess
import sys

import pytest

pytestmark = pytest.mark.root

CHANGES_WITH_SIGNALS = """
import signal
from pyvrrp.kernel.netfilter.nftables import LinuxFirewall

firewall = LinuxFirewall()
signal.signal(signal.SIGALRM, lambda *_: None)
blocked = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGHUP}) | {signal.SIGHUP}
for number in range(5000):
    signal.setitimer(signal.ITIMER_REAL, (1 + number % 200) / 1e6)
    firewall.apply("add table ip test")
signal.setitimer(signal.ITIMER_REAL, 0)
assert signal.pthread_sigmask(signal.SIG_BLOCK, ()) == blocked
"""


def test_a_signal_does_not_interrupt_a_change() -> None:
    """The daemon gets SIGCHLD whenever a script or a child process ends."""
    command = ["unshare", "--net", sys.executable, "-c", CHANGES_WITH_SIGNALS]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
