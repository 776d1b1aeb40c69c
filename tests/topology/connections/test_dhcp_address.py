"""Two directors share the Internet connection of one customer (`dhcp_address`)."""

from __future__ import annotations

import os
import re
import signal
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from pyvrrp.kernel.devices.expiring_addresses import LIFETIME
from tests.releases import LAST_RELEASE, ROOT, unpack
from tests.topology.helpers import daemons
from tests.topology.helpers.commands import install_program, replace_files
from tests.topology.helpers.daemons import OURS, crash, pyvrrp, show
from tests.topology.helpers.findings import doctor
from tests.topology.helpers.gateways import PORT, Talk, helper
from tests.topology.helpers.lab import CALM, Lab, instance
from tests.topology.helpers.net import Host, inside
from tests.topology.helpers.provider import (
    ADDRESS,
    GATEWAY,
    MAC,
    OTHER,
    PAGE,
    ROUTER,
    SERVERS,
    SITE,
    Provider,
    reaches,
)
from tests.topology.helpers.waiting_clients import KEYWORD, LINK, is_established

pytestmark = [pytest.mark.root, pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)]

LEASED = "valid_lft 600 preferred_lft 600"
"""What addresses by another DHCP client have."""
PATIENT = "down_timer_adverts 15"
"""For a backup that must not take over from a master that pauses for a second."""
SLOW = f"advert_int {CALM}"
"""For `pyvrrp failover`, which gives the other director little more than one interval to take over."""


@pytest.fixture
def provider(lab: Lab) -> Iterator[Provider]:
    bed = Provider(lab)
    yield bed
    bed.close()


def lose_power(lab: Lab, name: str) -> None:
    for segment in (0, 1):
        lab.set_cable(name, segment, up=False)
    lab.kill(name)


def command(lab: Lab, name: str, *words: str) -> None:
    done = pyvrrp(*words, "--socket", lab.daemons[name].socket)
    assert done.returncode == 0, done.stderr


def settings(host: Host) -> list[str]:
    """What `dhcp_address` changes."""
    paths = "ipv6/conf/eth1/disable_ipv6", "ipv4/conf/eth1/arp_ignore", "netfilter/nf_conntrack_tcp_be_liberal"
    return [
        *host.run("cat", *(f"/proc/sys/net/{path}" for path in paths)).split(),
        host.run("ip", "-br", "link", "show", "eth1"),
    ]


def has_ipv6(host: Host) -> bool:
    return settings(host)[0] == "0"


@pytest.mark.parametrize(
    "program", [name if name == "dnsmasq" else pytest.param(name, marks=pytest.mark.release) for name in SERVERS]
)
def test_a_takeover_keeps_the_address_and_the_connections(lab: Lab, provider: Provider, program: str) -> None:
    provider.serve(program, seconds=20)  # so it is also renewed all the time
    for host in lab.hosts.values():
        host.run_ip("route add default via 192.0.2.77")  # nobody has this address
    provider.start("d1")
    provider.until_online("d1")
    lab.hosts["d2"].run_ip("route del default via 192.0.2.77")
    provider.start("d2", PATIENT)
    lab.until(lambda: provider.state("d2").get("address") == f"{ADDRESS}/24", what="d2 knows the address")
    talk = Talk(provider.client, provider.host, socket.SOCK_STREAM, (SITE, PORT))
    assert talk.works()
    lab.until(lambda: (lab.daemons["d2"].show()["connections"] or {}).get("copied"), what="d2 has the connection")
    assert reaches(lab.hosts["d1"])
    lab.until(lambda: reaches(lab.hosts["d2"]), what="d2 reaches the Internet through d1")
    with inside(lab.hosts["d2"].namespace):
        other_program = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    with other_program, pytest.raises(OSError, match="No buffer space available"):  # the kernel drops it
        other_program.sendto(bytes.fromhex("ff" * 6 + "525400123456" + "0806") + bytes(46), ("eth1", 0x806))
    assert provider.senders() == {"d1": {MAC}, "d2": set()}
    before = provider.state("d2")["at"]

    lose_power(lab, "d1")
    provider.until_online("d2")
    assert talk.works(server_first=True)
    assert reaches(lab.hosts["d2"])
    lab.until(lambda: provider.state("d2")["at"] > before, what="the provider confirms the address")
    assert provider.senders() == {"d1": set(), "d2": {MAC}}
    before = provider.state("d2")["at"]
    lab.until(lambda: provider.state("d2")["at"] > before, what="d2 renews the lease")
    assert talk.works()
    assert "connections end" not in lab.daemons["d2"].log()
    said = show("VI_1", "--socket", lab.daemons["d2"].socket).stdout
    assert f"Internet       {ADDRESS} from 203.0.113.1 (" in said
    talk.close()


