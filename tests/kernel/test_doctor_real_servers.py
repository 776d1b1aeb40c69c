"""`pyvrrp doctor` names the real servers that a real client does not reach, and no others."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.kernel.helpers.traffic_bed import DIRECTORS, FAMILIES, NAMES, VIP, TrafficBed, pool, public, virtual
from tests.topology.helpers.daemons import BIN

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 25
RELEASE = pytest.mark.release


@pytest.fixture
def bed(tmp_path: Path) -> Iterator[TrafficBed]:
    with closing(TrafficBed(tmp_path, directors=2)) as bed:
        yield bed


def start(bed: TrafficBed, method: str, family: str = "inet", *, name: str = "d1", more: str = "") -> None:
    servers = pool(method=method, family=family, more="TCP_CHECK {\n}")
    text = f"vrrp_instance web {{\ninterface eth0\nvirtual_router_id 7\npriority {200 - DIRECTORS[name]}\nversion 3\n"
    text += f"advert_int 0.5\ndown_timer_adverts {3 if name == 'd1' else 100}\n"
    text += f"virtual_ipaddress {{\n{FAMILIES[family]}{' preferred_lft 0' * (family == 'inet6')}\n}}\n}}\n"
    bed.start(text + virtual(servers, family=family, method=method, more=more), name)
    bed.until(lambda: bed.directors["d1"].holds(FAMILIES[family]) and len(bed.table(name)) == 4, what="d1 balances")


def about_servers(bed: TrafficBed, director: str = "d1") -> list[str]:
    """What doctor says about real servers and the port, with the severity."""
    arguments = "doctor", "--json", "--listen", "0.1", str(bed.daemons[director].conf)
    command = bed.directors[director].command(str(BIN / "pyvrrp"), *arguments)
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stdout, done.stderr
    report = json.loads(done.stdout)
    checks = ("real-server-answers", "port-refused", "port-silent")
    found = [f"{one['severity']}: {one['message']}" for one in report["findings"] if one["check"] in checks]
    return found + [text for text in report["not_tested"] if "is served by" in text]


@pytest.mark.parametrize(
    ("method", "family"),
    [
        ("DR", "inet"),
        pytest.param("DR", "inet6", marks=RELEASE),
        *(pytest.param(method, family, marks=RELEASE) for method in ("ipip", "gre", "gue") for family in FAMILIES),
    ],
)
def test_the_master_names_the_server_without_the_vip(bed: TrafficBed, method: str, family: str) -> None:
    """That doctor names no other server shows that it gets the answers of healthy ones."""
    bed.answer_through(method)
    vip = FAMILIES[family]
    bed.servers["rs2"].run_ip(f"address del {vip}/{32 if family == 'inet' else 128} dev lo")
    start(bed, method, family)
    service = f"{vip}:80" if family == "inet" else f"[{vip}]:80"
    expected = f"problem: the real server {public('rs2', family)} is up, but does not answer on {service}"
    assert about_servers(bed) == [expected]
    assert sorted(bed.asked(3, family)) == ["-", "rs1", "rs3"]


@RELEASE
@pytest.mark.parametrize("method", ["DR", "ipip", "NAT"])
def test_a_healthy_pool_has_no_finding(bed: TrafficBed, method: str) -> None:
    bed.answer_through(method)
    for name in DIRECTORS:
        start(bed, method, name=name)
    assert [about_servers(bed, name) for name in DIRECTORS] == [[], []]
    assert sorted(bed.asked(3)) == list(NAMES)


@RELEASE
def test_the_backup_names_a_server_that_sends_the_packets_back(bed: TrafficBed) -> None:
    """The master then passes doctor's packet to a working server, which answers."""
    bed.answer_through("DR")
    bed.servers["rs2"].run_ip(f"address del {VIP}/32 dev lo")
    bed.servers["rs2"].set_sysctls("net.ipv4.ip_forward=1", "net.ipv4.conf.all.send_redirects=0")
    for name in DIRECTORS:
        start(bed, "DR", name=name, more="persistence_timeout 60")
    expected = f"problem: the real server {public('rs2')} is up, but does not answer on {VIP}:80"
    assert about_servers(bed, "d2") == [expected]
