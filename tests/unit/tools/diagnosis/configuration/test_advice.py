from __future__ import annotations

from ipaddress import IPv4Address, ip_address, ip_interface, ip_network
from typing import Any

import pytest

from pyvrrp.config import exit_status, load
from pyvrrp.config.scripts import with_shell
from pyvrrp.config.useless_checks import why_it_succeeds
from pyvrrp.errors import Severity
from pyvrrp.net import Address, Network
from pyvrrp.tools.diagnosis.case import Programs
from pyvrrp.tools.diagnosis.configuration.addresses import own_as_virtual
from pyvrrp.tools.diagnosis.configuration.scripts import foreign_changes, other_names, useless_scripts
from pyvrrp.tools.diagnosis.configuration.statuses import never_ends, why_it_says_nothing
from pyvrrp.tools.diagnosis.examinations import far_servers
from pyvrrp.tools.diagnosis.facts import Device, Host, Route
from tests.unit.config.helpers.files import only, reported, source
from tests.unit.config.helpers.reference import TEXT
from tests.unit.tools.diagnosis.helpers.examined import case_of, examine

IPVS = ("expire_nodest_conn", "expire_quiescent_template")


def instance(
    inside: str = "", address: str = "10.0.0.1/24", *, name: str = "V", interface: str = "eth0", router_id: int = 5
) -> str:
    """A vrrp_instance. `inside`: further lines, from line 4 on. `address` is in line 6 if that is one line."""
    return f"""\
vrrp_instance {name} {{
interface {interface}
virtual_router_id {router_id}
{inside}
virtual_ipaddress {{
{address}
}}
}}
"""


def virtual_server(
    *,
    protocol: str = "TCP",
    method: str = "NAT",
    quorum: int = 1,
    hysteresis: int = 0,
    more: str = "",
    second_server: str = "10.0.0.3",
    check: str = "",
) -> str:
    """A virtual server with two real servers, in lines 7 and 9. `more`: further lines at the end. `check`: the lines of
    a check of the second real server, from line 10 on."""
    return f"""\
virtual_server 10.0.0.1 80 {{
protocol {protocol}
lb_algo mh
lb_kind {method}
quorum {quorum}
hysteresis {hysteresis}
real_server 10.0.0.2 80 {{
}}
real_server {second_server} 80 {{
{check}
}}
{more}
}}
"""


def machine(*addresses: str | Address, subnets: dict[str, list[Network]] | None = None, **facts: Any) -> Host:
    """Its eth0 has the addresses. In each of the subnets, it has one more."""
    held = {"eth0": [ip_interface(address) for address in addresses]}
    for name, networks in (subnets or {}).items():
        held.setdefault(name, []).extend(
            ip_interface((network[-1 - (network.prefixlen < 31)], network.prefixlen)) for network in networks
        )
    devices = {name: Device(name=name, addresses=tuple(found)) for name, found in held.items()}
    return Host(devices=devices, **facts)


def advice(text: str, *addresses: str) -> list[tuple[int, Severity, str]]:
    expanded = source(text)
    loaded = load(expanded)
    found = examine(expanded, machine(*addresses) if addresses else None)
    assert exit_status((*loaded.problems, *found)) == exit_status(loaded.problems)
    return reported(found)


def test_no_advice_for_a_correct_configuration() -> None:
    assert advice(TEXT) == []
    assert advice(instance() + virtual_server()) == []


def test_the_same_virtual_router_id_on_two_interfaces_of_one_subnet() -> None:
    def second(address: str = "10.0.0.9/24", router_id: int = 5) -> str:
        return instance(address=address, name="W", interface="eth1", router_id=router_id)

    [(line, severity, message)] = advice(instance() + second())
    assert (line, severity) == (11, Severity.NOTICE)
    assert message == "V on eth0 and W on eth1 share virtual_router_id 5 and a subnet"
    assert advice(instance() + second(address="10.0.9.9/24")) == []
    assert advice(instance() + second(router_id=6)) == []
    third = second("10.0.0.10/24").replace("W", "X").replace("eth1", "eth2")
    assert len(advice(instance() + second() + third)) == 2, "one for each further interface, not for each pair"


def test_an_address_without_prefix() -> None:
    assert advice(instance(address="10.0.0.1")) == [(6, Severity.NOTICE, "10.0.0.1 has no prefix length")]
    excluded = "virtual_ipaddress_excluded {\n10.1.0.1 dev eth1\n}"
    assert advice(instance(excluded)) == [(5, Severity.NOTICE, "10.1.0.1 has no prefix length")]


@pytest.mark.parametrize("address", ["10.0.0.1", "2001:db8::1"])
def test_a_virtual_address_that_is_also_static(address: str) -> None:
    static = f"static_ipaddress {{\n{address}/24 dev eth0\n}}\n"
    text = instance(address=f"{address}/64" if ":" in address else f"{address}/24")
    assert advice(text) == []
    assert advice(text + static) == [(5, Severity.WARNING, f"static_ipaddress has {address}, too")]


def test_priority_255_without_the_address() -> None:
    owner = instance("priority 255")
    [(line, severity, message)] = advice(owner, "10.0.0.7")
    assert (line, severity) == (4, Severity.WARNING)
    assert "10.0.0.1 is not an address of this machine" in message
    assert advice(owner, "10.0.0.7", "10.0.0.1") == []
    assert advice(owner) == []
    assert advice(instance("priority 254"), "10.0.0.7") == []
    [(_, _, message)] = advice(instance("state MASTER"), "10.0.0.7")
    assert message.startswith("state MASTER without `priority` means priority 255, which is only for")


