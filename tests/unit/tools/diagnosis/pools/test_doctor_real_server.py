"""`pyvrrp doctor --real-server` with tunnels, NAT rules and local routes. tests/chaos/pools has real clients."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.config.loaded import Loaded
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.model.config import Config
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.doctor import parse_service
from pyvrrp.tools.diagnosis.facts import Device, Host, Module, Route
from pyvrrp.tools.diagnosis.pools.real_server import real_server
from tests.unit.tools.diagnosis.helpers.hosts import ETH0, ETH1, HOST, LO, allowing

VIP, VIP6 = "192.0.2.10", "2001:db8::10"
WEB, WEB6 = f"{VIP}:80", f"[{VIP6}]:80"
QUIET = {"net/ipv4/conf/all/arp_ignore": 1, "net/ipv4/conf/all/arp_announce": 2}
TUNL0 = Device(name="tunl0", kind="ipip", arp=False)
IP6TNL0 = Device(name="ip6tnl0", kind="ip6tnl", arp=False, tunnel_protocol=41)
GRE0 = Device(name="gre0", kind="gre", arp=False)
ADD_TO_TUNNEL = f"ip addr add {VIP}/32 dev tunl0"
ADD_TO_LO = f"ip addr add {VIP}/32 dev lo"
LOOSE = "sysctl -w net.ipv4.conf.tunl0.rp_filter=2"
LOAD = "modprobe ipip && ip link set dev tunl0 up"
REDIRECT = f"-A PREROUTING -d {VIP}/32 -p tcp --dport 80 -j REDIRECT"


def with_vips(device: Device) -> Device:
    return replace(device, addresses=(ip_interface(VIP), ip_interface(VIP6)))


def listening(address: str = "::", port: int = 80, protocol: str = "tcp") -> tuple[Listener, ...]:
    return (Listener(protocol=protocol, address=ip_address(address), port=port),)


def server(*devices: Device, **facts: object) -> Host:
    named = {**HOST.devices, **{device.name: device for device in devices}}
    return replace(HOST, **{"devices": named, "sysctls": QUIET, "listeners": listening(), **facts})


def examine(host: Host, service: str = WEB, kind: str | None = "DR") -> list[ConfigProblem]:
    return list(real_server(Case("", Loaded(Config()), host, service=parse_service(service, kind))))


def fixes(host: Host, service: str = WEB, kind: str | None = "DR") -> list[str]:
    """Return the commands for the problems."""
    problems = (found for found in examine(host, service, kind) if found.severity is not Severity.NOTICE)
    return [problem.command.partition(" | tee")[0] for problem in problems]


@pytest.mark.parametrize(
    ("devices", "scope", "mode", "commands"),
    [
        ((with_vips(LO), TUNL0), "all", 0, []),
        ((with_vips(LO), TUNL0), "all", 2, [ADD_TO_TUNNEL]),
        ((with_vips(LO), TUNL0), "tunl0", 1, [f"{ADD_TO_TUNNEL} && {LOOSE}"]),
        ((with_vips(TUNL0),), "all", 2, []),
        ((TUNL0,), "all", 2, [ADD_TO_TUNNEL]),
        ((replace(with_vips(TUNL0), up=False),), "all", 1, ["ip link set dev tunl0 up", LOOSE]),
        ((), "default", 1, [LOAD, ADD_TO_TUNNEL, LOOSE]),
    ],
)
def test_one_run_prepares_a_tunnel(devices: tuple[Device, ...], scope: str, mode: int, commands: list[str]) -> None:
    host = server(*devices, sysctls={**QUIET, f"net/ipv4/conf/{scope}/rp_filter": mode})
    assert fixes(host, kind="TUN") == commands


@pytest.mark.parametrize(
    ("service", "tunnels", "commands"),
    [
        (WEB, (IP6TNL0,), [LOAD]),
        (WEB, (replace(IP6TNL0, tunnel_protocol=0),), []),
        (WEB, (replace(GRE0, up=False),), [LOAD]),
        (WEB6, (TUNL0,), ["modprobe ip6_tunnel && ip link set dev ip6tnl0 up"]),
        (WEB6, (replace(TUNL0, up=False), replace(IP6TNL0, up=False)), ["ip link set dev ip6tnl0 up"]),
        (WEB6, (TUNL0, IP6TNL0), []),
    ],
)
def test_the_tunnel_must_carry_the_ip_version(service: str, tunnels: tuple[Device, ...], commands: list[str]) -> None:
    assert fixes(server(with_vips(LO), *tunnels), service, "TUN") == commands


def test_another_type_of_tunnel_is_a_notice() -> None:
    (found,) = examine(server(with_vips(LO), GRE0), kind="TUN")
    assert found.severity is Severity.NOTICE
    assert found.command == LOAD


@pytest.mark.parametrize(
    ("service", "tunnel", "program", "protocol"),
    [(WEB, TUNL0, "iptables", 4), (WEB6, IP6TNL0, "ip6tables", 41), (WEB6, GRE0, "iptables", 47)],
)
def test_the_firewall_must_accept_the_tunnel(service: str, tunnel: Device, program: str, protocol: int) -> None:
    host = server(with_vips(tunnel), firewall=allowing("-p tcp"))
    assert fixes(host, service, "TUN") == [f"{program} -I INPUT -p {protocol} -j ACCEPT"]
    assert fixes(replace(host, firewall=allowing("-p tcp", f"-p {protocol}")), service, "TUN") == []


def test_gue_arrives_as_udp() -> None:
    host = server(with_vips(TUNL0), firewall=allowing("-p tcp", "-p udp"), modules={"fou": Module.LOADED})
    assert fixes(replace(host, listeners=listening() + listening("0.0.0.0", 6080, "udp")), kind="TUN") == []


def test_the_port_must_be_open_on_the_tunnel_device() -> None:
    host = server(with_vips(TUNL0), firewall=allowing("-i eth0"))
    assert fixes(host, kind="TUN") == [f"iptables -I INPUT -p tcp -d {VIP} --dport 80 -j ACCEPT"]


@pytest.mark.parametrize(("device", "severity"), [(ETH0, Severity.WARNING), (ETH1, Severity.NOTICE)])
def test_arp_behind_a_tunnel_matters_in_the_network_of_the_vip(device: Device, severity: Severity) -> None:
    host = replace(server(sysctls={}), devices={device.name: device, "tunl0": with_vips(TUNL0)})
    assert [found.severity for found in examine(host, kind="TUN")] == [severity, severity]


@pytest.mark.parametrize("service", [WEB, VIP])
def test_redirect_needs_neither_the_vip_nor_arp_settings(service: str) -> None:
    assert examine(server(sysctls={}, firewall=allowing("-p tcp", nat=REDIRECT)), service) == []


@pytest.mark.parametrize(
    ("rule", "listeners", "commands"),
    [
        (REDIRECT, listening("192.0.2.1"), []),
        (REDIRECT, listening(VIP), ["ss -lntup 'sport = :80'"]),
        (REDIRECT, listening(protocol="udp"), ["ss -lntup 'sport = :80'"]),
        (f"{REDIRECT} --to-ports 8080", listening(port=8080), []),
        (f"{REDIRECT} --to-ports 8080", listening(), ["ss -lntup 'sport = :8080'"]),
        (REDIRECT.replace("REDIRECT", "DNAT --to-destination 10.0.0.1:81"), listening("10.0.0.1", 81), []),
        (REDIRECT.replace("80", "443") + " --to-ports 80", listening(), [ADD_TO_LO]),
        (REDIRECT.replace(VIP, "192.0.2.11"), listening(), [ADD_TO_LO]),
        (REDIRECT.replace("-d ", "-i docker0 -d "), listening(), [ADD_TO_LO]),
    ],
)
def test_where_a_nat_rule_sends_requests(rule: str, listeners: tuple[Listener, ...], commands: list[str]) -> None:
    assert fixes(server(firewall=allowing("-p tcp", nat=rule), listeners=listeners)) == commands


@pytest.mark.parametrize(
    ("opening", "commands"),
    [
        ("-p tcp --dport 8080", []),
        ("-m conntrack --ctstate DNAT", []),
        ("-p tcp --dport 80", ["iptables -I INPUT -p tcp -d 192.0.2.1 --dport 8080 -j ACCEPT"]),
    ],
)
def test_the_firewall_sees_the_redirected_request(opening: str, commands: list[str]) -> None:
    rules = allowing(opening, nat=f"{REDIRECT} --to-ports 8080")
    assert fixes(server(firewall=rules, listeners=listening(port=8080))) == commands


@pytest.mark.parametrize(
    "senders", ["-s 10.8.0.0/24", "-m set --match-set vpn src", "-m mac --mac-source 02:00:00:00:00:01", "-i eth1"]
)
def test_a_redirect_for_some_senders_is_not_for_all_clients(senders: str) -> None:
    rules = allowing("-p tcp", nat=f"-A PREROUTING {senders} -p tcp --dport 80 -j REDIRECT --to-ports 3129")
    assert examine(server(with_vips(LO), firewall=rules)) == []
    assert fixes(server(firewall=rules)) == [ADD_TO_LO]


@pytest.mark.parametrize("senders", ["! -s 192.0.2.2/32", "-m mac ! --mac-source 02:00:00:00:00:01", "-i eth1"])
def test_a_redirect_of_the_vip_can_have_exceptions(senders: str) -> None:
    assert fixes(server(sysctls={}, firewall=allowing("-p tcp", nat=REDIRECT.replace("-d ", f"{senders} -d ")))) == []


def test_a_redirect_of_the_vip_for_one_network_may_be_enough() -> None:
    (found,) = examine(server(firewall=allowing("-p tcp", nat=REDIRECT.replace("-d ", "-s 10.0.0.0/8 -d "))))
    assert (found.command, found.severity) == (ADD_TO_LO, Severity.NOTICE)


def test_other_routes_may_replace_the_default_route() -> None:
    (found,) = examine(server(with_vips(LO), default_routes=frozenset(), gateways=frozenset({4})))
    assert found.severity is Severity.NOTICE


MANGLE = f"-A OUTPUT -j mangle -s {VIP} --mangle-ip-s 192.0.2.1"
NOT_HIDDEN = ["arp-ignore", "arp-announce", "address-device"]


@pytest.mark.parametrize(
    ("rules", "problems"),
    [
        (f"-A INPUT -j DROP -d {VIP}\n{MANGLE}", []),
        (f"-A INPUT -j DROP -i eth0 -d {VIP}\n{MANGLE} -o eth0", []),
        ("-A INPUT -j DROP -d 192.0.2.8/29", ["arp-announce"]),
        (f"type filter hook output\n arp operation reply arp saddr ip {VIP} drop", ["arp-announce"]),
        ("type filter hook output\n arp saddr ip 192.0.2.9-192.0.2.12 arp saddr ip set 192.0.2.1", []),
        (f"-A INPUT -j DROP -d {VIP}0", NOT_HIDDEN),
        (f"-A INPUT -j DROP ! -d {VIP}", NOT_HIDDEN),
        (f"-A INPUT -j DROP -s {VIP}", NOT_HIDDEN),
        (f"-A INPUT -j DROP -i eth1 -d {VIP}", NOT_HIDDEN),
        (f"-A INPUT -j ACCEPT -d {VIP}", NOT_HIDDEN),
    ],
)
def test_arp_rules_can_hide_the_vip(rules: str, problems: list[str]) -> None:
    host = server(replace(ETH0, addresses=(*ETH0.addresses, ip_interface(VIP))), sysctls={}, arp_rules=lambda: rules)
    assert [found.check for found in examine(host) if found.severity is not Severity.NOTICE] == problems


def test_redirect_fails_on_a_tunnel_without_an_address() -> None:
    assert fixes(server(TUNL0, firewall=allowing("-p tcp", "-p 4", nat=REDIRECT)), kind="TUN") == [ADD_TO_TUNNEL]


def test_a_published_port_of_a_container_needs_the_vip() -> None:
    rule = "-A PREROUTING -m addrtype --dst-type LOCAL -p tcp --dport 80 -j DNAT --to-destination 172.17.0.2:80"
    assert fixes(server(firewall=allowing("-p tcp", nat=rule))) == [ADD_TO_LO]
    (found,) = examine(server(with_vips(LO), firewall=allowing(nat=rule), listeners=()))
    assert found.effect == "the service there cannot be tested"


def test_a_local_route_replaces_the_address_but_not_the_arp_settings() -> None:
    host = server(routes={ip_address(VIP): Route(device="lo")}, sysctls={})
    assert [found.check for found in examine(host)] == ["arp-ignore", "arp-announce"]


def test_a_service_without_a_port_can_use_udp() -> None:
    assert examine(server(with_vips(LO), listeners=listening(VIP, 514, "udp")), VIP) == []


def test_a_server_behind_nat_is_referred_to_the_master() -> None:
    (found,) = examine(server(), kind=None)
    assert "With NAT or source NAT, run pyvrrp doctor on the master" in str(found.suggestion)


@pytest.mark.parametrize(("nat", "address"), [("", VIP), (REDIRECT, "192.0.2.1")])
def test_a_port_that_is_open_only_for_health_checks(nat: str, address: str) -> None:
    (found,) = examine(server(with_vips(LO), firewall=allowing("-s 192.0.2.2/32 -p tcp --dport 80", nat=nat)))
    assert found.severity is Severity.NOTICE
    assert f"port 80 of {address} only from" in found.message
    assert not found.command, "it would admit the clients that the rule excludes"
    assert examine(server(with_vips(LO), firewall=allowing("-s 10.0.0.0/8 -p tcp --dport 80", nat=nat))) == []
