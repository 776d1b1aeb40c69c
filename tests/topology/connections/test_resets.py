"""With `reset_broken_connections`, clients that only wait learn of a takeover. `test_resets_harm.py` has what must
survive, and `test_resets_real_clients.py` has real programs."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.topology.helpers.commands import events, restart, until_reloaded
from tests.topology.helpers.gateways import helper
from tests.topology.helpers.lab import CALM, VIP, Lab, instance
from tests.topology.helpers.routed_network import VIP_6
from tests.topology.helpers.waiting_clients import CROSSED_PRIORITIES, KEYWORD, WaitingSite, is_established

pytestmark = pytest.mark.root

THREE = pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)
OTHER_VIP = "192.0.2.101"


@pytest.fixture
def site(lab: Lab) -> Iterator[WaitingSite]:
    with ExitStack() as stack:
        yield WaitingSite(lab, stack)


def test_a_power_loss_with_nat_and_strict_firewalls(site: WaitingSite, lab: Lab) -> None:
    site.use_nat_and_firewalls()
    site.start()
    # What conntrack does with a tickle can depend on the random sequence numbers of the connection.
    waiters = [site.connect(vip, client=client) for vip in 10 * (VIP, VIP_6) for client in (None, lab.hosts["d2"])]
    site.until_listed("d1", 40)
    assert "40 listed for the next master" in site.command("d1", "show", "web")
    site.network.power_off("d1")
    site.until_reset(*waiters)
    told = "sent tickle ACKs for 40 broken connections"
    lab.until(lambda: told in site.command("d2", "show"), what="show has the number")
    lab.until(lambda: told in str(events(lab.daemons["d2"])), what="the events have the number")


@pytest.mark.parametrize(
    "cause", ["stop", *(pytest.param(cause, marks=pytest.mark.release) for cause in ("failover", "fault", "cable"))]
)
def test_both_ends_of_the_newest_connections_are_told(site: WaitingSite, lab: Lab, cause: str) -> None:
    fault = lab.directory / "d1.fault"
    site.use_nat_and_firewalls()
    site.start("track_file {\nfault weight 0\n}", f"track_file fault {{\nfile {lab.directory}/NAME.fault\n}}\n")
    waiters = [site.connect(vip, client=client) for vip in (VIP, VIP_6) for client in (None, lab.hosts["d2"])]
    lab.hosts["d1"].run("nft", "insert rule inet strict input iif lo accept")
    # With IPv4, this client connects from the own address of d1, and with IPv6 from the VIP.
    waiters += [site.connect(vip, client=lab.hosts["d1"]) for vip in (VIP, VIP_6)]
    match cause:
        case "stop":
            lab.stop("d1")
        case "failover":
            site.command("d1", "failover")
        case "fault":
            fault.write_text("1\n")
        case "cable":
            site.until_listed("d1", 7)
            lab.set_cable("d1", up=False)
    site.until_reset(*waiters)
    site.until_closed(*waiters)
    lab.until_logged("d1", " sockets of local programs, because the VIP is gone")


@pytest.mark.release
def test_a_program_that_closes_its_socket_after_the_vip_has_gone(site: WaitingSite, lab: Lab) -> None:
    """A notify script stops it. With unread data, the kernel forgets the socket at once, and cannot send its reset."""
    site.start()
    waiter = site.connect()
    waiter.client.send(b"unread")
    site.until_listed("d1", 1)
    lab.kill("d2")
    lab.set_cable("d1", up=False)
    lab.until(lambda: lab.holders() == [], what="the VIP is gone")
    waiter.server.close()
    lab.set_cable("d1", up=True)
    site.until_reset(waiter)


@pytest.mark.release
def test_the_clients_are_told_if_the_vip_returns_late(site: WaitingSite, lab: Lab) -> None:
    site.use_nat_and_firewalls()
    site.start()
    waiters = site.connect_both()
    lab.stop("d2")
    lab.set_cable("d1", up=False)
    site.until_closed(*waiters)
    assert all(is_established(waiter.client) for waiter in waiters)
    lab.set_cable("d1", up=True)
    site.until_reset(*waiters)


@THREE
def test_the_link_has_another_master_than_the_vip(site: WaitingSite, lab: Lab) -> None:
    """The list goes from d2 through d1 to d3."""

    def other(priority: int) -> str:
        return instance("other", vrid=52, priority=priority, interval=CALM, vips=(f"{OTHER_VIP}/24",))

    site.start_files(*(site.conf(name) + other(priority) for name, priority in CROSSED_PRIORITIES.items()))
    lab.until_master("d2", OTHER_VIP, lasting=1)
    stays, breaks = site.connect(), site.connect(OTHER_VIP, server="d2")
    site.until_listed("d2", 1)
    site.network.power_off("d2")
    site.until_reset(breaks)
    lab.until_logged("d3", "sent tickle ACKs for 1 broken connection")
    assert stays.works()


@THREE
@pytest.mark.release
def test_two_takeovers_in_a_row_with_virtual_macs(site: WaitingSite) -> None:
    site.start("use_vmac")
    for master in ("d1", "d2"):
        site.lab.until(lambda name=master: site.lab.hosts[name].holds(VIP), what=f"{master} has the VIP")
        waiters = site.connect_both(master)
        site.network.power_off(master)
        site.until_reset(*waiters)


@pytest.mark.release
def test_a_link_local_vip(site: WaitingSite, lab: Lab) -> None:
    site.start_files(*(site.conf(name).replace(VIP_6, "fe80::100") for name in lab.hosts))
    waiter = site.connect(f"fe80::100%{site.network.router.index('eth0')}", client=site.network.router)
    site.until_listed("d1", 1)
    site.network.power_off("d1")
    site.until_reset(waiter)


@pytest.mark.release
def test_the_keyword_comes_by_a_reload_and_survives_new_processes(site: WaitingSite, lab: Lab) -> None:
    site.start_files(*(site.conf(name).replace(KEYWORD, "") for name in lab.hosts))
    waiters = [site.connect(), site.connect(VIP_6)]
    for name in lab.hosts:
        lab.reload(name, site.conf(name))
        until_reloaded(lab, name)
    site.until_listed("d1", 2)
    restart(lab, name="d1")
    crashed = helper(lab, "d2")
    os.kill(crashed, signal.SIGKILL)
    lab.until(lambda: crashed not in lab.hosts["d2"].processes(), what="the helper has ended")
    lab.until(
        lambda: site.resets("d2").has_partner and site.resets("d1").listed == 2, lasting=6, what="d2 has the list"
    )
    site.network.power_off("d1")
    site.until_reset(*waiters)


@pytest.mark.release
def test_a_client_that_is_gone_leaves_nothing_in_the_firewall(site: WaitingSite, lab: Lab) -> None:
    def has_entry() -> bool:
        return "dport=7000" in lab.hosts["d2"].read_net("nf_conntrack")

    site.use_nat_and_firewalls()
    site.start()
    site.connect_both()
    site.network.filter_on_router("prerouting", "tcp sport 7000 drop")
    site.network.power_off("d1")
    lab.until(has_entry, what="d2 waits for the answers")
    lab.until(lambda: not has_entry(), within=60, what="d2 has removed the entries")


@pytest.mark.release
def test_a_refused_packet_is_reported(site: WaitingSite, lab: Lab) -> None:
    site.start()
    site.connect_both()
    lab.hosts["d2"].run_ip("route delete default")
    site.network.power_off("d1")
    lab.until_logged("d2", "cannot send a packet to the client 198.51.100.100: Network is unreachable")
    lab.until(lambda: site.resets("d2").told == 1, what="only the client with IPv6 counts")
    assert "Network is unreachable" in " ".join(site.command("d2", "show", "web").split())