def test_a_backup_that_gives_up_with_the_master() -> None:
    def tracking(line: str, neighbor: int = 2) -> str:
        session = f"bfd_instance S {{\nneighbor_ip 10.0.0.{neighbor}\n}}\n"
        return session + instance(f"unicast_peer {{\n10.0.0.2\n}}\ntrack_bfd {{\n{line}\n}}")

    assert advice(tracking("S")) == [(10, Severity.WARNING, "V tracks S, a BFD session with another director")]
    assert advice(tracking("S weight -20")) == []
    assert advice(tracking("S", neighbor=254)) == []


def with_weight(weight: int, *lines: str) -> str:
    """An instance whose priority changes by this weight when eth1 is down."""
    return instance("\n".join([*lines, "track_interface {", f"eth1 weight {weight}", "}"]))


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (with_weight(-20, "nopreempt"), "causes no failover with nopreempt"),
        (with_weight(-20, "priority 255"), "never changes a priority of 255"),
        (with_weight(20, "priority 254"), "cannot raise a priority of 254"),
        (with_weight(-20, "priority 1"), "cannot lower a priority of 1"),
    ],
)
def test_weights_without_an_effect(text: str, said: str) -> None:
    [(_, severity, message)] = advice(text)
    assert severity is Severity.WARNING
    assert said in message


def test_weights_with_an_effect() -> None:
    assert advice(with_weight(-20)) == []
    assert advice(with_weight(-20, "priority 254")) == []
    assert advice(instance("nopreempt\ntrack_interface {\neth1\n}")) == []


def test_a_quorum_that_is_never_reached_again() -> None:
    assert [message for _, _, message in advice(virtual_server(quorum=2, hysteresis=1))] == [
        "quorum 2 with hysteresis 1 is more than the sum of all weights (2)"
    ]
    assert advice(virtual_server(quorum=2, hysteresis=0)) == []


DEFINED = "vrrp_script S {\nscript /bin/true\n}\ntrack_file F {\nfile /tmp/f\n}\n"


def test_unused_definitions() -> None:
    assert advice(DEFINED + instance()) == [
        (1, Severity.NOTICE, "vrrp_script S is not used"),
        (4, Severity.NOTICE, "track_file F is not used"),
    ]
    assert advice(DEFINED + instance("track_script {\nS\n}\ntrack_file {\nF weight 1\n}")) == []


def test_advice_has_its_place_in_an_included_file() -> None:
    expanded = source("include /etc/more.conf\n", more=instance(address="10.0.0.1"))
    problem = only(examine(expanded))
    assert (problem.span.file, problem.span.line) == ("/etc/more.conf", 6)
    assert problem.span.origin == ("included from /etc/keepalived.conf:1",)


def test_advice_is_for_the_virtual_server_with_the_protocol() -> None:
    tcp, udp = (virtual_server(protocol=protocol, quorum=2, hysteresis=1) for protocol in ("TCP", "UDP"))
    assert [line for line, _, message in advice(tcp + udp) if "hysteresis" in message] == [1, 1 + tcp.count("\n")]


def test_real_servers_without_a_route_or_behind_a_gateway() -> None:
    two, three = IPv4Address("10.0.0.2"), IPv4Address("10.0.0.3")
    near, away = Route(device="eth0"), Route(device="eth0", gateway=IPv4Address("10.1.0.1"))

    def said(method: str, routes: dict[Address, Route | None]) -> list[tuple[int, Severity, str]]:
        return reported(examine(virtual_server(method=method), machine("10.1.0.7", routes=routes), [far_servers]))

    (far, none) = said("DR", {two: away, three: None})
    assert far == (7, Severity.NOTICE, "the gateway 10.1.0.1 is between this machine and the real server 10.0.0.2")
    assert none == (9, Severity.NOTICE, "there is no route to the real server 10.0.0.3")
    assert said("DR", {two: near, three: near}) == []
    assert said("NAT", {two: away, three: near}) == [], "the answers come back through this machine anyway"


def test_check_does_not_explain_a_command_that_only_doctor_shows() -> None:
    def fixes(method: str, route: Route | None) -> list[str | None]:
        host = machine("10.1.0.7", routes={IPv4Address("10.0.0.2"): route})
        return [problem.suggestion for problem in examine(virtual_server(method=method), host, [far_servers])]

    doctor = "run `pyvrrp doctor` on the director: it prints the command"
    assert fixes("TUN", Route(device="eth0")) == [f"{doctor} for each real server"]
    assert fixes("DR", None) == [doctor]
    (fix,) = fixes("DR", Route(device="eth0", gateway=IPv4Address("10.1.0.1")))
    assert str(fix).startswith("use lb_kind TUN or NAT")


def test_an_address_is_announced_on_a_device_with_neighbours() -> None:
    expanded = source(virtual_server(method="DR", more="announce dev eth0"))
    (problem,) = examine(expanded, machine("10.0.0.7"))
    assert problem.message == "`announce` on eth0, which is connected to a network"
    dummy = Device(name="eth0", kind="dummy", arp=False)
    assert examine(expanded, Host(devices={"eth0": dummy})) == ()


def test_the_own_address_of_the_machine_among_the_virtual_ones() -> None:
    def said(text: str, *addresses: str, added: str = "") -> list[str]:
        expanded = source(text)
        before = {("eth0", ip_address(word)) for word in added.split()}
        found = examine(expanded, machine(*addresses, added_addresses=lambda: before), [own_as_virtual])
        return [problem.message for problem in found]

    own = "{} is this machine's own address on eth0"
    assert said(instance(), "10.0.0.1", "fe80::1") == [own.format("10.0.0.1")]
    assert said(instance(), "10.0.0.1", "fe80::1", added="10.0.0.1") == []
    assert said(instance(address="10.0.0.9/24\n10.0.0.1/24"), "10.0.0.1", "10.0.0.9") == [own.format("10.0.0.1")]
    assert said(instance(), "10.0.0.1", "10.0.0.2") == []
    assert said(instance(), "fe80::1") == []
    assert said(instance("priority 255"), "10.0.0.1") == []
    assert said(instance("mcast_src_ip 10.0.0.7"), "10.0.0.1") == []
    assert said(instance("mcast_src_ip 10.0.0.1"), "10.0.0.1") == [own.format("10.0.0.1")]
    assert said(instance(address="10.0.0.1/24 dev eth1"), "10.0.0.1") == []
    six = instance(address="2001:db8::1/64")
    assert said(six, "2001:db8::1", "fe80::1", "10.0.0.1") == [own.format("2001:db8::1")]


