"""After a pause of the master, each connection either works, or has ended on both sides."""

from __future__ import annotations

import signal
from contextlib import ExitStack

import pytest

from tests.topology.helpers.lab import VIP, Lab
from tests.topology.helpers.routed_network import VIP_6
from tests.topology.helpers.waiting_clients import WaitingSite, is_established

pytestmark = pytest.mark.root

RETURNING = [(vip, port) for vip in (VIP, VIP_6) for port in range(890, 901)]
"""Many, because the random sequence numbers of a connection decide what a firewall accepts."""


@pytest.mark.parametrize("has_firewalls", [True, pytest.param(False, marks=pytest.mark.release)])
def test_a_pause_of_the_master(lab: Lab, has_firewalls: bool) -> None:
    with ExitStack() as stack:
        site = WaitingSite(lab, stack)
        if has_firewalls:
            site.use_nat_and_firewalls()
        site.start()
        leaving = [site.connect(vip) for vip in (VIP, VIP_6)]
        returning = [site.connect(vip, client_port=port) for vip, port in RETURNING]
        unreached = [site.connect(vip, client_port=901) for vip in (VIP, VIP_6)]
        site.until_listed("d1", len(leaving + returning + unreached))
        site.stay_open(*returning, seconds=3)  # only a socket from before the last two reports is certainly old
        site.network.filter_on_switch(f"iifname {site.network.port('d2')} tcp dport 901 drop")

        lab.net.switch.run_ip(f"link set dev {site.network.port('d1')} nomaster")
        lab.hosts["d1"].signal_all(signal.SIGSTOP)
        site.until_reset(*leaving, *returning)
        for waiter in returning:
            waiter.client.close()
        on_backup = [site.connect(vip, server="d2", client_port=port) for vip, port in RETURNING]
        lab.hosts["d1"].signal_all(signal.SIGCONT)
        lab.net.switch.run_ip(f"link set dev {site.network.port('d1')} master br0")

        site.until_closed(*leaving, *returning, *on_backup)
        site.until_reset(*on_backup)
        closed = f"closed {len(RETURNING)} sockets of local programs, because another director had the VIP"
        lab.until_logged("d1", closed)
        assert all(is_established(waiter.server) and waiter.works() for waiter in unreached)
