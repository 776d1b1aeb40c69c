"""The steps of docs/add-a-service.md, as they are printed, while clients are served."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from tests.kernel.helpers.growing_site import NOT_SERVING, SERVERS, VIP, VIP6, WORKSTATION, GrowingSite, steps

pytestmark = [pytest.mark.uml, pytest.mark.root, pytest.mark.release]


@pytest.fixture
def site(tmp_path: Path) -> Iterator[GrowingSite]:
    with ExitStack() as stack:
        site = GrowingSite(tmp_path, stack)
        site.start_pair()
        yield site


def problems(site: GrowingSite, machine: str, arguments: str) -> list[dict[str, Any]]:
    report = json.loads(site.machines.run(machine, f"pyvrrp doctor --json {arguments} || true"))
    return [found for found in report["findings"] if found["severity"] == "problem"]


def test_the_routes_let_nat_and_dr_work_together(tmp_path: Path) -> None:
    """ipvsadm stands in for the daemon, which makes the same change in the kernel."""
    pools = {f"{VIP}:80": ("10.0.0.21", "10.0.0.22"), f"[{VIP6}]:80": ("[2001:db8:1::21]", "[2001:db8:1::22]")}
    servers = [f"-t {pool} -r {server}:80" for pool, members in pools.items() for server in members]
    master = [
        "modprobe ip_vs; sysctl net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1",
        f"ip addr add {VIP}/24 dev eth0; ip addr add {VIP6}/64 dev eth0 nodad",
        "ip addr add 10.0.0.1/24 dev eth1; ip addr add 2001:db8:1::1/64 dev eth1 nodad",
        *(f"ipvsadm -A -t {pool} -s rr" for pool in pools),
        *(f"ipvsadm -a {server} --masquerading" for server in servers),
    ]
    with ExitStack() as stack:
        site = GrowingSite(tmp_path, stack)
        site.play(["director1"], "\n".join(master))
        site.play(SERVERS, "ip route add default via 10.0.0.1; ip route add default via 2001:db8:1::1")
        for vip in (VIP, VIP6):
            site.hold_connections(vip)
        on_servers, on_directors, *_ = steps("From NAT to DR")
        site.play(*on_servers)
        site.play(*on_directors)
        site.play(["director1"], "\n".join(f"ipvsadm -e {server} --gatewaying" for server in servers))

        def counters() -> set[str]:
            table = site.machines.run("director1", "ipvsadm -Ln --stats --exact")
            return set(re.findall(r"-> \S+:80 .*", table))

        for _ in range(2):  # the first change of the counters may be from before the edit
            before = counters()
            site.until(lambda before=before: not counters() & before, "connections with NAT have used each route")
        for pool in pools:
            assert site.ask(f"http://{pool}/") == set(SERVERS)
        assert [visit for visit in site.stop_clients() if visit.error] == []


def test_the_change_to_dr_interrupts_no_client(site: GrowingSite) -> None:
    assert site.follow("Keep the pools in one file").count("nothing changes") == 4, "the script writes what init does"
    site.start_clients(VIP)
    assert "gateway of the real servers" in site.follow("From NAT to DR")
    assert "Masq" not in site.machines.run("director1", "ipvsadm -Ln")
    site.until_more_visits(VIP)
    assert [visit for visit in site.stop_clients() if visit.error] == []

    # Without its rule, the server answers through the director again.
    site.machines.run("web1", f"ip rule delete from {VIP} table 100")
    (found,) = problems(site, "director1", "--listen 0.1")
    assert (found["check"], found["machine"]) == ("answer-route", "the real server 10.0.0.21")
    site.machines.run("web1", found["command"].replace("ROUTER", "10.0.0.254"))
    assert site.ask(f"https://{VIP}/") == set(SERVERS)


def test_a_second_service_and_its_checks(site: GrowingSite) -> None:
    site.start_clients(VIP)
    for section in ("Keep the pools in one file", "A second service", "A check for gRPC"):
        site.follow(section)
    assert site.ask(f"http://{VIP}:9000/") == set(SERVERS)
    assert "10.0.0.2" in site.machines.run("director1", "ipvsadm -Lnc | grep -F 192.0.2.99:")

    site.set_grpc_health("web2", NOT_SERVING)
    table = f"ipvsadm -Sn | grep {VIP}:50051"
    site.until(lambda: "10.0.0.22:50051 -m -w 0" in site.machines.run("director1", table), "web2 gets no gRPC clients")
    assert "10.0.0.21:50051 -m -w 1" in site.machines.run("director1", table)

    for mistake in ("9002 NAT http 9001 /typo 10.0.0.21", "9002 NAT htp 9001 /healthz 10.0.0.21"):
        site.play([WORKSTATION], f"sed -i /9002/d inventory; echo {VIP} {mistake} >>inventory")
        site.play([WORKSTATION], "if sh update-pools; then exit 1; fi")
        assert "9002" not in site.machines.run("director1", "cat /etc/keepalived/pools.conf; ipvsadm -Ln")
    assert [visit for visit in site.stop_clients() if visit.error] == []


def test_ipv6_and_its_change_to_dr_interrupt_no_client(site: GrowingSite) -> None:
    site.follow("Keep the pools in one file")
    site.start_clients(VIP)
    site.follow("IPv6")
    site.start_clients(VIP6)
    site.follow("From NAT to DR")
    assert "Masq" not in site.machines.run("director1", "ipvsadm -Ln")
    for vip in (VIP, VIP6):
        site.until_more_visits(vip)
    assert [visit for visit in site.stop_clients() if visit.error] == []