def test_a_udp_check_without_require_reply() -> None:
    [(line, severity, message)] = advice(virtual_server(check="UDP_CHECK {\nretry 1\n}"))
    assert (line, severity) == (10, Severity.NOTICE)
    assert "does not answer" in message
    assert advice(virtual_server(check="UDP_CHECK {\nrequire_reply\n}")) == []
    assert advice(virtual_server(check="UDP_CHECK {\nretry 1\n}\nTCP_CHECK {\nretry 1\n}")) == []


def test_each_udp_check_is_named_once_at_its_own_line() -> None:
    silent, strict = "UDP_CHECK { # here\nretry 1\n}\n", "UDP_CHECK {\nrequire_reply\nconnect_ip 10.0.0.9\n}\n"
    pools = [
        ("10.0.0.1 53", {"10.0.0.2 53": strict, "10.0.0.2 54": silent, "10.0.0.2 55": silent, "10.0.0.3": silent}),
        ("10.0.0.1 54", {"10.0.0.2 53": silent + strict, "10.0.0.3 53": silent + silent.replace("1", "2")}),
        ("10.0.0.1 55", {f"10.0.1.{number} 53": silent for number in range(1, 30)}),
        ("fwmark 7", {"10.0.0.2 53": silent}),
        ("fwmark 7", {"fd00::2 53": silent}),
    ]
    text = ""
    for name, servers in pools:
        blocks = "".join(f"real_server {server} {{\n{checks}}}\n" for server, checks in servers.items())
        text += f"virtual_server {name} {{\nprotocol UDP\nlb_algo rr\nlb_kind NAT\n{blocks}}}\n"
    marked = [number for number, line in enumerate(text.splitlines(), 1) if line.endswith("# here")]
    assert sorted(line for line, _, message in advice(text) if "require_reply" in message) == marked


@pytest.mark.parametrize("server", ["fwmark 7", "10.0.0.1 0"])
@pytest.mark.parametrize(
    "check", ["TCP_CHECK", "UDP_CHECK", "HTTP_GET", "SSL_GET", "SMTP_CHECK", "DNS_CHECK", "PING_CHECK"]
)
def test_a_check_without_a_port(server: str, check: str) -> None:
    inside = "url {\npath /\n}\n" * check.endswith("GET") + "require_reply\n" * check.startswith("UDP")
    text = virtual_server(check=f"{check} {{\n{inside}}}").replace("10.0.0.1 80", server).replace(".3 80", ".3 0")
    wrong = [(10, Severity.WARNING, f"{check} has no port to connect to")] * (check != "PING_CHECK")
    assert [advised for advised in advice(text) if "port" in advised[2]] == wrong
    assert advice(text.replace(f"{check} {{", f"{check} {{\nconnect_port 80")) == [] or check == "PING_CHECK"


def test_calls_of_one_sip_proxy() -> None:
    sip = virtual_server(protocol="UDP", more="persistence_timeout 60\npersistence_engine sip")
    (line,) = (line for line, _, message in advice(sip) if "`ops`" in message)
    assert line == 13
    assert not [message for _, _, message in advice(sip.replace("60", "60\nops")) if "`ops`" in message]
    for more, is_named in (("", True), ("persistence_timeout 60", False)):
        found = advice(virtual_server(protocol="UDP", more=f"persistence_engine sip\nops\n{more}"))
        assert any("without persistence_timeout" in message for _, _, message in found) is is_named


PEER = "unicast_peer {\n10.0.0.2\n}\n"


@pytest.mark.parametrize(
    ("inside", "address", "messages"),
    [
        (PEER + "cloud aws", "10.0.0.1/24", []),
        ("cloud aws", "10.0.0.1/24", ["AWS has no multicast"]),
        (
            PEER.replace("10.0.0.2", "fe80::2") + "cloud aws",
            "fe80::1/64\n2a00::1/64",
            ["AWS moves IPv6 addresses only by routes"],
        ),
        (PEER + "cloud hetzner /t", "8.8.8.8/32", []),
        (
            PEER + "cloud hetzner /t",
            "10.0.0.1/32",
            ["Hetzner Cloud moves floating IPs, and 10.0.0.1 is not a public address"],
        ),
        (PEER + "cloud hetzner /open", "8.8.8.8/32", ["other users than the owner can read /open"]),
        (PEER + "cloud hetzner /none", "8.8.8.8/32", ["/none: No such file or directory"]),
    ],
)
def test_what_does_not_work_in_a_cloud(inside: str, address: str, messages: list[str]) -> None:
    answers = {"/t": ("token", False), "/open": ("token", True), "/none": "No such file or directory"}
    expanded = source(instance(inside, address))
    found = examine(expanded, Host(read_key=answers.__getitem__))
    assert [problem.message for problem in found] == messages


def test_virtual_mac_addresses_in_a_cloud() -> None:
    [(line, severity, message)] = advice(instance(PEER + "use_vmac\nvmac_xmit_base\ncloud aws"))
    assert (line, severity) == (7, Severity.WARNING)
    assert message == "AWS drops packets from other MAC addresses than its own"