def test_the_provider_gives_another_address_and_the_first_director_returns(lab: Lab, provider: Provider) -> None:
    provider.serve("dnsmasq")
    provider.start("d1")
    provider.until_online("d1")
    provider.start("d2", SLOW)
    lab.until(lambda: provider.state("d2").get("address") == f"{ADDRESS}/24", what="d2 knows the address")
    provider.silence()
    provider.serve("dnsmasq", OTHER)
    lose_power(lab, "d1")
    provider.until_online("d2", OTHER)
    lab.until_logged("d2", f"(VI_1) the provider refuses {ADDRESS}: connections end")
    lab.until_logged("d2", f"(VI_1) the provider gives {OTHER}")

    for segment in (0, 1):
        lab.set_cable("d1", segment, up=True)
    provider.start("d1", SLOW)
    lab.until(lambda: provider.state("d1").get("address") == f"{OTHER}/24", what="d1 knows the new address")
    provider.silence()
    command(lab, "d2", "failover", "VI_1")
    provider.until_online("d1", OTHER)
    lab.until(lambda: reaches(lab.hosts["d2"]), what="d2 reaches the Internet through d1")


@pytest.mark.release
def test_a_stop_with_reset_broken_connections(lab: Lab, provider: Provider) -> None:
    """Both keywords need CAP_NET_RAW in the same helper, and both have work at a stop."""
    provider.serve("dnsmasq")
    for name in lab.hosts:
        provider.start(name, SLOW, LINK.removeprefix("keep_connections"), KEYWORD)
        provider.until_online("d1")
    lab.until(lambda: lab.daemons["d2"].count_connected() == 1, what="the directors are connected")
    lab.hosts["d1"].run("nft", "flush ruleset")
    with inside(lab.hosts["d1"].namespace):
        listener = socket.create_server((GATEWAY, PORT))
    with inside(provider.client.namespace):
        client = socket.create_connection((GATEWAY, PORT))
    with listener, client, listener.accept()[0] as server:
        lab.stop("d1")
        provider.until_online("d2")
        lab.until(lambda: not is_established(client) and not is_established(server), what="both ends are reset")


@pytest.mark.release
def test_the_provider_changes_its_router(lab: Lab, provider: Provider) -> None:
    provider.serve("dnsmasq", seconds=20)
    provider.start("d1")
    provider.until_online("d1")
    provider.silence()
    provider.host.run_ip("address add 203.0.113.2/24 dev eth0")
    provider.serve("dnsmasq", seconds=20, router="203.0.113.2")
    routes = lab.hosts["d1"].run
    lab.until(lambda: "default via 203.0.113.2 " in routes("ip", "route"), what="d1 uses the new router")
    assert routes("ip", "route").count("default") == 1
    assert reaches(provider.client)


@pytest.mark.release
def test_a_director_without_a_line_to_the_provider_is_not_master(lab: Lab, provider: Provider) -> None:
    provider.serve("dnsmasq")
    provider.start("d1")
    provider.until_online("d1")
    provider.start("d2", PATIENT)
    lab.until(lambda: provider.state("d2").get("address"), what="d2 knows the address")
    lab.set_cable("d1", 1, up=False)
    provider.until_online("d2")
    lab.until(lambda: reaches(lab.hosts["d1"]), what="d1 reaches the Internet through d2")
    lab.set_cable("d1", 1, up=True)
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["state"] == "BACKUP", what="d1 is well again")
    assert provider.holder() == ["d2"]
    assert provider.senders()["d1"] == set()
    lab.hosts["d1"].run_ip(f"address add 203.0.113.60/24 dev eth1 {LEASED}")  # as another DHCP client does
    text = "dhcp_address: another program has given 203.0.113.60 to eth1; `pyvrrp doctor` finds it"
    lab.until(lambda: f"(VI_1) {text}" in lab.daemons["d1"].log(), what="d1 says so")


