"""`doctor` and `init` advise expire_nodest_conn where it helps, and never where it breaks TCP connections."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_interface
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.core.lvs.failed_servers import GONE
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.tools.diagnosis.facts import SavedSysctl
from pyvrrp.tools.diagnosis.pools.expiry_sysctls import dead_servers, tcp_expiry
from tests.unit.cli.helpers.commands import VIP, init
from tests.unit.config.helpers.files import source
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import ETH0, HOST, web

ENABLE = "sysctl -w net.ipv4.vs.expire_nodest_conn=1 | tee -a /etc/sysctl.d/60-pyvrrp.conf"
INHIBIT = "inhibit_on_failure"
DIRECTOR = replace(HOST, devices={"eth0": replace(ETH0, addresses=(*ETH0.addresses, ip_interface("fd00::1/64")))})


def pool(
    more: str = "", *, name: str = "192.0.2.10 80", protocol: str = "TCP", servers: str = "192.0.2.21 192.0.2.22"
) -> str:
    blocks = "".join(f"real_server {address} 80 {{\nTCP_CHECK {{\n}}\n}}\n" for address in servers.split())
    protocol = protocol and f"protocol {protocol}"
    return f"virtual_server {name} {{\nlb_algo wrr\nlb_kind DR\n{protocol}\n{more}\n{blocks}}}\n"


UDP = pool(protocol="UDP")
TWO_MACHINES = pool(INHIBIT, servers="192.0.2.1 192.0.2.2")
GROUP = "virtual_server_group shop {\n192.0.2.10 80\n}\n"
HELPED = {
    "inhibit": pool(INHIBIT),
    "in each server": pool().replace("TCP_CHECK", f"{INHIBIT}\nTCP_CHECK"),
    "IPv6": pool(INHIBIT, name="fd00::10 80", servers="fd00::21 fd00::22"),
    "group": GROUP + pool(INHIBIT, name="group shop"),
    "mark": pool(INHIBIT, name="fwmark 1", protocol=""),
    "sorry server": pool(f"{INHIBIT}\nsorry_server 192.0.2.29 80", servers="192.0.2.21"),
    "beside UDP": pool(INHIBIT) + UDP,
    "beside a mark for UDP": pool(INHIBIT) + pool(name="fwmark 1", protocol="UDP"),
}
WITHOUT_INHIBIT = {
    "plain": pool(),
    "one of two pools": pool(INHIBIT) + pool(name="192.0.2.11 80"),
    "one of two servers": pool().replace("TCP_CHECK", f"{INHIBIT}\nTCP_CHECK", 1),
    "a mark": pool(INHIBIT) + pool(name="fwmark 1", protocol=""),
    "SCTP": pool(INHIBIT) + pool(protocol="SCTP"),
}
LOCAL = {
    "two machines": TWO_MACHINES,
    "two machines with IPv6": pool(INHIBIT, name="fd00::10 80", servers="fd00::1 fd00::2"),
    "beside another pool": pool(INHIBIT, name="192.0.2.11 80") + TWO_MACHINES,
}
FTP = pool(INHIBIT, name="192.0.2.10 21").replace("DR", "NAT")
FTP_WITH_NAT = {
    "alone": FTP,
    "beside redispatch": FTP + pool(f"redispatch\n{INHIBIT}"),
    "IPv6": pool(INHIBIT, name="fd00::10 21", servers="fd00::21 fd00::22").replace("DR", "NAT"),
    "another port of the VIP": FTP.replace(" 21 ", " 2121 ").replace(" 80 ", " 21 "),
    "group": GROUP.replace("80", "21") + pool(INHIBIT, name="group shop").replace("DR", "NAT"),
    "mark": pool(INHIBIT, name="fwmark 1", protocol="").replace("DR", "NAT").replace(" 80 ", " 21 "),
}
UNAFFECTED = {
    "no pool": "",
    "only UDP": UDP,
    "one server": pool(INHIBIT, servers="192.0.2.21"),
    "no checks": pool().replace("TCP_CHECK {\n}\n", ""),
    "IPVS elsewhere": "net_namespace_ipvs other\n" + pool(INHIBIT),
}


def notices(pools: str, value: int | None, saved: list[SavedSysctl] | None = None) -> tuple[ConfigProblem, ...]:
    host = replace(DIRECTOR, sysctls={} if value is None else {GONE: value})
    if saved is not None:
        host = replace(host, saved_sysctls=lambda: saved)
    found = examine(pools + web(more="virtual_ipaddress_excluded {\nfd00::10/64\n}"), host, [tcp_expiry])
    assert {problem.severity for problem in found} <= {Severity.NOTICE}
    return found


@pytest.mark.parametrize("name", HELPED)
def test_doctor_advises_it_until_it_is_set(name: str) -> None:
    assert [notice.command for notice in notices(HELPED[name], 0)] == [ENABLE]
    assert notices(HELPED[name], 1) == ()


def test_the_command_loads_ipvs_if_necessary() -> None:
    assert [notice.command for notice in notices(pool(INHIBIT), None)] == [f"modprobe ip_vs && {ENABLE}"]


def test_a_reboot_would_lose_it() -> None:
    assert [notice.check for notice in notices(pool(INHIBIT), 1, saved=[])] == ["sysctl-not-saved"]


@pytest.mark.parametrize("name", WITHOUT_INHIBIT)
def test_it_harms_pools_without_inhibit(name: str) -> None:
    assert notices(WITHOUT_INHIBIT[name], 0) == ()
    (notice,) = notices(WITHOUT_INHIBIT[name], 1, saved=[])
    assert "inhibit_on_failure is missing" in notice.message


def test_redispatch_needs_it() -> None:
    assert [notice.command for notice in notices(pool(f"redispatch\n{INHIBIT}"), 0)] == [ENABLE]
    (notice,) = notices(pool(f"redispatch\n{INHIBIT}") + pool(name="192.0.2.11 80"), 0)
    assert notice.message == "expire_nodest_conn is off, but redispatch in [192.0.2.10]:tcp:80 needs it"
    assert "first add inhibit_on_failure to [192.0.2.11]:tcp:80" in str(notice.suggestion)
    assert "sysctl" not in str(notice.command)


def test_redispatch_is_no_reason_for_it_on_a_real_server() -> None:
    assert notices(pool("redispatch", servers="192.0.2.1 192.0.2.2"), 0) == ()


@pytest.mark.parametrize("name", LOCAL)
def test_it_harms_a_director_that_is_a_real_server(name: str) -> None:
    assert notices(LOCAL[name], 0) == ()
    assert [notice.command for notice in notices(LOCAL[name], 1, saved=[])] == [ENABLE.replace("=1", "=0")]


@pytest.mark.parametrize("name", FTP_WITH_NAT)
def test_it_harms_ftp_with_nat(name: str) -> None:
    assert notices(FTP_WITH_NAT[name], 0) == ()
    (notice,) = notices(FTP_WITH_NAT[name], 1, saved=[])
    assert "refuses the transfers of a drained server" in notice.effect
    assert notice.command == ENABLE.replace("=1", "=0")


def test_another_file_would_set_it_again() -> None:
    (notice,) = notices(TWO_MACHINES, 1, [SavedSysctl(GONE, "1", "/etc/sysctl.d/99-lvs.conf")])
    assert notice.suggestion == "also remove the setting from /etc/sysctl.d/99-lvs.conf"


def test_doctor_does_not_turn_off_what_it_advises_for_udp() -> None:
    (notice,) = notices(TWO_MACHINES + UDP, 1)
    assert "sysctl" not in notice.command
    (notice,) = notices(TWO_MACHINES + pool("ops", protocol="UDP"), 1)
    assert "expire_nodest_conn=0" in notice.command


@pytest.mark.parametrize("value", [0, 1])
@pytest.mark.parametrize("name", UNAFFECTED)
def test_no_notice(name: str, value: int) -> None:
    assert notices(UNAFFECTED[name], value) == ()


@pytest.mark.parametrize(
    ("pools", "ending"),
    [
        (UDP, "another server works"),
        (UDP + pool(INHIBIT), "another server works"),
        (UDP + pool(), "breaks the open TCP connections of a server whenever its health check fails"),
        (UDP + FTP, "a drain breaks the transfers of open FTP sessions in [192.0.2.10]:tcp:21"),
        (UDP + TWO_MACHINES, "is also a real server. If each UDP request is one datagram, write `ops` instead"),
        (pool(f"{INHIBIT}\npersistence_timeout 60"), "`pyvrrp drain` also moves persistent sessions at once"),
    ],
    ids=["UDP", "TCP with inhibit", "TCP without inhibit", "FTP", "two machines", "persistence"],
)
def test_advice_names_its_side_effects(pools: str, ending: str) -> None:
    (problem,) = examine(web() + pools, DIRECTOR, [dead_servers])
    assert problem.effect.endswith(ending)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("server", "scheduler", "inhibits", "advises"),
    [
        ("192.0.2.21:80", "wrr", True, True),
        ("10.0.0.21:5432", "wrr", True, True),
        ("192.0.2.1:80", "wrr", True, False),
        ("192.0.2.21:53/udp", "wlc", False, True),
        ("192.0.2.21:21", "wrr", False, False),
        ("10.0.0.21:21", "wrr", True, False),
    ],
)
def test_init(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, server: str, scheduler: str, inhibits: bool, advises: bool
) -> None:
    for module in ("command", "options", "steps"):
        monkeypatch.setattr(f"pyvrrp.tools.init.{module}.read_network", lambda: DIRECTOR)
    done = init(tmp_path / "a.conf", *VIP, "--server", server)
    text = (tmp_path / "a.conf").read_text()
    (virtual,) = load(source(text)).config.virtual_servers
    assert virtual.scheduler == scheduler
    assert virtual.real_servers[0].inhibit_on_failure is inhibits
    assert ('"is primary"' in text) is inhibits
    assert (f"  modprobe ip_vs\n     {ENABLE}\n" in done.stdout) is advises


def test_no_installed_file_sets_these_sysctls() -> None:
    """They are right only for some configurations."""
    files = list((Path(__file__).parents[5] / "conf/sysctl.d").iterdir())
    assert files
    assert [file.name for file in files if "expire_" in file.read_text()] == []