def test_an_address_needs_no_prefix_length_if_its_device_has_the_subnet() -> None:
    text = instance(address="10.0.0.1\n10.0.0.2\n10.1.0.1\n10.0.0.3 dev eth1\nlabel\n10.1.0.2")

    def found(**subnets: str) -> list[tuple[int, Severity, str]]:
        given = {name: [ip_network(subnet)] for name, subnet in subnets.items()}
        expanded = source(text)
        return reported(examine(expanded, machine(subnets=given)))

    assert found(eth0="10.0.0.0/8", eth1="10.0.0.0/24") == []
    message = "10.1.0.1, 10.0.0.3 and 10.1.0.2 have no prefix length"
    assert found(eth0="10.0.0.0/24") == [(8, Severity.NOTICE, message)]
    message = "10.0.0.1, 10.0.0.2, 10.1.0.1, 10.0.0.3 and 1 more have no prefix length"
    assert found(eth0="10.9.0.1/32") == [(6, Severity.NOTICE, message)]


def test_another_virtual_address_can_have_the_subnet() -> None:
    assert advice(instance(address="10.0.0.1/24\n10.0.0.2")) == []
    assert advice(instance("use_vmac", address="10.0.0.1/24\n10.0.0.2")) == []
    assert len(advice(instance(address="10.0.0.1/24\n10.0.1.2"))) == 1


def about_subnets(address: str, *subnets: str, inside: str = "") -> list[tuple[int, Severity, str]]:
    """Advice for a machine with these subnets on eth0."""
    expanded = source(instance(inside, address))
    return reported(examine(expanded, machine(subnets={"eth0": [ip_network(subnet) for subnet in subnets]})))


def test_a_prefix_length_that_is_shorter_than_that_of_the_subnet() -> None:
    message = "the subnet of 192.0.2.10 has the prefix length 24, not 8"
    for inside in ("", "use_vmac"):
        found = about_subnets("192.0.2.11/24\n192.0.2.10/8", "192.0.2.0/24", inside=inside)
        assert found == [(7, Severity.WARNING, message)]
    message = "the subnet of 2001:db8::10 has the prefix length 64, not 32"
    assert about_subnets("2001:db8::10/32", "2001:db8::/64") == [(6, Severity.WARNING, message)]
    for address in ("192.0.2.10/24", "192.0.2.10/25", "192.0.2.10/32", "192.0.2.10/8 dev eth1"):
        assert about_subnets(address, "192.0.2.0/24", "2001:db8::/64") == []


def test_an_address_outside_of_the_subnets_of_its_interface() -> None:
    found = about_subnets("192.0.20.10/24\n192.0.2.10/24\n192.0.21.10/24", "192.0.2.0/24", "2001:db8::/64")
    message = "192.0.20.10 and 192.0.21.10 are in no subnet of eth0, which has 192.0.2.0/24"
    assert found == [(6, Severity.NOTICE, message)]
    message = "2001:db9::10 is in no subnet of eth0, which has 2001:db8::/64"
    assert about_subnets("2001:db9::10/64", "192.0.2.0/24", "2001:db8::/64") == [(6, Severity.NOTICE, message)]
    assert about_subnets("203.0.113.9/32", "192.0.2.0/24") == [], "a router has a route to this address"
    assert about_subnets("192.0.2.10/24", "2001:db8::/64") == []
    assert about_subnets("2001:db8::10/64", "fe80::/64", "192.0.2.0/24") == []


def test_addresses_that_no_machine_can_have() -> None:
    text = instance("unicast_peer {\n10.0.0.255\n}", "10.0.0.0/24") + virtual_server(second_server="10.0.0.255")
    broadcast = "10.0.0.255 is the broadcast address of 10.0.0.0/24"
    found = [advised for advised in advice(text) if "address of" in advised[2]]
    assert sorted(found) == [
        (5, Severity.WARNING, broadcast),
        (8, Severity.WARNING, "10.0.0.0 is the address of the subnet 10.0.0.0/24"),
        (19, Severity.WARNING, broadcast),
    ]


def test_a_file_with_nothing_to_do() -> None:
    assert advice("global_defs {\nrouter_id x\n}\n") == [
        (1, Severity.NOTICE, "the file has no vrrp_instance and no virtual_server")
    ]
    assert advice("static_routes {\n10.1.0.0/16 dev eth0\n}\n") == []


# ---- Advice about the text of scripts.


def script_advice(
    text: str, command: str = "/prog", unlike: tuple[str, ...] = ("process", "unit", "init")
) -> list[str]:
    """`text`: of the script /prog. `unlike`: where pyvrrp does not have the name keepalived."""
    programs = Programs(read={"/prog": text}.get, unlike_keepalived=unlike)
    return [problem.message for problem in other_names(case_of(instance(f"notify_fault {command}"), programs=programs))]


def test_the_init_script_is_missing_under_the_name_keepalived() -> None:
    assert script_advice("/etc/init.d/keepalived stop", unlike=("init",))
    assert not script_advice("systemctl stop keepalived", unlike=("init",))


@pytest.mark.parametrize("unlike", [(), ("process", "unit", "init")])
def test_the_init_script_of_another_system(unlike: tuple[str, ...]) -> None:
    """The name keepalived does not help."""
    path = "/etc/rc.d/init.d/keepalived"
    programs = Programs(read={"/prog": f"{path} stop"}.get, unlike_keepalived=unlike, missing_init_scripts=(path,))
    (problem,) = other_names(case_of(instance("notify_fault /prog"), programs=programs))
    assert problem.message.endswith(f"`{path}` does not exist on this machine")
    assert "systemctl stop pyvrrp" in str(problem.suggestion)


def test_a_command_without_a_script_that_stops_the_daemon() -> None:
    (message,) = script_advice("", '"/usr/bin/systemctl stop keepalived"')
    assert message.startswith("notify_fault of V: the command `systemctl stop keepalived` does not find pyvrrp")
    assert script_advice("", '"/etc/keepalived/prog stop"') == []


