"""`pyvrrp doctor` and the daemon's port comparison come to the same result about a backup."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.errors import Severity
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.site.port_comparison import Comparison, LocalFacts, served_ports
from pyvrrp.site.ports import find_ports
from pyvrrp.tools.diagnosis.case import Case, Programs
from pyvrrp.tools.diagnosis.services.local_services import local_services, stopped_services
from tests.unit.observe.helpers.listeners import VIP, listener
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, allowing, web

OWN = "192.0.2.1"


def director(*sockets: str, check: str = "", notify: str = "", settings: str = "") -> Case:
    """`check`: the command of a track_script. `notify`: the text of a notify script. `settings`: of each program."""
    more = ["track_script {\nchk\n}" if check else "", "notify /etc/notify" if notify else ""]
    text = (f'vrrp_script chk {{\nscript "{check}"\n}}\n' if check else "") + web(more="\n".join(more))
    listeners = tuple(map(listener, sockets))
    host = replace(
        HOST,
        listeners=listeners,
        programs=tuple(owner for socket in listeners for owner in socket.owners),
        settings={name: {"/etc/file": settings} for name in ("haproxy", "dnsmasq", "named", "shop")},
    )
    return case_of(text, host, Programs(read={"/etc/notify": f"#!/bin/sh\n{notify}\n"}.get))


def facts(case: Case, listeners: tuple[Listener, ...]) -> LocalFacts:
    return LocalFacts(
        config=case.config,
        listeners=listeners,
        programs=case.host.programs,
        read=case.programs.read,
        own_addresses=case.host.own_addresses,
        read_settings=lambda program, processes: case.host.settings[program],
    )


@pytest.mark.parametrize(
    ("program", "runs", "more", "result"),
    [
        ("haproxy", True, {}, "problem"),
        ("haproxy", True, {"notify": "kill -HUP $(cat /run/lb.pid)"}, "good"),
        ("haproxy", True, {"notify": "systemctl restart haproxy"}, "good"),
        ("haproxy", True, {"notify": "systemctl start app.target"}, "problem"),
        ("haproxy", True, {"notify": "logger restart haproxy"}, "problem"),
        ("haproxy", False, {}, "problem"),
        ("haproxy", False, {"notify": "systemctl start haproxy"}, "good"),
        ("haproxy", False, {"notify": "systemctl start app.target"}, "notice"),
        ("shop", True, {}, "problem"),
        ("shop", True, {"notify": "/opt/activate"}, "notice"),
        ("named", True, {}, "good"),
        ("dnsmasq", True, {"settings": "bind-dynamic"}, "good"),
        ("dnsmasq", True, {"settings": "#bind-dynamic\nbind-interfaces"}, "problem"),
        ("dnsmasq", True, {"settings": "bind-interfaces", "notify": "service dnsmasq restart"}, "good"),
    ],
)
def test_a_backup_without_the_port(program: str, more: dict[str, str], result: str, *, runs: bool) -> None:
    """The daemon refuses a failover exactly if doctor finds a problem."""
    backup = director(*([f"{program} {OWN}:53"] if runs else []), check=f"/bin/pidof {program}", **more)
    theirs = served_ports(facts(backup, (listener(f"{program} {VIP}:53"),)))
    closed = list(Comparison(facts(backup, backup.host.listeners)).closed_ports("192.0.2.2", theirs))
    severities = [problem.severity for problem in (*local_services(backup), *stopped_services(backup))]
    assert severities == {"problem": [Severity.WARNING], "notice": [Severity.NOTICE], "good": []}[result]
    assert bool(closed) is (result == "problem")


@pytest.mark.parametrize(
    ("sockets", "check", "ports"),
    [
        ([f"unbound {VIP}:53", "unbound 127.0.0.1:53"], "", [53]),
        ([f"ntpd {VIP}:123", "ntpd 127.0.0.1:123"], "", []),
        ([f"shop {VIP}:80", "shop 127.0.0.1:80"], "/bin/pidof shop", [80]),
        ([f"keepalived {VIP}:9165"], "", []),
        (["shop 0.0.0.0:80", "shop 0.0.0.0:40000"], "/bin/pidof shop", [80]),
        (["shop 0.0.0.0:80"], f"/bin/curl -f http://{OWN}/", [80]),
        (["shop 0.0.0.0:80"], "/bin/curl -f http://192.0.2.77/", []),
    ],
)
def test_the_sockets_of_the_service(sockets: list[str], check: str, ports: list[int]) -> None:
    case = director(*sockets, check=check)
    case.host = host = replace(case.host, firewall=allowing())
    found = find_ports(case.config, host.listeners, case.programs.read, [ip_address(OWN)])["web"]
    assert [port.number for port in found] == ports
    commands = [problem.command for problem in local_services(case) if problem.check == "firewall"]
    assert commands == [f"iptables -I INPUT -p tcp -d {VIP} --dport {port} -j ACCEPT" for port in ports]


@pytest.mark.parametrize(
    ("place", "counts"), [("0.0.0.0:67", False), ("0.0.0.0:547", False), (f"{VIP}:67", True), ("0.0.0.0:69", True)]
)
def test_dhcp_is_a_service_only_if_it_binds_the_vip(place: str, *, counts: bool) -> None:
    backup = director("dnsmasq 0.0.0.0:53", check="/bin/pidof dnsmasq")
    assert bool(served_ports(facts(backup, (replace(listener(f"dnsmasq {place}"), protocol="udp"),)))) is counts
