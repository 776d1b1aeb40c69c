"""What `pyvrrp doctor` says about a service that runs on the director."""

from __future__ import annotations

import os
import socket
import subprocess
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.errors import Severity
from pyvrrp.kernel.sockets.listeners import Listener, Process, read_listeners
from pyvrrp.tools.diagnosis.doctor import render
from pyvrrp.tools.diagnosis.facts import Route, SavedSysctl
from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall
from pyvrrp.tools.diagnosis.firewalls.iptables_rules import read_iptables
from pyvrrp.tools.diagnosis.host.managers import Managers
from pyvrrp.tools.diagnosis.host.saved_settings import forwarding_at_boot
from pyvrrp.tools.diagnosis.services.local_services import local_services, stopped_services
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import ETH0, HOST, allowing, pool, web

HAPROXY = Process(name="haproxy", pid=7, unit="haproxy.service", command="/usr/sbin/haproxy\0-f\0/etc/lb.cfg\0")
OTHER = Process(name="exporter", pid=8, command="exporter\0")
NO_BIND = {"net/ipv4/ip_nonlocal_bind": 0}


def by_script(command: str, vip: str = "192.0.2.10/24", more: str = "") -> str:
    return f'vrrp_script chk {{\nscript "{command}"\n}}\n' + web(vip, "track_script {\nchk\n}\n" + more)


TRACKED = by_script("/usr/bin/killall -0 haproxy")


def listener(text: str, owner: Process = HAPROXY, protocol: str = "tcp", **more: Any) -> Listener:
    address, _, port = text.rpartition(":")
    return Listener(protocol=protocol, address=ip_address(address), port=int(port), owners=(owner,), **more)


def found(conf: str, *sockets: Listener | str, script: str = "", **facts: Any) -> list[str]:
    """The names of the findings; those of notices end with a question mark."""
    listeners = tuple(listener(item) if isinstance(item, str) else item for item in sockets)
    programs = tuple({owner for item in listeners for owner in item.owners})
    host = replace(HOST, listeners=listeners, programs=programs, **facts)
    problems = examine(conf, host, (local_services, stopped_services), {"/check": script}.get)
    return [problem.check + "?" * (problem.severity is Severity.NOTICE) for problem in problems]


@pytest.mark.parametrize(
    ("script", "is_tracked"),
    [
        ("killall -0 haproxy", True),
        ("pidof haproxy >/dev/null 2>&1", True),
        ('[ -n "$(pgrep -x haproxy)" ]', True),
        ("pgrep -f lb.cfg", True),
        ('NAME=haproxy\nsystemctl is-active --quiet "$NAME.service"', True),
        ("service $1 status", True),
        ("n=`ps -C haproxy --no-header | wc -l`", True),
        ("ps ax | grep -v grep | grep [h]aproxy", True),
        ("kill -0 $(cat /run/haproxy.pid)", True),
        ("curl -fs http://localhost/health", True),
        ("nc -z 127.0.0.1 80", True),
        ("ss -lnt | grep -q ':80 '", True),
        ("# pidof haproxy\ntest -e /run/up", False),
        ("pidof exporter || systemctl restart haproxy", False),
        ("curl -f http://192.0.2.77/", False),
    ],
)
def test_programs_that_a_script_tracks(script: str, *, is_tracked: bool) -> None:
    checks = found(by_script("/check haproxy"), "0.0.0.0:80", script=f"#!/bin/sh\n{script}\n", firewall=allowing())
    assert ("firewall" in checks) is is_tracked


@pytest.mark.parametrize("kind", ["process", "unit"])
def test_a_tracked_process_or_unit(kind: str) -> None:
    conf = f"vrrp_track_{kind} lb {{\n{kind} haproxy\n}}\n" + web(more=f"track_{kind} {{\nlb\n}}")
    assert found(conf, "0.0.0.0:80", firewall=allowing()) == ["firewall"]


HTTP = "-p tcp --dport 80"


