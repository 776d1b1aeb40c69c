"""`pyvrrp init`: the files that it writes, its questions, and what it refuses."""

from __future__ import annotations

import json
import re
import subprocess
from ipaddress import ip_interface
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.core.vrrp.timing import master_down_interval
from pyvrrp.model.config import Config
from pyvrrp.model.dhcp import DhcpAddress
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.time_units import SECOND
from pyvrrp.tools.diagnosis.check import against_other
from pyvrrp.tools.diagnosis.facts import Device, Host
from pyvrrp.tools.init import options
from pyvrrp.tools.init.options import Options, choose
from tests.topology.helpers.daemons import KEEPALIVED, PROGRAMS
from tests.unit.cli.helpers.commands import COMMAND, VIP, in_namespace, init, run
from tests.unit.config.helpers.files import source


def written(path: Path) -> VrrpInstance:
    loaded = load(source(path.read_text()))
    assert loaded.problems == ()
    config: Config = loaded.config
    (instance,) = config.vrrp_instances
    return instance


def test_a_pair(tmp_path: Path) -> None:
    first, second = tmp_path / "new" / "a.conf", tmp_path / "b.conf"
    done = init(first, second, *VIP)
    assert (done.exit_code, done.stderr) == (0, "")
    assert against_other(str(first), [str(second)]) == ()
    one, other = written(first), written(second)
    assert [instance.priority for instance in (one, other)] == [100, 90]
    assert one.authentication is other.authentication is None
    assert round(master_down_interval(3, 90, other.advert_int, other.down_timer_adverts) / SECOND) == 3
    assert round(master_down_interval(3, 90, other.advert_int, 3) / SECOND, 1) == 0.7  # as the comment says
    assert (one.virtual_router_id, one.preempt) == (10, False)
    assert first.stat().st_mode & 0o777 == 0o640


@pytest.mark.parametrize("count", [3, 5])
def test_more_directors_have_one_key_and_distinct_priorities(tmp_path: Path, count: int) -> None:
    paths = [tmp_path / name for name in "abcde"[:count]]
    said = " ".join(init(*paths, *VIP, "--vip", "fd00::10/64", "--service", "nginx").stdout.split())
    instances = list(map(written, paths))
    assert [instance.priority for instance in instances] == [100, 90, 80, 70, 60][:count]
    (key,) = {instance.auth_hmac for instance in instances}
    assert key is not None
    assert against_other(str(paths[0]), map(str, paths[1:])) == ()
    directors = ["this", "the second", "the third", "the fourth", "the fifth"][:count]
    assert re.findall(r"Copy (\S+) to \S+ on (.*?) director", said) == list(
        zip(map(str, paths), directors, strict=True)
    )
    assert "stop it on all but this one" in said
    assert "A director has 192.0.2.10 and fd00::10 only" in said
    assert "net.ipv4.ip_nonlocal_bind=1 net.ipv6.ip_nonlocal_bind=1" in said


@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "advertised", "excluded"),
    [
        ("192.0.2.11/24 192.0.2.10/24", "192.0.2.11 192.0.2.10", ""),
        ("192.0.2.10/24 192.0.2.10/24", "192.0.2.10", ""),
        ("fd00::10/64 192.0.2.10/24 fd00::11/64 192.0.2.11/24", "192.0.2.10 192.0.2.11", "fd00::10 fd00::11"),
        ("fd00::10/64 fe80::10/64", "fe80::10 fd00::10", ""),
    ],
)
def test_several_vips(tmp_path: Path, given: str, advertised: str, excluded: str) -> None:
    init(tmp_path / "a", "--interface", "eth0", *(f"--vip={vip}" for vip in given.split()))
    instance = written(tmp_path / "a")
    assert [str(vip.address) for vip in instance.virtual_ipaddress] == advertised.split()
    assert [str(vip.address) for vip in instance.virtual_ipaddress_excluded] == excluded.split()