@pytest.mark.parametrize(
    "command",
    [
        "killall keepalived",
        "pkill -x keepalived",
        "kill $(pidof keepalived)",
        "pgrep /usr/sbin/keepalived",
        "ps -ef | grep keepalived",
        "systemctl stop keepalived.service",
        "service keepalived restart",
        "/etc/init.d/keepalived stop",
    ],
)
def test_scripts_that_use_the_name_keepalived(command: str) -> None:
    [message] = script_advice(f"#!/bin/sh\n# killall keepalived\npgrep nginx || {command}\n")
    assert message.startswith("notify_fault of V: /prog, line 3: ")
    assert "does not find pyvrrp" in message


@pytest.mark.parametrize(
    "text", ["pidof nginx", "pgrep -f /etc/keepalived/check.sh", "echo keepalived", "pkill keepalived_exporter"]
)
def test_scripts_that_do_not_use_the_name_keepalived(text: str) -> None:
    assert script_advice(text) == []


@pytest.mark.parametrize(
    ("command", "cure"),
    [
        (
            "ipvsadm -e -t 10.0.0.1:80 -r 10.0.0.2:80 -w 0",
            "use `pyvrrp server weight` or `pyvrrp drain`, whose changes",
        ),
        ("/sbin/ipvsadm -at 10.0.0.1:80 -r 10.0.0.2:80", "use `pyvrrp server add`, whose changes stay"),
        ("ipvsadm --delete-server -t $VIP:80 -r $RS", "use `pyvrrp server remove`, whose changes stay"),
        ("ipvsadm -C", "use `pyvrrp reload`, whose changes stay"),
        ("ipvsadm --restore </etc/ipvs", "use `pyvrrp reload`, whose changes stay"),
        ("ipvsadm -Ln", None),
        ("ipvsadm -L -n --rate | grep -e -A", None),
        ("ipvsadm --list --exact", None),
        ("ipvsadm -Z", None),
    ],
)
def test_scripts_that_change_the_ipvs_table(command: str, cure: str | None) -> None:
    read = {"/prog": f"#!/bin/sh\n# ipvsadm -C\n{command}\n"}.get
    found = examine(instance("notify_master /prog") + virtual_server(), None, [foreign_changes], read)
    assert [(problem.suggestion or "").startswith(cure or "?") for problem in found] == [True] * (cure is not None)
    assert all(problem.message.startswith("notify_master of V: /prog, line 3: `ipvsadm -") for problem in found)


def test_a_script_is_not_advised_to_drain_a_server_on_all_directors() -> None:
    read = {"/prog": "#!/bin/sh\nipvsadm -e -t 10.0.0.1:80 -r 10.0.0.2:80 -w 0\n"}.get
    shared = f"keep_connections\nshare_drains\nauth_hmac {{\nkey 1 {'k' * 32}\nactive_key 1\n}}"
    (problem,) = examine(instance(f"notify_backup /prog\n{shared}") + virtual_server(), None, [foreign_changes], read)
    assert problem.suggestion == "use `pyvrrp server weight`, whose changes stay"


def test_a_virtual_server_whose_address_nobody_has() -> None:
    [(line, severity, message)] = advice(instance(address="10.0.0.9/24") + virtual_server(), "10.0.0.7")
    assert (line, severity) == (9, Severity.WARNING)
    assert message == "no vrrp_instance has the address of virtual_server 10.0.0.1 80"
    assert advice(instance() + virtual_server(), "10.0.0.7") == []
    assert advice(instance(address="10.0.0.9/24") + virtual_server(), "10.0.0.1") == []
    assert advice(instance('notify_master "/x"', "10.0.0.9/24") + virtual_server(), "10.0.0.7") == []
    assert advice(virtual_server(), "10.0.0.7") == [], "routers may lead clients here"


def test_clients_that_stay_with_a_dead_server() -> None:
    def found(text: str, *on: str) -> list[tuple[int, str]]:
        expanded = source(text)
        problems = examine(expanded, machine(sysctls={f"net/ipv4/vs/{line}": int(line in on) for line in IPVS}))
        return [(problem.span.line, problem.suggestion or "") for problem in problems if "stay with" in problem.message]

    gone = "sysctl -w net.ipv4.vs.expire_nodest_conn=1 | tee -a /etc/sysctl.d/60-pyvrrp.conf"
    assert found(virtual_server(protocol="UDP")) == [(2, gone)]
    assert found(virtual_server(protocol="UDP"), "expire_nodest_conn") == []
    assert found(virtual_server().replace("protocol TCP\n", "")) == [], "UDP by default, which is an error"
    assert found(virtual_server(protocol="UDP", more="ops")) == []
    inhibited = virtual_server(protocol="UDP", more="inhibit_on_failure")
    assert found(inhibited, "expire_nodest_conn") == [(2, "delete inhibit_on_failure")]
    persistent = virtual_server(more="persistence_timeout 60\ninhibit_on_failure")
    template = gone.replace("nodest_conn", "quiescent_template")
    assert found(persistent) == [(12, template)]
    assert found(persistent, "expire_quiescent_template") == []
    assert found(virtual_server(more="persistence_timeout 60")) == []
    expanded = source(virtual_server(protocol="UDP"))
    (problem,) = examine(expanded, machine())
    assert problem.suggestion == f"modprobe ip_vs && {gone}"