@pytest.mark.parametrize(
    ("sockets", "firewall", "expected"),
    [
        (["0.0.0.0:80", listener("0.0.0.0:443", OTHER)], allowing(HTTP), []),
        (["0.0.0.0:80", listener("0.0.0.0:40000", protocol="udp")], allowing(HTTP), []),
        (["0.0.0.0:80", "0.0.0.0:8404"], allowing(HTTP), ["firewall?"]),
        (["0.0.0.0:80", ":::443"], allowing(HTTP), ["firewall?"]),
        (["0.0.0.0:80", ":::443"], allowing(), ["firewall"]),
        (["0.0.0.0:8080"], allowing(HTTP), ["firewall"]),
        (["0.0.0.0:22"], allowing(HTTP), ["firewall?"]),
        ([listener("0.0.0.0:53", protocol="udp"), "0.0.0.0:53"], allowing("-p tcp --dport 53"), ["firewall?"]),
        (["0.0.0.0:80"], allowing("-i eth1", f"-d 192.0.2.1 {HTTP}"), ["firewall"]),
        (["0.0.0.0:80", listener("192.0.2.10:9000", OTHER)], allowing(HTTP), ["firewall?"]),
        (["0.0.0.0:80", *(listener(f"{a}:123", OTHER) for a in ("192.0.2.10", "127.0.0.1"))], allowing(HTTP), []),
        (["0.0.0.0:8080"], allowing(nat=f"-A PREROUTING {HTTP} -j REDIRECT --to-ports 8080"), []),
    ],
)
def test_the_firewall(sockets: list[Listener | str], firewall: Firewall, expected: list[str]) -> None:
    assert found(TRACKED, *sockets, firewall=firewall) == expected


@pytest.mark.parametrize(
    ("sockets", "expected"),
    [
        (["192.0.2.1:80"], ["service-address"]),
        (["127.0.0.1:3306"], ["service-address"]),
        (["192.0.2.1:80", "0.0.0.0:8404"], ["service-address?"]),
        (["192.0.2.1:5432", listener("0.0.0.0:5000", OTHER)], ["service-address?"]),
        (["192.0.2.1:5432", listener("0.0.0.0:22", OTHER)], ["service-address"]),
        (["192.0.2.1:80", listener(":::9100", OTHER), listener("0.0.0.0:10050", OTHER)], ["service-address"]),
        ([listener(":::80", ipv6_only=True)], ["service-address"]),
        ([listener("0.0.0.0:80", device="eth1")], ["service-address"]),
        ([listener("0.0.0.0:80", is_stuck=True)], ["service-stuck"]),
        ([":::80", "192.0.2.1:8404", "127.0.0.1:81"], []),
        (["192.0.2.1:80", listener("192.0.2.10:443", OTHER)], []),
    ],
)
def test_the_addresses_of_a_service(sockets: list[Listener | str], expected: list[str]) -> None:
    assert found(TRACKED, *sockets) == expected


def test_the_clients_of_a_gateway_may_use_its_own_address_for_dns() -> None:
    assert found(TRACKED, "192.0.2.1:53", sysctls={"net/ipv4/conf/all/forwarding": 1}) == ["service-address?"]


def test_ipv6() -> None:
    conf = by_script("/bin/pidof haproxy", "fd00::10/64", "version 3")
    assert found(conf, "0.0.0.0:80") == ["service-address"]
    assert found(conf, ":::80", firewall=allowing()) == ["firewall"]
    assert found(conf, "fd00::10:80", sysctls={"net/ipv6/ip_nonlocal_bind": 0}) == ["service-bind"]


def test_a_service_that_binds_the_vip() -> None:
    master = {"eth0": replace(ETH0, addresses=(*ETH0.addresses, ip_interface("192.0.2.10/24")))}
    assert found(TRACKED, "192.0.2.10:80", sysctls=NO_BIND, devices=master) == ["service-bind"]
    assert found(TRACKED, listener("192.0.2.10:80", free_bind=True), sysctls=NO_BIND) == []
    started = by_script("/bin/pidof haproxy", more='notify_master "/bin/systemctl start haproxy"')
    assert found(started, "192.0.2.10:80", sysctls=NO_BIND, devices=master) == found(started, sysctls=NO_BIND) == []
    for line, check in (("bind 192.0.2.10:80", "service-bind"), ("# bind 192.0.2.10:80\nbind :80", "service-down")):
        assert found(TRACKED, sysctls=NO_BIND, settings={"haproxy": {"/etc/haproxy/haproxy.cfg": line}}) == [check]
    assert found(TRACKED, sysctls=NO_BIND) == ["tracker?"]