@pytest.mark.slow
@pytest.mark.parametrize("names", ["a.conf nginx", "a.conf b.conf ./nginx", "a b c", "k.conf k.conf.b k.conf.c"])
def test_file_names_that_are_not_taken_for_values(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, names: str) -> None:
    monkeypatch.chdir(tmp_path)
    init(*names.split(), *VIP)
    assert set(tmp_path.iterdir()) == {tmp_path / name for name in names.split()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "expected"),
    [
        ("", True),
        ("--preempt", True),
        ("--password abc", True),
        ("--service nginx", False),
        ("--server 192.0.2.21:80", False),
    ],
)
def test_a_yielding_master_advertises_unless_it_keeps_connections(tmp_path: Path, kind: str, expected: bool) -> None:
    paths = [tmp_path / name for name in "abc"]
    init(*paths, *VIP, *kind.split())
    assert [written(path).higher_prio_send_advert for path in paths] == [expected] * 3
    # The other director may still have a file without the keyword.
    paths[1].write_text(paths[1].read_text().replace("higher_prio_send_advert", ""))
    assert against_other(str(paths[0]), [str(paths[1])]) == ()


def test_a_program_can_still_pass_one_vip_as_a_string() -> None:
    assert str(choose(Options(vip="192.0.2.10/24", interface="eth0")).vip) == "192.0.2.10/24"


@pytest.mark.slow
@pytest.mark.parametrize("password", ["", "--password abc"])
@pytest.mark.parametrize(
    "kind",
    [
        "",
        "--preempt",
        "--vip fd00::10/64",
        "--service nginx",
        "--server 192.0.2.21:80",
        "--server 10.0.0.21:80 --gateway 10.0.0.1/24",
        "--server 10.0.0.21:80 --method TUN",
        "--uplink eth1 --vip 192.0.2.11/24",
    ],
)
def test_each_kind_of_file_waits_three_seconds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: str, password: str
) -> None:
    monkeypatch.setattr("pyvrrp.tools.init.options.find_mac", {"eth1": "52:54:00:12:34:56"}.get)
    paths = [tmp_path / name for name in "abc"]
    said = init(*paths, *VIP, *kind.split(), *password.split()).stdout
    for path in paths:
        instance = written(path)
        assert ("down_timer_adverts 15" in path.read_text()) == (not password)
        assert instance.down_timer_adverts * instance.advert_int == 3 * SECOND
    if not password:
        simulated = run(*re.findall(r"pyvrrp (simulate .*)", said)[0].split())
        assert simulated.returncode == 0, simulated.stdout