def test_a_gateway_whose_sides_can_have_different_masters() -> None:
    def found(*texts: str, forwards: bool = True) -> list[str]:
        expanded = source("".join(texts))
        problems = examine(expanded, machine(sysctls={"net/ipv4/ip_forward": int(forwards)}))
        return [problem.message for problem in problems if "different masters" in problem.message]

    inside = instance(name="IN", interface="eth1", address="10.1.0.1/24", router_id=6)
    message = "V on eth0 and IN on eth1 can have different masters"
    assert found(instance(), inside) == [message]
    assert found(instance(), inside, forwards=False) == []
    assert found(instance(), inside, "vrrp_sync_group G {\ngroup {\nV\nIN\n}\n}\n") == []
    assert found(instance(), inside.replace("eth1", "eth0")) == []
    both = [text.replace("{\n", "{\ntrack_interface {\n%s\n}\n", 1) for text in (instance(), inside)]
    assert found(both[0] % "eth1", both[1] % "eth0") == []
    assert found(both[0] % "eth1", inside) == [message]


def test_no_warning_if_the_name_is_installed() -> None:
    assert script_advice("killall keepalived", unlike=("unit",)) == []
    assert script_advice("systemctl stop keepalived", unlike=("process",)) == []
    assert len(script_advice("systemctl stop keepalived", unlike=("unit",))) == 1


def test_scripts_in_the_command_itself() -> None:
    assert "the command `killall keepalived` does" in script_advice("", "\"/bin/sh -c 'killall keepalived'\"")[0]
    assert "/prog, line 1" in script_advice("killall keepalived", '"/bin/bash -x /prog now"')[0]


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("ps ax | grep -q [w]eb && echo 1 || echo 0", "its status is that of `echo 0`"),
        ("wget -q http://127.0.0.1/ || true", "its status is that of `true`"),
        ("systemctl is-active web; exit 0", "its status is that of `exit 0`"),
        ("pgrep -f webserverd && exit 0 || exit 1", "`pgrep -f webserverd` finds the shell that runs it"),
        ("ps ax | grep webserverd", "`grep webserverd` finds itself in the list of processes"),
        ("ps -ef | grep -q 'webserverd'", "`grep webserverd` finds itself in the list of processes"),
        ("ps ax | grep [w]eb | wc -l", "its status is that of `wc -l`"),
        ("curl -s http://127.0.0.1/ | head -1", "its status is that of `head -1`"),
        ("test $(ps ax | grep [w]eb | wc -l) -gt 0", None),
        ("ps ax | grep [w]eb | wc -l | grep -qv '^0'", None),
        ("ps ax | grep -q [w]eb", None),
        ("ps ax | grep web | grep -v grep", None),
        ("ps -e | grep web", None),
        ("pgrep -f webserverd", None),
        ("/usr/bin/pgrep -f 'java.*Main' -u web", None),
        ("pgrep webserverd && exit 0 || exit 1", None),
        ("pgrep -f [w]ebserverd || exit 1", None),
        ("test -e /x || exit 1; exit 0", None),
        ("test -e /x && echo found", None),
        ("/usr/bin/pidof web", None),
    ],
)
def test_commands_that_cannot_fail(command: str, reason: str | None) -> None:
    found = why_it_succeeds(command)
    assert (None if found is None else found[0]) == reason
    if reason is not None:
        assert "-c" not in with_shell("script", command)


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("/usr/bin/docker inspect web", "`docker inspect` succeeds if the container is stopped"),
        ("podman container inspect -f '{{.State.Running}}' web", "`podman container inspect` succeeds if"),
        ("docker inspect web >/dev/null 2>&1 || exit 1", "`docker inspect` succeeds if the container is stopped"),
        ("if docker ps -q -f name=web; then\n  exit 0\nfi\nexit 1", "`docker ps` succeeds with an empty list"),
        ("docker compose ps web", "`docker compose ps` succeeds with an empty list"),
        ("systemctl show -p ActiveState web", "`systemctl show` succeeds if the unit is stopped"),
        ("ss -ltn 'sport = :80'", "`ss` prints a list, and succeeds if it is empty"),
        ("ip -o addr show dev eth1", "`ip -o addr` prints a list, and succeeds if it is empty"),
        ("curl -s -o /dev/null http://127.0.0.1/", "`curl` without `-f` succeeds if the page has status 500"),
        ("! curl --silent \\\n  localhost && exit 1\nexit 0", "`curl` without `-f` succeeds"),
        ("docker inspect web | grep -q healthy", "`grep healthy` succeeds for `unhealthy`, too"),
        (
            "if systemctl status web | grep -qi 'active'; then exit 0; fi; exit 1",
            "`grep active` succeeds for `inactive`",
        ),
        ("docker inspect web | grep -qw healthy", None),
        ("docker inspect web | grep -q '\"healthy\"'", None),
        ("docker inspect web | grep -v unhealthy", None),
        ("docker ps -q -f name=web | grep -q .", None),
        ('[ "$(docker inspect -f {{.State.Running}} web)" = true ]', None),
        ("[ $(docker inspect -f {{.State.Running}} web) = true ]", None),
        ("STATE=$(docker inspect web)\ncase $STATE in *running*) exit 0;; esac\nexit 1", None),
        ("curl -sf http://127.0.0.1/", None),
        ("curl -s --fail http://127.0.0.1/", None),
        ("curl -s telnet://127.0.0.1:25", None),
        ("curl -s http://127.0.0.1/ -o /tmp/page && grep -q ready /tmp/page", None),
        ("systemctl is-active web", None),
        ("systemctl is-enabled web", "`systemctl is-enabled` succeeds if the unit is stopped"),
        ("haproxy -c -f /etc/haproxy.cfg", "`haproxy` checks the configuration file"),
        ("nginx -t && pidof nginx", None),
        ("ip route show", "`ip route` prints a list"),
        ("ip route get 192.0.2.1", None),
        ("ip link show", "`ip link show` prints a list"),
        ("ip link show ppp0", None),
        ("ps -C nginx", None),
        ("echo 'several\nlines'; docker inspect web", None),
    ],
)
def test_checks_whose_status_says_nothing(script: str, reason: str | None) -> None:
    found = why_it_says_nothing(script)
    assert found is None if reason is None else found is not None and found[0].startswith(reason)


