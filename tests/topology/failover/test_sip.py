"""`pyvrrp failover --test` and `pyvrrp doctor` ask a real Kamailio on each director. d1 is master."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from pyvrrp.cli.failover import try_failover
from pyvrrp.time_units import SECOND
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.findings import doctor, of
from tests.topology.helpers.lab import CALM, VIP, Lab, instance

pytestmark = [
    pytest.mark.root,
    pytest.mark.release,
    pytest.mark.skipif(not shutil.which("kamailio"), reason="needs the package kamailio"),
]

VIP_6 = "2001:db8::100"
REFUSES = 'sl_send_reply("403", "Forbidden");'
TRACKED = 'global_defs {\nscript_user root\n}\nvrrp_script sip {\nscript "/bin/pidof kamailio"\n}\n'


def start(lab: Lab, folder: Path, listen: str, route: str = REFUSES) -> Path:
    """Returns the log of the proxy of d2. `listen` may contain the `{number}` of a director."""
    for number, (name, host) in enumerate(lab.hosts.items(), 1):
        host.set_sysctls("net.ipv4.ip_nonlocal_bind=1", "net.ipv6.ip_nonlocal_bind=1")
        host.run("ip", "address", "add", f"2001:db8::{number}/64", "dev", "eth0", "nodad")
        files = folder / f"kamailio-{name}"
        files.mkdir()
        settings = f"children=1\ndisable_tcp=yes\nauto_aliases=no\ndns=no\nlisten=udp:{listen.format(number=number)}\n"
        modules = "".join(f'loadmodule "{module}.so"\n' for module in ("sl", "pv", "xlog"))
        (files / "cfg").write_text(f'{settings}{modules}request_route {{\nxerr("request from $si\\n");\n{route}\n}}\n')
        host.run("sh", "-c", f"kamailio -E -f {files}/cfg -Y {files} -m 16 -M 4 >{files}/log 2>&1")
    more = f"track_script {{\nsip\n}}\nvirtual_ipaddress_excluded {{\n{VIP_6}/64\n}}"
    lab.start("d1", OURS, TRACKED + instance(priority=150, interval=CALM, more=more))
    lab.until_master("d1")
    lab.start("d2", OURS, TRACKED + instance(priority=100, interval=CALM, more=more))
    lab.until_backup("d2")
    return folder / "kamailio-d2" / "log"


def run_test(lab: Lab, capsys: pytest.CaptureFixture[str]) -> tuple[int, str]:
    capsys.readouterr()
    status = try_failover(None, socket=lab.daemons["d1"].socket, ports=(), timeout=3 * SECOND)
    return status, " ".join("".join(capsys.readouterr()).split())


def wrong_sources(lab: Lab, name: str) -> list[str]:
    return [found["severity"] for found in of(doctor(lab.hosts[name], "--listen", "0.5"), "answer-source")]


@pytest.mark.parametrize(("vip", "listen"), [(VIP, VIP), (VIP_6, f"[{VIP_6}]")])
def test_a_proxy_on_the_vip_passes_with_one_request(
    lab: Lab, tmp_path: Path, capsys: pytest.CaptureFixture[str], vip: str, listen: str
) -> None:
    log = start(lab, tmp_path, listen)
    status, output = run_test(lab, capsys)
    assert f"answered on {vip} 5060/udp" in output
    assert status == 0
    assert log.read_text().count("request from") == 1
    assert wrong_sources(lab, "d2") == []


def test_a_proxy_on_all_addresses_fails(lab: Lab, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    start(lab, tmp_path, "0.0.0.0")
    assert wrong_sources(lab, "d2") == ["problem"]
    assert wrong_sources(lab, "d1") == ["notice"]
    status, output = run_test(lab, capsys)
    assert "the answer comes from 192.0.2.2" in output
    assert status == 1


@pytest.mark.parametrize(
    ("listen", "route", "note"),
    [(VIP, "exit;", "may ignore OPTIONS"), ("192.0.2.{number}", REFUSES, "only on another address than the VIP")],
    ids=["silent", "without the VIP"],
)
def test_without_a_response_the_test_is_inconclusive(
    lab: Lab, tmp_path: Path, capsys: pytest.CaptureFixture[str], listen: str, route: str, note: str
) -> None:
    start(lab, tmp_path, listen, route)
    _, output = run_test(lab, capsys)
    assert "The test was inconclusive" in output
    assert note in output