@pytest.mark.root
@pytest.mark.keepalived
@pytest.mark.parametrize("vip", ["192.0.2.10/24", "fd00::10/64", "fd00::10/64 --vip 192.0.2.10/24"])
def test_check_and_keepalived_accept_the_files(tmp_path: Path, vip: str) -> None:
    """In a network namespace with the interface."""
    script = f"""set -e
        ip link add eth0 type veth peer name other
        ip addr add 192.0.2.1/24 dev eth0
        {COMMAND} init a.conf b.conf --interface eth0 --vip {vip}
        {COMMAND} check --strict a.conf
        {PROGRAMS[KEEPALIVED]} -t -f a.conf
        {PROGRAMS[KEEPALIVED]} -t -f b.conf"""
    done = in_namespace(script, tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.count("no problems") == 1


@pytest.mark.root
@pytest.mark.parametrize(
    "service", ["", "--server 192.0.2.21:80", "--server 10.0.0.21:80 --gateway 10.0.0.1/24", "--uplink eth1"]
)
def test_doctor_accepts_what_init_writes(tmp_path: Path, service: str) -> None:
    """It may find something that this machine lacks, but nothing that the file lacks."""
    script = f"""ip link add eth0 type veth peer name other
        ip link add eth1 type veth peer name another
        ip addr add 192.0.2.1/24 dev eth0
        ip addr add 10.0.0.2/24 dev eth1
        for name in lo eth0 other eth1 another; do ip link set $name up; done
        {COMMAND} init a.conf b.conf --interface eth0 --vip 192.0.2.10/24 {service} >&2 || exit 9
        {COMMAND} doctor a.conf --json --listen 0"""
    done = in_namespace(script, tmp_path)
    findings = json.loads(done.stdout)["findings"]
    problems = [
        finding["message"]
        for finding in findings
        if finding["severity"] == "problem" and "a.conf" in finding["command"]
    ]
    assert problems == []


@pytest.mark.root
def test_the_port_of_a_bridge(tmp_path: Path) -> None:
    """It receives nothing itself: both directors would be master."""
    script = f"""ip link add eth0 type veth peer name other
        ip link add vmbr0 type bridge
        ip link set eth0 master vmbr0
        ip addr add 192.0.2.1/24 dev vmbr0
        for name in lo eth0 other vmbr0; do ip link set $name up; done
        {COMMAND} init a.conf --interface eth0 --vip 192.0.2.10/24; echo "status $?"
        {COMMAND} init a.conf --interface vmbr0 --vip 192.0.2.10/24 > b.conf; echo "status $?"
        sed -i s/vmbr0/eth0/ a.conf
        {COMMAND} doctor a.conf --json --listen 0 > findings.json
        {COMMAND} doctor a.conf --listen 0"""
    done = in_namespace(script, tmp_path)
    assert re.findall("status .", done.stdout) == ["status 2", "status 0"]
    assert "eth0 is a port of vmbr0: write `interface vmbr0`" in re.sub(r"[\s│]+", " ", done.stderr)
    findings = json.loads((tmp_path / "findings.json").read_text())["findings"]
    (port,) = (finding for finding in findings if "eth0" in finding["message"])
    assert port["message"] == "eth0 is a port of vmbr0: write `interface vmbr0`"
    subprocess.run(port["command"], shell=True, cwd=tmp_path, check=True)
    assert written(tmp_path / "a.conf").interface == "vmbr0"


@pytest.mark.root
def test_an_address_of_this_machine_is_not_free(tmp_path: Path) -> None:
    script = f"""ip link add eth0 type veth peer name other
        ip addr add 192.0.2.1/24 dev eth0
        ip addr add 2001:db8::1/64 dev eth0 nodad
        ip addr add 192.0.2.10/32 dev lo
        for name in lo eth0 other; do ip link set $name up; done
        for vip in 192.0.2.1/24 2001:db8::1/64 192.0.2.10/24; do
            {COMMAND} init a.conf --interface eth0 --vip $vip; echo "status $?"
        done"""
    done = in_namespace(script, tmp_path)
    assert re.findall("status .", done.stdout) == ["status 2", "status 2", "status 0"]
    errors = re.sub(r"[\s│]+", " ", done.stderr)
    for address in ("192.0.2.1", "2001:db8::1"):
        assert f"this machine has {address} itself: write a free address" in errors


@pytest.mark.root
def test_the_present_router_may_keep_the_vip_until_the_start(tmp_path: Path) -> None:
    script = f"""ip link add eth0 type veth peer name eth1
        ip addr add 192.0.2.1/24 dev eth0
        for name in lo eth0 eth1; do ip link set $name up; done
        {COMMAND} init a.conf b.conf --interface eth0 --vip 192.0.2.1/24 --uplink eth1; echo "status $?"
        {COMMAND} doctor --before-start --listen 0 a.conf; echo "status $?"
        """
    done = in_namespace(script, tmp_path)
    assert re.findall("(?m)^status .", done.stdout) == ["status 0", "status 1"], done.stderr
    assert "# problem: 192.0.2.1 is this machine's own address on eth0" in done.stdout
    assert "give eth0 another address before you start pyvrrpd" in done.stdout


@pytest.mark.parametrize(("vip", "gateway"), [("192.0.2.10/24", "10.0.0.1/24"), ("fd00::10/64", "fd01::1/64")])
@pytest.mark.parametrize("holder", ["eth1", "vrrp.10"])
@pytest.mark.parametrize("has_own_address", [True, False])
def test_a_running_master_finds_the_interface_of_its_gateway(
    monkeypatch: pytest.MonkeyPatch, vip: str, gateway: str, holder: str, has_own_address: bool
) -> None:
    shared = ip_interface(gateway)
    addresses = {"eth1": [ip_interface((shared.ip + 1, shared.network.prefixlen))] if has_own_address else []}
    addresses.setdefault(holder, []).append(shared)
    devices = [
        Device(name="lo", loopback=True, addresses=(ip_interface(shared.ip),)),
        Device(name="eth0", addresses=(ip_interface(vip),)),
        Device(name="eth1", addresses=tuple(addresses["eth1"])),
        Device(name="vrrp.10", kind="macvlan", parent="eth1", addresses=tuple(addresses.get("vrrp.10", ()))),
    ]
    monkeypatch.setattr(options, "read_network", lambda: Host(devices={device.name: device for device in devices}))
    monkeypatch.setattr(options, "has_director", lambda: True)
    server = str(Endpoint(shared.ip + 20, 80))
    pair = choose(Options(vip=vip, interface="eth0", gateway=gateway, servers=[server]))
    assert f"{gateway} dev eth1 " in pair.text(100)


def test_a_single_file_tracks_its_pool_too(tmp_path: Path) -> None:
    """Each director may run init itself."""
    assert init(tmp_path / "a", *VIP, "--server", "192.0.2.21:80").exit_code == 0
    assert written(tmp_path / "a").track_virtual_servers


def test_questions(tmp_path: Path) -> None:
    """A wrong answer is asked for again; an empty one takes the proposal."""
    path = tmp_path / "a.conf"
    done = init(path, answers="192.0.2.10\n192.0.2.10/24\nbond0\n\ny\n")
    assert done.exit_code == 0, done.stderr
    assert "192.0.2.10: write a free address with its prefix length" in done.stdout
    instance = written(path)
    assert (instance.interface, instance.virtual_router_id, instance.preempt) == ("bond0", 10, True)


def test_a_password_needs_version_2(tmp_path: Path) -> None:
    assert init(tmp_path / "a.conf", *VIP, "--password", "abc").exit_code == 0
    instance = written(tmp_path / "a.conf")
    assert (instance.version, instance.advert_int) == (2, SECOND)
    assert instance.authentication is not None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "expected", "commands"),
    [
        ("--server 192.0.2.21:80 --server 192.0.2.22:80", "DR 80 HttpCheck", "ip addr add 192.0.2.10/32 dev lo"),
        ("--server 10.0.0.21:8443 --port 443 --gateway 10.0.0.1/24", "NAT 443 SslCheck", "default via 10.0.0.1\n"),
        ("--server 10.0.0.21:25 --method tun", "TUN 25 SmtpCheck", "ip link set dev tunl0 up"),
        ("--server 192.0.2.21:5432 --method NAT", "NAT 5432 TcpCheck", "add --gateway ADDRESS/LENGTH"),
        ("--server 192.0.2.21:53/udp", "DR 53 DnsCheck", "pyvrrp doctor --real-server 192.0.2.10:53 --lb-kind DR"),
    ],
)
def test_a_balanced_service(tmp_path: Path, arguments: str, expected: str, commands: str) -> None:
    path = tmp_path / "a.conf"
    done = init(path, *VIP, *arguments.split())
    assert done.exit_code == 0, done.stderr
    loaded = load(source(path.read_text()))
    assert loaded.problems == ()
    (options,) = (instance.options for instance in loaded.config.vrrp_instances)
    assert options is not None
    assert options.keep_connections
    (virtual,) = loaded.config.virtual_servers
    real = virtual.real_servers[0]
    assert virtual.key.endpoint is not None
    found = f"{real.forwarding.name} {virtual.key.endpoint.port} {type(real.checkers[0]).__name__}"
    assert found == expected
    assert commands in done.stdout
    assert max(map(len, path.read_text().splitlines())) <= 120