def test_the_route_to_clients() -> None:
    assert found(TRACKED, "0.0.0.0:80", default_routes=frozenset()) == ["client-route?"]
    public = by_script("/bin/pidof haproxy", "192.88.99.10/24", 'notify_master "/sbin/ip route add default dev eth0"')
    assert found(public, "0.0.0.0:80", default_routes=frozenset()) == ["client-route?"]
    loop = {ip_address("198.18.0.1"): Route(device="eth0", gateway=ip_address("192.0.2.10"))}
    assert found(TRACKED, "0.0.0.0:80", routes=loop) == ["client-route?"]
    routed = by_script("/bin/pidof haproxy", more="virtual_routes {\n0.0.0.0/0 via 192.0.2.254\n}")
    assert found(routed, "0.0.0.0:80", default_routes=frozenset()) == []
    host = replace(HOST, listeners=(listener("0.0.0.0:80"),), default_routes=frozenset())
    assert "Clients behind a router get no answers" in render(examine(TRACKED, host, (local_services,)), "192.0.2.10")


def test_a_service_that_is_missing_after_a_reboot_or_not_tracked() -> None:
    units = {"unit_files": frozenset({"haproxy.service"}), "starts_at_boot": True}
    assert found(TRACKED, "0.0.0.0:80", **units) == []
    assert found(TRACKED, "0.0.0.0:80", is_disabled=lambda unit: True, **units) == ["service"]
    assert found(web(), "192.0.2.10:80") == ["service-untracked?"]


def test_answers_that_the_firewall_drops() -> None:
    rules = "*filter\n:OUTPUT DROP [0:0]\n%s\nCOMMIT\n"
    dropping = Firewall(tuple(read_iptables(rules % "", "ip")))
    host = replace(HOST, listeners=(listener("0.0.0.0:80"),), firewall=dropping)
    (problem,) = examine(TRACKED, host, (local_services,))
    assert problem.message.startswith("the firewall drops the answers from TCP port 80 of 192.0.2.10")
    repaired = Firewall(tuple(read_iptables(rules % problem.command.replace("iptables -I", "-A"), "ip")))
    assert found(TRACKED, "0.0.0.0:80", firewall=repaired) == []


@pytest.mark.parametrize(("mode", "expected"), [(0, []), (1, ["client-route?"]), (2, [])])
def test_rp_filter_and_a_default_route_on_another_interface(mode: int, expected: list[str]) -> None:
    routes = {ip_address("198.18.0.1"): Route(device="eth1", gateway=ip_address("10.0.0.254"))}
    assert found(TRACKED, "0.0.0.0:80", routes=routes, sysctls={"net/ipv4/conf/eth0/rp_filter": mode}) == expected


def test_a_default_route_of_a_vpn() -> None:
    routes = {ip_address("198.18.0.1"): Route(device="wg0", table=51820)}
    assert found(TRACKED, "0.0.0.0:80", routes=routes) == ["neighbor-route?"]
    assert found(TRACKED, "0.0.0.0:80", routes=routes, route_from=lambda *_: Route(device="eth0")) == []


def test_a_database_needs_a_restart_for_another_address() -> None:
    postgres = Process(name="postgres", pid=9, command="postgres\0")
    host = replace(HOST, listeners=(listener("127.0.0.1:5432", postgres),), programs=(postgres,))
    (problem,) = examine(by_script("/bin/pidof postgres"), host, (local_services,))
    assert str(problem.suggestion).endswith("0.0.0.0:5432, and restart it")


@pytest.mark.parametrize(
    ("conf", "sockets", "facts", "is_named"),
    [
        (web(), [listener("192.0.2.1:53", protocol="udp")], {}, True),
        (web(), ["192.0.2.1:53", listener("0.0.0.0:80", OTHER)], {}, True),
        (web(), ["192.0.2.1:8081", listener("0.0.0.0:22", OTHER)], {}, True),
        (web("fd00::10/64", "version 3"), ["0.0.0.0:443"], {}, True),
        (web(), ["192.0.2.1:9100", listener("0.0.0.0:80", OTHER)], {}, False),
        (web(), ["192.0.2.1:22", "127.0.0.1:25", "10.0.0.1:443"], {}, False),
        (web(), ["192.0.2.1:53"], {"sysctls": {"net/ipv4/conf/all/forwarding": 1}}, False),
        (web(), [listener("192.0.2.1:53", Process(name="named", pid=9))], {}, False),
        (web(more='notify_master "/bin/systemctl restart haproxy"'), ["192.0.2.1:80"], {}, False),
        (web() + pool(), ["192.0.2.1:443"], {}, False),
    ],
)
def test_an_untracked_program_on_the_own_address(
    conf: str, sockets: list[Listener | str], facts: dict[str, Any], *, is_named: bool
) -> None:
    assert found(conf, *sockets, **facts) == ["service-address?"] * is_named