def test_the_address_does_not_outlive_killed_processes(lab: Lab, provider: Provider) -> None:
    provider.serve("dnsmasq")
    provider.start("d1")
    provider.until_online("d1")
    provider.start("d2")
    lab.until(lambda: provider.state("d2").get("address"), what="d2 knows the address")
    lab.kill("d1")
    provider.until_online("d2")
    assert "default" not in lab.hosts["d1"].run("ip", "route")

    lab.hosts["d1"].run_ip(f"address add {ADDRESS}/24 dev eth1 valid_lft 9 preferred_lft 9")  # only a moment later
    provider.start("d1")
    lab.until(lambda: not lab.hosts["d1"].holds(ADDRESS), what="the next start removes it")


@pytest.mark.release
def test_a_restart_and_a_reload_change_only_what_they_must(lab: Lab, provider: Provider) -> None:
    host = lab.hosts["d1"]
    original = settings(host)
    provider.serve("dnsmasq")
    without = instance(priority=190, vips=(f"{GATEWAY}/24",), more="keep_connections")
    lab.start("d1", OURS, without)
    lab.until(lambda: lab.daemons["d1"].show()["connections"], what="the process runs with fewer rights")
    lab.reload("d1", without.replace("keep_connections", f"keep_connections\n    dhcp_address eth1 {MAC}"))
    provider.until_online("d1")
    provider.silence()
    before = helper(lab, "d1")
    command(lab, "d1", "restart")
    lab.until(lambda: helper(lab, "d1") != before, what="another process has begun")
    lab.holds_for(lambda: host.holds(ADDRESS), seconds=LIFETIME + 3, what="d1 has the address")
    assert reaches(provider.client)
    crash(helper(lab, "d1"))
    lab.holds_for(lambda: host.holds(ADDRESS), seconds=LIFETIME + 3, what="d1 has the address")

    assert settings(host)[:3] == ["0", "1", "1"]
    assert MAC in settings(host)[3]
    lab.reload("d1", without)
    lab.until(lambda: settings(host) == original, what="eth1 has its original settings")
    lab.stop("d1")
    assert not host.ledgers()


def test_ipv6_stays_off_and_a_crash_of_the_vrrp_worker_changes_nothing(lab: Lab, provider: Provider) -> None:
    host = lab.hosts["d1"]
    host.set_sysctls("net.ipv6.conf.eth1.disable_ipv6=1")
    original = settings(host)
    provider.serve("dnsmasq")
    provider.start("d1", "down_timer_adverts 80")  # the time for the next worker
    provider.until_online("d1")
    assert not has_ipv6(host)
    talk = Talk(provider.client, provider.host, socket.SOCK_STREAM, (SITE, PORT))
    assert talk.works()
    crash(lab.daemons["d1"].vrrp_worker())
    lab.until(lambda: lab.daemons["d1"].log().count("Entering MASTER") == 2, what="the next worker is master")
    provider.until_online("d1")
    assert talk.works(server_first=True)
    talk.close()
    lab.stop("d1")
    assert settings(host) == original


@pytest.mark.normal_priority
def test_rules_that_were_saved_on_a_backup_can_be_loaded(lab: Lab, provider: Provider) -> None:
    host, file = lab.hosts["d1"], lab.directory / "saved.nft"
    provider.start("d1", "advert_int 40")  # it stays backup for two minutes
    lab.until(lambda: "pyvrrp-silence" in host.run("nft", "list", "tables"), what="eth1 is silent")
    tables = sorted(host.run("nft", "list", "tables").splitlines())
    (save,) = re.findall(r"```sh\n(.*nft list tables.*)\n```", PAGE.read_text())
    host.run("sh", "-c", save.replace("/etc/nftables.conf", str(file)))
    assert "masquerade" in file.read_text()
    assert "pyvrrp" not in file.read_text()
    for text in (file.read_text(), f"flush ruleset\n{host.run('nft', 'list', 'ruleset')}"):
        file.write_text(text)
        host.run("nft", "-f", str(file))
        assert sorted(host.run("nft", "list", "tables").splitlines()) == tables


