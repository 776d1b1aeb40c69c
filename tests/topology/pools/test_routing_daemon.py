"""What `pyvrrp show` learns from BIRD and FRR about announced addresses."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.core.lvs.snapshot import RouteSnapshot
from pyvrrp.tools.routing_daemon import with_routes
from tests.topology.helpers.net import Host, Net
from tests.unit.observe.helpers.example_status import ANNOUNCED, ANNOUNCING
from tests.waiting import until

pytestmark = pytest.mark.root

ADDRESSES = ("192.0.2.10/32", "192.0.2.11/32", "2001:db8::10/128")
BIRD = """
router id 10.0.0.1;
protocol device { scan time 1; }
protocol direct { ipv4; ipv6; interface "lo"; }
protocol ospf v2 inside { ipv4 { import none; export where net = 192.0.2.10/32; }; area 0 { interface "eth0"; }; }
protocol bgp upstream { local 10.0.0.1 as 65001; neighbor 10.0.0.2 as 65002; ipv4 { import none; export all; }; }
"""
FRR = """
router ospf
 ospf router-id 10.0.0.1
 redistribute connected route-map ours
 network 10.0.0.0/24 area 0
route-map ours permit 10
 match ip address prefix-list ours
ip prefix-list ours permit 192.0.2.10/32
router ospf6
 ospf6 router-id 10.0.0.1
 redistribute connected
interface eth0
 ipv6 ospf6 area 0
"""
BGP = """
router bgp 6500{own}
 bgp router-id 10.0.0.{own}
 no bgp ebgp-requires-policy
 neighbor 10.0.0.{other} remote-as 6500{other}
 neighbor 10.0.0.{other} timers connect 1
 address-family ipv4 unicast
  redistribute connected
{more} exit-address-family
"""
NEEDS_FRR = pytest.mark.skipif(not Path("/usr/lib/frr/ospfd").exists(), reason="FRR is not installed")


@pytest.fixture
def net() -> Iterator[Net]:
    with contextlib.closing(Net()) as made:
        made.add_bridge("public")
        yield made


def add_host(net: Net, name: str, address: str) -> Host:
    host = net.add_host(name)
    net.connect(host, "eth0", "public", address)
    return host


@pytest.fixture
def director(net: Net) -> Host:
    """A host that has the first and the last address."""
    host = add_host(net, "director", "10.0.0.1/24")
    for address in ADDRESSES[::2]:
        host.run("ip", "address", "add", address, "dev", "lo")
    return host


def routes(host: Host) -> list[RouteSnapshot | None]:
    assert ANNOUNCING.lvs is not None
    announcements = tuple(replace(ANNOUNCED, address=address, route=None) for address in ADDRESSES)
    namespace = os.stat(f"/run/netns/{host.namespace}").st_ino
    status = replace(
        ANNOUNCING,
        daemon=replace(ANNOUNCING.daemon, net_namespace_id=namespace),
        lvs=replace(ANNOUNCING.lvs, announcements=announcements),
    )
    lvs = with_routes(status).lvs
    assert lvs is not None
    return [announcement.route for announcement in lvs.announcements]


def expected(daemon: str, first: tuple[str, ...], last: tuple[str, ...]) -> list[RouteSnapshot]:
    return [
        RouteSnapshot(daemon=daemon, known=True, sent=first),
        RouteSnapshot(daemon=daemon, known=False),
        RouteSnapshot(daemon=daemon, known=True, sent=last),
    ]


@pytest.mark.skipif(shutil.which("bird") is None, reason="BIRD is not installed")
def test_bird(director: Host, tmp_path: Path) -> None:
    assert routes(director) == [None, None, None]
    (tmp_path / "bird.conf").write_text(BIRD)
    director.run("bird", "-c", str(tmp_path / "bird.conf"), "-s", str(tmp_path / "ctl"), "-P", str(tmp_path / "pid"))
    until(
        lambda: routes(director) == expected("BIRD", ("inside",), ()),
        "the routes",
        describe=lambda: str(routes(director)),
    )


@contextlib.contextmanager
def frr(host: Host, configuration: str, *programs: str) -> Iterator[None]:
    """Run these daemons of FRR."""
    # Their user must reach the directory.
    directory = Path(subprocess.run(["mktemp", "-d"], capture_output=True, text=True, check=True).stdout.strip())
    try:
        directory.chmod(0o755)
        shutil.chown(directory, "frr", "frr")
        (directory / "frr.conf").write_text(configuration)
        places = ["--vty_socket", str(directory), "-z", str(directory / "zserv.api"), "-f", str(directory / "frr.conf")]
        for name in ("zebra", *programs):
            host.run(f"/usr/lib/frr/{name}", "-d", *places, "-i", str(directory / f"{name}.pid"))
        yield
    finally:
        host.kill_all()
        shutil.rmtree(directory)


@NEEDS_FRR
def test_frr(director: Host) -> None:
    with frr(director, FRR, "ospfd", "ospf6d"):
        until(
            lambda: routes(director) == expected("FRR", ("OSPF",), ("OSPF",)),
            "the routes",
            describe=lambda: str(routes(director)),
        )


@pytest.mark.release
@NEEDS_FRR
@pytest.mark.parametrize("several_paths", [False, True])
def test_frr_with_bgp(net: Net, director: Host, several_paths: bool) -> None:
    router = add_host(net, "router", "10.0.0.2/24")
    more = "  neighbor 10.0.0.2 addpath-tx-all-paths\n" if several_paths else ""
    ours, theirs = BGP.format(own=1, other=2, more=more), BGP.format(own=2, other=1, more="")
    with frr(director, ours, "bgpd"), frr(router, theirs, "bgpd"):
        until(
            lambda: routes(director) == expected("FRR", ("BGP to 10.0.0.2",), ()),
            "the routes",
            describe=lambda: str(routes(director)),
        )