@pytest.mark.parametrize(
    ("script", "endless"),
    [
        ("ping 192.0.2.1", True),
        ("/bin/ping -W 1 192.0.2.1 >/dev/null || exit 1", True),
        ("ping -c1 192.0.2.1", False),
        ("ping -qw 2 192.0.2.1", False),
        ("timeout 1 ping 192.0.2.1", False),
        ("fping 192.0.2.1", False),
    ],
)
def test_checks_that_never_end(script: str, endless: bool) -> None:
    assert never_ends(script) == endless


def test_problems_of_tracked_commands() -> None:
    text = """\
vrrp_script a {
script "killall -0 web"
}
vrrp_script b {
script "/bin/sh -c 'pidof web || true'"
}
vrrp_instance V {
interface eth0
virtual_router_id 5
notify "echo x"
track_script {
a
b
}
virtual_ipaddress {
10.0.0.1/24
}
}
"""
    found = useless_scripts(case_of(text, programs=Programs(find=lambda program: f"/usr/bin/{program}")))
    assert [(problem.span.line, problem.severity, problem.message, problem.suggestion) for problem in found] == [
        (2, Severity.NOTICE, "script of a: `killall` has no path", "write `/usr/bin/killall`"),
        (
            5,
            Severity.WARNING,
            "script of b: this command cannot fail: its status is that of `true`",
            "end it with a status other than 0 if the check fails",
        ),
    ]


@pytest.mark.parametrize(
    ("block", "place"),
    [
        ("virtual_routes { 10.1.0.0/24 via 10.0.0.3 10.2.0.0/24 via 10.0.0.3 }", 5),
        ("virtual_routes { default via 10.0.0.3 2001:db8::/64 via fe80::1 }", 5),
        ("virtual_rules { from 10.1.0.0/24 table 1 from 10.2.0.0/24 }", 6),
    ],
)
def test_two_routes_or_rules_on_one_line(block: str, place: int) -> None:
    expanded = source(instance(block))
    (problem,) = (problem for problem in examine(expanded) if "two" in problem.message)
    assert (problem.severity, problem.span.line) == (Severity.ERROR, 4)
    assert problem.span.column == len(" ".join(block.split()[: place + 1])) - len(block.split()[place]) + 1
    static = block.replace("virtual", "static")
    assert any("are on one line" in message for _, _, message in advice(static))


def test_one_route_with_several_routers() -> None:
    routes = "10.1.0.0/24 nexthop via 10.0.0.3 nexthop via 10.0.0.4\ndefault via 10.0.0.3\nfrom 10.1.0.1 to 10.2.0.0/24"
    assert not [problem for problem in advice(instance(f"virtual_routes {{\n{routes}\n}}")) if "one line" in problem[2]]


def test_mail_addresses_with_a_comma_after_them() -> None:
    text = "global_defs {\nnotification_email {\na@example.com, b@example.com\n}\n}\n" + instance()
    assert advice(text) == [(3, Severity.WARNING, "`a@example.com,` is not a mail address")]
    assert advice(text.replace(",", "")) == []


def test_two_scripts_with_the_same_name() -> None:
    script = "vrrp_script s {\nscript /bin/true\n}\n"
    text = script + instance("track_script {\ns\n}")
    assert advice(text) == []
    assert advice(script + text) == [(4, Severity.WARNING, "vrrp_script s is already defined in line 1")]


def test_a_script_in_the_backup_of_an_editor() -> None:
    """Both definitions are in the same line of their files."""
    script = "vrrp_script s {\nscript /bin/true\n}\n"
    text = "include backup.conf\ninclude web.conf\n" + instance("track_script {\ns\n}")
    problem = only(examine(source(text, backup=script, web=script), None))
    assert problem.message == "vrrp_script s is already defined in line 1 of /etc/backup.conf"


def test_nat_for_clients_in_the_network_of_the_real_servers() -> None:
    def said(text: str, network: str = "10.0.0.0/24", gateway: str | None = None) -> list[str | None]:
        expanded, servers = source(text), [ip_address("10.0.0.2"), ip_address("10.0.0.3")]
        routes = dict.fromkeys(servers, Route(device="eth0", gateway=None if gateway is None else ip_address(gateway)))
        found = examine(expanded, machine(routes=routes, subnets={"eth0": [ip_network(network)]}))
        return [problem.suggestion for problem in found if "with NAT" in problem.message]

    server = virtual_server(method="NAT")
    assert said(server) == ["use DR"]
    assert said(server.replace("real_server 10.0.0.2 80", "real_server 10.0.0.2 8080")) == [
        "use DR, and port 80 on the real servers"
    ]
    assert said(virtual_server(method="DR")) == []
    assert said(server, "10.0.0.2/31") == [], "the clients are elsewhere"
    group = "virtual_server_group G {\n10.0.0.1 80\n}\n" + server.replace(
        "virtual_server 10.0.0.1 80", "virtual_server group G"
    )
    assert said(group) == ["use DR"]
    assert said(server, gateway="10.0.0.254") == []


def test_nat_of_one_real_server() -> None:
    expanded = source(virtual_server(method="DR", check="lvs_method NAT"))
    found = examine(
        expanded,
        machine(routes={ip_address("10.0.0.3"): Route(device="eth0")}, subnets={"eth0": [ip_network("10.0.0.0/24")]}),
    )
    assert [problem.span.line for problem in found if "with NAT" in problem.message] == [10]