@pytest.mark.normal_priority
def test_an_upgrade_keeps_the_address_and_ipv6(
    lab: Lab, provider: Provider, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site, program = tmp_path / "site", tmp_path / "pyvrrpd"
    monkeypatch.setitem(daemons.PROGRAMS, OURS, str(program))
    install_program(program, site)
    replace_files(site, unpack(LAST_RELEASE, tmp_path / "release"))
    original = settings(lab.hosts["d2"])
    provider.serve("dnsmasq")
    provider.start("d1")
    provider.until_online("d1")
    provider.start("d2", "down_timer_adverts 100")
    lab.until(lambda: provider.state("d2").get("address"), what="d2 knows the address")
    talk = Talk(provider.client, provider.host, socket.SOCK_STREAM, (SITE, PORT))
    assert talk.works()
    replace_files(site, ROOT)
    for name in lab.hosts:
        command(lab, name, "restart")
    provider.until_online("d1")
    assert talk.works(server_first=True)
    talk.close()
    lab.stop("d1")
    provider.until_online("d2")
    assert has_ipv6(lab.hosts["d2"])
    lab.stop("d2")
    assert settings(lab.hosts["d2"])[:3] == original[:3]
    assert MAC not in settings(lab.hosts["d2"])[3]


def test_a_silent_provider_ends_nothing(lab: Lab, provider: Provider) -> None:
    """The directors tell each other the lease again and again, which must not make it older."""
    provider.serve("dnsmasq")
    provider.start("d1")
    provider.until_online("d1")
    provider.start("d2", "down_timer_adverts 100")
    lab.until(lambda: provider.state("d2").get("address"), what="d2 knows the address")
    end = provider.state("d2")["end"]
    provider.silence()
    command(lab, "d1", "restart")
    lab.until(lambda: provider.state("d1").get("router"), what="d1 knows the lease from d2")
    problem = "the provider does not answer"
    lab.until(lambda: provider.state("d1")["problem"] == problem, what="d1 has asked several times")
    assert lab.hosts["d1"].holds(ADDRESS)
    assert provider.state("d2")["end"] == end


@pytest.mark.release
def test_an_address_alone_in_its_network(lab: Lab, provider: Provider) -> None:
    """A lease with a mask of 32 bits, classless routes, an MTU, and a short time."""
    router = "cb:00:71:01"
    inside = f"19:c0:00:02:00:{router}"  # half of the network between the directors
    routes = f"20:{router}:00:00:00:00:00:{router}:{inside}"
    options = f"option subnet-mask 255.255.255.255; option interface-mtu 1400; option classless-routes {routes};"
    provider.serve("isc", seconds=20, options=options)
    provider.start("d1")
    provider.until_online("d1")
    lab.until(lambda: provider.state("d1").get("address") == f"{ADDRESS}/32", what="d1 reports the address")
    host = lab.hosts["d1"]
    routes = host.run("ip", "route", "show", "dev", "eth1")
    assert f"default via {ROUTER} " in routes
    assert f"src {ADDRESS}" in routes
    assert "mtu 1400" in routes
    before = provider.state("d1")["at"]
    lab.until(lambda: provider.state("d1")["at"] != before, what="the lease is renewed")
    routes = host.run("ip", "route")
    assert routes.count("default") == 1
    assert "192.0.2.0/25" not in routes
    assert reaches(host)


@pytest.mark.release
def test_a_dead_line_behind_the_switch(lab: Lab, provider: Provider) -> None:
    provider.serve("dnsmasq")
    provider.start("d1")
    provider.until_online("d1")
    provider.host.set_link("eth0", up=False)
    problem = f"the provider's router {ROUTER} does not answer"
    lab.until(lambda: provider.state("d1")["problem"] == problem, within=60, what="the master notices it")
    assert problem in show("--socket", lab.daemons["d1"].socket).stdout
    assert [finding for finding in doctor(lab.hosts["d1"], "--listen", "0") if problem in finding["message"]]
    provider.host.set_link("eth0", up=True)
    lab.until(lambda: not provider.state("d1")["problem"], within=60, what="the line works again")


@pytest.mark.release
def test_the_page_of_the_modem_and_ipv6(lab: Lab, provider: Provider) -> None:
    """Both work on the master only. No route of the time as backup remains there."""
    provider.host.run_ip("address add 192.168.100.1/24 dev eth0")
    provider.serve("dnsmasq")
    more = "virtual_ipaddress_excluded {\n 192.168.100.2/24 dev eth1\n }"
    provider.start("d1", more, SLOW)
    provider.until_online("d1")
    provider.start("d2", more, SLOW)
    lab.until(lambda: reaches(lab.hosts["d2"]), what="d2 reaches the Internet through d1")

    def with_ipv6() -> list[str]:
        return [name for name, host in lab.hosts.items() if "fe80::" in host.run("ip", "address", "show", "eth1")]

    for master in lab.hosts:
        provider.until_online(master)
        lab.until(lambda master=master: with_ipv6() == [master], what=f"only {master} uses IPv6")
        assert reaches(provider.client, "192.168.100.1")
        assert f"via {GATEWAY}" not in lab.hosts[master].run("ip", "route")
        assert provider.senders()[master] == {MAC}
        if master == "d1":
            command(lab, master, "failover", "VI_1")


@pytest.mark.parametrize("name", ["d1", pytest.param("d2", marks=pytest.mark.release)], ids=["master", "backup"])
def test_what_killed_processes_leave_is_removed_by_systemd(lab: Lab, provider: Provider, name: str) -> None:
    host = lab.hosts[name]
    original = settings(host)
    provider.serve("dnsmasq")
    provider.start("d1")
    provider.until_online("d1")
    provider.start("d2", PATIENT)
    lab.until(lambda: reaches(lab.hosts["d2"]), what="d2 reaches the Internet through d1")
    lab.kill(name)
    lab.start(name, OURS, instance(), flags=("--release",))
    assert lab.daemons[name].process.wait(60) == 0
    assert settings(host) == original
    assert not host.holds(ADDRESS)
    assert "default" not in host.run("ip", "route")


def test_the_other_director_takes_over_if_the_process_crashes_again_and_again(lab: Lab, provider: Provider) -> None:
    provider.serve("dnsmasq")
    provider.start("d1")
    provider.until_online("d1")
    provider.start("d2")
    lab.until(lambda: provider.state("d2").get("address"), what="d2 knows the address")

    def kill_until_moved() -> bool:
        for pid in lab.hosts["d1"].processes("pyvrrp.extensions.keep_connections.program"):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        return provider.holder() == ["d2"] and not provider.state("d1")["is_here"]

    lab.until(kill_until_moved, within=60, what="only d2 has the address")
    provider.until_online("d2")
    assert lab.daemons["d1"].instance("VI_1")["effective_priority"] == 1
    said = " ".join(show("VI_1", "--socket", lab.daemons["d1"].socket).stdout.split())
    assert "the DHCP client failed: master only while no other director is, until it works again" in said
    lab.stop("d2")
    lab.until(lambda: lab.hosts["d1"].holds(GATEWAY), what="d1 is better than no master")


def test_a_suspended_process_is_replaced(lab: Lab, provider: Provider) -> None:
    provider.serve("dnsmasq")
    provider.start("d1")
    provider.until_online("d1")
    os.kill(helper(lab, "d1"), signal.SIGSTOP)
    lab.until_logged("d1", "connections worker is suspended by a signal (SIGSTOP); killing it")
    lab.until(lambda: lab.daemons["d1"].log().count("Starting connections worker") == 2, what="another one has begun")
    provider.until_online("d1")