@pytest.mark.parametrize("method", ["DR", "TUN", "NAT"])
def test_the_steps_have_numbers_and_real_servers_need_no_pyvrrp(tmp_path: Path, method: str) -> None:
    said = init(tmp_path / "a", tmp_path / "b", *VIP, "--server", "192.0.2.21:80", "--method", method).stdout
    assert re.findall(r"^(\d)\. ", said, re.MULTILINE) == list("1234567")
    (needed,) = re.findall(r"On each real server, run as root:\n((?: {5}.*\n)+)", said)
    assert "pyvrrp" not in needed.split()
    assert ("check its setup:\n     pyvrrp doctor --real-server" in said) == (method != "NAT")


@pytest.mark.parametrize(("port", "has_tcp"), [("80", True), ("5432", True), ("53", True), ("514/udp", False)])
def test_the_clients_of_a_tcp_pool_get_resets_and_need_a_keepalive(tmp_path: Path, port: str, has_tcp: bool) -> None:
    done = init(tmp_path / "a", tmp_path / "b", *VIP, "--server", f"192.0.2.21:{port}")
    assert written(tmp_path / "b").options.reset_broken_connections == has_tcp
    assert ("idle for 15 minutes" in " ".join(done.stdout.split())) == has_tcp


def test_an_internet_connection(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyvrrp.tools.init.options.find_mac", {"eth1": "52:54:00:12:34:56"}.get)
    first, second = tmp_path / "a.conf", tmp_path / "b.conf"
    done = init(first, second, *VIP, "--uplink", "eth1")
    assert done.exit_code == 0, done.stderr
    for path in (first, second):
        assert "dhcp_address eth1 52:54:00:12:34:56 # the Internet connection" in path.read_text()
        options = written(path).options
        assert options is not None
        assert options.keep_connections
        assert options.dhcp_address == DhcpAddress("eth1", "52:54:00:12:34:56")
        assert [tracked.name for tracked in written(path).track_interface] == ["eth1"]
    for wrong, reason in (("eth7", "no Ethernet interface eth7"), ("eth0", "")):
        refused = init(tmp_path / "c.conf", *VIP, "--uplink", wrong)
        assert refused.exit_code == 2
        assert reason in refused.stderr


def test_no_answer(tmp_path: Path) -> None:
    refused = init(tmp_path / "a.conf")
    assert (refused.exit_code, "write --vip on the command line" in refused.stderr) == (1, True)
    assert list(tmp_path.iterdir()) == []


def test_an_existing_file_is_kept(tmp_path: Path) -> None:
    """Neither file is written if one of them exists."""
    first, second, link = tmp_path / "a.conf", tmp_path / "b.conf", tmp_path / "link.conf"
    second.write_text("mine")
    link.symlink_to("b.conf")
    for existing in (second, link):
        refused = init(first, existing, *VIP)
        assert refused.exit_code == 1
        assert refused.stderr == f"pyvrrp init: {existing} exists; --force replaces it, and keeps a copy\n"
    assert not first.exists()
    assert second.read_text() == "mine"
    assert init(link, *VIP, "--force").exit_code == 0
    assert link.is_symlink()
    assert written(second).interface == "eth0"
    assert sorted(path.name for path in tmp_path.iterdir()) == ["b.conf", "link.conf", "link.conf.~1~"]


@pytest.mark.parametrize("options", [(), ("--force",)])
def test_an_empty_file_is_free_and_does_not_pass_on_its_mode(tmp_path: Path, options: tuple[str, ...]) -> None:
    first, second = tmp_path / "a.conf", tmp_path / "b.conf"
    for path in (first, second):
        path.touch()
        path.chmod(0o644)
    assert init(first, second, *VIP, *options).exit_code == 0
    assert [written(path).priority for path in (first, second)] == [100, 90]
    assert [path.stat().st_mode & 0o777 for path in tmp_path.iterdir()] == [0o640, 0o640]


def test_each_replaced_file_keeps_a_numbered_copy_that_only_its_owner_reads(tmp_path: Path) -> None:
    first, second = tmp_path / "a[1].conf", tmp_path / "b.conf"
    first.write_bytes(b"# caf\xe9\r\nauth_pass example")
    first.chmod(0o644)
    second.write_text("second")
    (tmp_path / "b.conf.~9~").write_text("older")
    said = init(first, second, *VIP, "--force").stdout
    assert f"saved the former {second} as {second}.~10~\n" in said
    from_init = first.read_bytes()
    assert init(first, *VIP, "--force").exit_code == 0
    copies = {
        "a[1].conf.~1~": b"# caf\xe9\r\nauth_pass example",
        "a[1].conf.~2~": from_init,
        "b.conf.~10~": b"second",
    }
    for name, content in copies.items():
        assert (tmp_path / name).read_bytes() == content
        assert (tmp_path / name).stat().st_mode & 0o777 == 0o600
    assert (tmp_path / "b.conf.~9~").read_text() == "older"


def test_a_file_stays_if_its_copy_cannot_be_written(tmp_path: Path) -> None:
    path = tmp_path / ("a" * 253)  # the name of its copy would be too long
    path.write_text("mine")
    assert init(path, *VIP, "--force").exit_code == 1
    assert path.read_text() == "mine"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "status", "message"),
    [
        (("a.conf", "--interface", "eth0", "--vip", "192.0.2.10"), 2, "such as 192.0.2.10/24"),
        (("a.conf", "--interface", "eth0", "--vip", "192.0.2.0/24"), 2, "write a free address"),
        (("a.conf", "--interface", "eth0", "--vip", "224.0.0.18/24"), 2, "write a free address"),
        (("a.conf", "--interface", "eth0 }", "--vip", "192.0.2.10/24"), 2, "write the name of an interface"),
        (("a.conf", *VIP, "--virtual-router-id", "256"), 2, "write a number from 1 to 255"),
        (("a.conf", *VIP, "--password", "two words"), 2, "write up to eight letters"),
        (("a.conf", "--interface", "eth0", "--vip", "fd00::1/64", "--password", "x"), 2, "no passwords for IPv6"),
        (("a.conf", "./a.conf", *VIP), 2, "the same file"),
        (("a", "b", "./b", *VIP), 2, "the same file"),
        (("a", "b", "none/none/c", *VIP), 1, "there is no directory"),
        ((*"abcdef", *VIP), 2, "at most five files"),
        (("a", "b", *VIP, "192.0.2.11/24"), 2, "repeat the option"),
        (("a", "b", *VIP, "fd00::10/64"), 2, "repeat the option"),
        (("a", "b", *VIP, "--server", "192.0.2.21:80", "192.0.2.22:80"), 2, "repeat the option"),
        (("a", "b", *VIP, "--service", "haproxy", "nginx"), 2, "repeat the option"),
        ((*VIP, "--server", "192.0.2.21:80", "192.0.2.22:80", "a", "b"), 2, "repeat the option"),
        ((*VIP, "--service", "haproxy", "nginx", "a", "b"), 2, "repeat the option"),
        (("a.conf", "b.conf", *VIP, "--service", "haproxy", "shop"), 2, "./shop"),
        (("a.conf", "b.conf", *VIP, "--preempt", "no"), 2, "./no"),
        (("a", "b", *VIP, "--preempt", "no"), 2, "./no"),
        (("a", "--vip", "192.0.2.11", *VIP), 2, "192.0.2.11: write a free address"),
        (("a", *VIP, "--vip", "192.0.2.10/32"), 2, "two prefix lengths"),
        (("a", *VIP, "--vip", "192.0.2.11/24", "--server", "192.0.2.21:80"), 2, "unclear which of the VIPs"),
        (("a", *VIP, "--vip", "fd00::10/64", "--uplink", "eth1"), 2, "shares only the IPv4 connection"),
        (("none/none/a.conf", *VIP), 1, "there is no directory"),
        (("a.conf", *VIP, "--port", "80"), 2, "need --server"),
        (("a.conf", *VIP, "--server", "192.0.2.21"), 2, "192.0.2.21 is not an address and a port"),
        (("a.conf", *VIP, "--server", "192.0.2.21:80", "--port", "81"), 2, "DR cannot change the port"),
        (("a.conf", *VIP, "--server", "192.0.2.21:80", "--method", "X"), 2, "write NAT, DR or TUN"),
        (("a.conf", *VIP, "--server", "[fd00::1]:80"), 2, "NAT needs real servers with IPv4"),
        (("a", *VIP, "--server", "192.0.2.21:53/sctp"), 2, "unknown protocol: write 192.0.2.21:53/tcp or"),
        (("a", *VIP, "--server", "192.0.2.21:53/"), 2, "unknown protocol"),
        (("a", *VIP, "--server", "192.0.2.21/udp"), 2, "not an address and a port"),
        (("a", *VIP, "--server=192.0.2.21:514/udp", "--server=192.0.2.22:514"), 2, "192.0.2.22:514 has TCP"),
        (("a", *VIP, "--server=192.0.2.21:53", "--server=192.0.2.22:53/udp"), 2, "different protocols"),
        (("a", *VIP, "--server=192.0.2.21:9/tcp", "--server=192.0.2.22:9/udp"), 2, "different protocols"),
        (("a", "b", *VIP, "--server", "192.0.2.21:9/udp", "192.0.2.22:9/udp"), 2, "repeat the option"),
        ((".", *VIP, "--force"), 1, ". is not a regular file"),
        (("-", *VIP), 1, "write the name of a file"),
    ],
)
def test_refusals(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, arguments: tuple[str, ...], status: int, message: str
) -> None:
    monkeypatch.chdir(tmp_path)
    done = init(*arguments)
    assert done.exit_code == status
    assert message in " ".join(done.stderr.split())
    assert list(tmp_path.iterdir()) == []