@pytest.mark.parametrize("address", ["10.0.0.255", "10.0.0.0"])
def test_the_broadcast_address_as_real_server(address: str) -> None:
    """Also without VRRP: the networks are those of this machine."""
    expanded = source(virtual_server(second_server=address))
    found = examine(expanded, machine(subnets={"eth0": [ip_network("10.0.0.0/24")]}))
    assert [problem.effect for problem in found] == ["no machine can have it"]


@pytest.mark.parametrize(
    "text",
    [
        instance("unicast_src_ip 10.0.0.255\nunicast_peer {\n10.0.0.3\n}"),
        instance() + "bfd_instance b {\nneighbor_ip 10.0.0.255\n}\n",
        instance(address="224.0.0.9/32"),
        instance(address="ff02::9/128"),
    ],
)
def test_other_addresses_that_no_machine_can_have(text: str) -> None:
    found = examine(text)
    assert "no machine can have it" in [problem.effect for problem in found]


def test_a_director_without_a_line_to_the_provider() -> None:
    secret = f"keep_connections\nauth_hmac {{\nkey 1 {32 * 'k'}\nactive_key 1\n}}"
    shared, tracked = f"dhcp_address eth1 52:54:00:12:34:56\n{secret}", "track_interface {\neth1\n}"
    assert advice(instance(shared)) == [(4, Severity.WARNING, "V does not track eth1")]
    assert advice(instance(f"{shared}\n{tracked}")) == []
    assert advice(instance(shared) + f"vrrp_sync_group G {{\ngroup {{\nV\n}}\n{tracked}\n}}\n") == []


def test_who_can_read_copied_connections() -> None:
    copies, secret = instance("keep_connections"), f"auth_hmac {{\nkey 1 {32 * 'k'}\nactive_key 1\n}}"
    message = "all machines on the network of eth0 can read and add copied connections"
    assert advice(copies) == [(4, Severity.NOTICE, message)]
    assert advice(instance(f"keep_connections\n{secret}")) == []
    assert advice(instance("keep_connections\nunicast_peer {\n10.0.0.3\n}")) == []
    second = instance("keep_connections", "10.0.1.1/24", name="W", interface="eth1")
    assert [(line, severity) for line, severity, _ in advice(copies + second)] == [
        (4, Severity.NOTICE),
        (12, Severity.WARNING),
    ]


OWN, OTHER = "{} chk checks what run_unit starts", "{} chk counts on a backup, too"


@pytest.mark.parametrize(
    ("definition", "kind", "said"),
    [
        ("vrrp_track_unit chk {\nunit nginx\n}", "track_unit", [OWN]),
        ("vrrp_track_unit chk {\nunit nginx-exporter\n}", "track_unit", []),
        ("vrrp_track_process chk {\nprocess nginx\n}", "track_process", [OWN]),
        ("vrrp_track_process chk {\nprocess haproxy\n}", "track_process", [OTHER]),
        ('vrrp_script chk {\nscript "/usr/bin/killall -0 nginx"\n}', "track_script", [OWN]),
        ('vrrp_script chk {\nscript "/usr/bin/systemctl is-active nginx"\n}', "track_script", [OWN]),
        ('vrrp_script chk {\nscript "/etc/keepalived/check_nginx.sh"\n}', "track_script", [OWN]),
        ('vrrp_script chk {\nscript "/usr/bin/curl -f http://localhost/"\n}', "track_script", [OTHER]),
    ],
)
def test_checks_of_a_unit_that_runs_on_the_master_only(definition: str, kind: str, said: list[str]) -> None:
    text = f"{definition}\n{instance(f'run_unit nginx{chr(10)}{kind} {{{chr(10)}chk{chr(10)}}}')}"
    found = [message for _, _, message in advice(text) if "chk" in message]
    assert found == [message.format(kind) for message in said]
    (loaded,) = load(source(text)).config.vrrp_instances
    assert [name for _, name in loaded.unit_checks] == (["chk"] if said == [OWN] else [])
    assert [
        message for _, _, message in advice(text.replace("\nchk\n", "\nchk weight -60\n")) if "chk" in message
    ] == found


def test_a_check_is_named_after_the_unit_of_its_sync_group() -> None:
    script = 'vrrp_script chk_nginx {\nscript "/usr/bin/curl -f http://localhost/"\n}\n'
    group = "vrrp_sync_group G {\ngroup {\nV\n}\nrun_unit nginx\ntrack_script {\nchk_nginx\n}\n}\n"
    (loaded,) = load(source(script + instance("") + group)).config.vrrp_instances
    assert [name for _, name in loaded.unit_checks] == ["chk_nginx"]


def test_a_unit_of_two_instances() -> None:
    text = instance("run_unit dhcpd") + instance("run_unit dhcpd.service").replace("vrrp_instance V", "vrrp_instance W")
    found = [message for _, _, message in advice(text) if "run_unit" in message]
    assert found == ["run_unit dhcpd.service is in V and W"]


@pytest.mark.parametrize(
    ("name", "suggestion"),
    [("cron.timr", "did you mean `run_unit cron.timer`?"), ("vpn@", "write `run_unit vpn@INSTANCE.service`")],
)
def test_a_name_that_no_unit_can_have(name: str, suggestion: str) -> None:
    for block in (
        instance(f"run_unit {name}"),
        instance("") + f"vrrp_sync_group G {{\ngroup {{\nV\n}}\nrun_unit {name}\n}}\n",
    ):
        problems = load(source(block)).problems
        assert [problem.suggestion for problem in problems if "run_unit" in problem.span.text] == [suggestion]


@pytest.mark.parametrize(("lines", "found"), [("advert_int 1", 0), ("version 3\nadvert_int 0.2", 1)])
def test_a_restart_that_cannot_keep_the_state(lines: str, found: int) -> None:
    text = f"global_defs {{\nkeep_state_on_restart\n}}\n{instance(lines)}"
    assert [line for line, _, message in advice(text) if "keep_state_on_restart" in message] == [2] * found