BIND = "net.ipv4.ip_nonlocal_bind"


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({}, "no file sets it at boot"),
        ({"etc/sysctl.d/a.conf": f"# {BIND}=1", "etc/sysctl.d/b": f"{BIND}=1"}, "no file"),
        ({"run/sysctl.d/a.conf": f"{BIND}=1", "etc/sysctl.d/b.conf": "net.ipv6.ip_nonlocal_bind=1"}, "no file"),
        ({"etc/sysctl.conf": f"{BIND}=1", "run/systemd/system/x": ""}, "no file"),
        ({"usr/lib/sysctl.d/a.conf": f"{BIND}=1", "etc/sysctl.d/a.conf": ""}, "no file"),
        (
            {"etc/sysctl.d/60-a.conf": f"{BIND}=1", "usr/lib/sysctl.d/99-b.conf": f"{BIND} = 0"},
            "99-b.conf sets it to 0",
        ),
        ({"etc/sysctl.d/60-pyvrrp.conf": f"{BIND} = 0\n{BIND} = 1"}, None),
        ({"etc/sysctl.conf": "-net/ipv4/ip_nonlocal_bind=1"}, None),
        ({"etc/sysctl.d/a.conf": "net.*.ip_nonlocal_bind=1"}, None),
        ({"etc/rc.local": "echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind"}, None),
        ({"etc/rc.local": f"sysctl {BIND}=1", "run/systemd/system/x": ""}, "no file"),
        ({"etc/rc.d/rc.local": f"sysctl {BIND}=1", "run/systemd/system/x": ""}, "no file"),
        (
            {"etc/rc.local": f"sysctl {BIND}=1", "run/systemd/system/x": "", "lib/systemd/system/rc-local.service": ""},
            None,
        ),
        (
            {"etc/rc.local": f"sysctl {BIND}=1", "run/systemd/system/x": "", "etc/systemd/system/rc-local.service": ""},
            None,
        ),
        ({"etc/systemd/system/haproxy.service.d/a.conf": f"ExecStartPre=sysctl -w {BIND}=1"}, None),
    ],
)
def test_a_setting_that_a_reboot_loses(files: dict[str, str], message: str | None, tmp_path: Path) -> None:
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    facts = {"sysctls": {"net/ipv4/ip_nonlocal_bind": 1}, "saved_sysctls": Managers(str(tmp_path)).saved_sysctls}
    host = replace(HOST, listeners=(listener("192.0.2.10:80"),), starts_at_boot=True, **facts)
    problems = examine(TRACKED, host, (local_services,))
    assert [(p.severity, message in p.message) for p in problems if message] == [(Severity.NOTICE, True)] * bool(
        message
    )
    assert len(problems) == bool(message)
    assert found(TRACKED, "0.0.0.0:80", **facts) == []
    if not files:
        (tmp_path / "etc/sysctl.d").mkdir(parents=True)
        subprocess.run(["sh", "-c", problems[0].command.replace(" /etc", f" {tmp_path}/etc")], check=True)
        assert examine(TRACKED, host, (local_services,)) == ()


def test_other_settings_that_a_reboot_loses() -> None:
    conf, facts = by_script("/bin/pidof haproxy", "fd00::10/64", "version 3"), {"saved_sysctls": tuple}
    assert found(conf, "fd00::10:80", sysctls={"net/ipv6/ip_nonlocal_bind": 1}, **facts) == ["sysctl-not-saved?"]
    host = replace(HOST, sysctls={"net/ipv4/conf/all/forwarding": 1}, **facts)
    assert [problem.check for problem in examine(pool(), host, (forwarding_at_boot,))] == ["sysctl-not-saved"]
    host = replace(host, saved_sysctls=lambda: [SavedSysctl("net/ipv4/ip_forward", "1", "/etc/sysctl.conf")])
    assert examine(pool(), host, (forwarding_at_boot,)) == ()


def test_real_sockets() -> None:
    own = Process(name="pytest", pid=os.getpid())
    with socket.create_server(("127.0.0.1", 0)) as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.setsockopt(socket.SOL_IP, 15, 1)  # IP_FREEBIND
        udp.bind(("127.0.0.2", 0))
        expected = {
            listener(f"127.0.0.1:{tcp.getsockname()[1]}", own),
            listener(f"127.0.0.2:{udp.getsockname()[1]}", own, "udp", free_bind=True),
        }
        assert expected <= set(read_listeners([own]))
