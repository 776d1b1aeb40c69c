"""What a packager installs: each file is tried with the program that reads it."""

from __future__ import annotations

import os
import re
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyvrrp.runtime.exit_status import ExitStatus
from tests.packaging.helpers.checkout import CONF, ROOT, run
from tests.topology.helpers.daemons import BIN
from tests.topology.helpers.net import Host, Net, inside

EXPOSURE = 2.7
"""What `systemd-analyze security` may say at most about the hardened service."""


@pytest.mark.parametrize("page", sorted((CONF / "man").iterdir()), ids=lambda path: path.name)
def test_man_pages_are_sound(page: Path) -> None:
    said = subprocess.run(["mandoc", "-T", "lint", "-W", "warning", str(page)], capture_output=True, text=True)
    assert said.stdout == ""
    assert "exit" in run("mandoc", "-T", "utf8", page).lower()


def test_bash_completes() -> None:
    script = f"""
        source {CONF}/completions/pyvrrpd.bash
        COMP_WORDS=(pyvrrpd --dont-re); COMP_CWORD=1; _pyvrrpd; echo "${{COMPREPLY[@]}}"
        PATH={BIN}:$PATH
        source {CONF}/completions/pyvrrp.bash
        COMP_WORDS=(pyvrrp explain garp_master_d); COMP_CWORD=2; _pyvrrp_completion pyvrrp; echo "${{COMPREPLY[@]}}"
    """
    said = run("bash", "-c", script).splitlines()
    assert said == ["--dont-release-vrrp --dont-release-ipvs --dont-respawn", "garp_master_delay"]


@pytest.fixture
def unit(tmp_path: Path) -> Path:
    """The unit as installed, but with the daemon that is here."""
    text = (CONF / "pyvrrp.service").read_text().replace("/usr/bin/", f"{BIN}/")
    path = tmp_path / "etc/systemd/system/pyvrrp.service"
    path.parent.mkdir(parents=True)
    path.write_text(text)
    return path


def test_the_unit_is_sound(unit: Path) -> None:
    said = run("systemd-analyze", "verify", "--man=no", unit)
    assert [line for line in said.splitlines() if "pyvrrp.service" in line] == []
    assert "Conflicts=keepalived.service" in unit.read_text()
    assert "Type=notify" in unit.read_text()


def test_the_unit_starts_with_the_empty_file_of_an_installation(unit: Path, tmp_path: Path) -> None:
    """A site that names another file with -f in /etc/default/pyvrrp never fills that one."""
    empty = tmp_path / "keepalived.conf"
    empty.touch()
    text = unit.read_text().replace("/etc/keepalived/keepalived.conf", str(empty))
    (condition,) = re.findall(r"(?m)^Condition.*", text)
    assert "Conditions succeeded" in run("systemd-analyze", "condition", condition)


def test_a_failed_start_that_a_restart_does_not_cure_is_not_repeated(unit: Path) -> None:
    (line,) = (line for line in unit.read_text().splitlines() if line.startswith("RestartPreventExitStatus="))
    statuses = {ExitStatus(int(word)) for word in line.partition("=")[2].split()}
    assert statuses == {ExitStatus.CONFIG, ExitStatus.NO_CONFIG, ExitStatus.PERMISSION}


def test_what_the_hardened_unit_may_do(unit: Path, tmp_path: Path) -> None:
    directory = unit.with_name("pyvrrp.service.d")
    directory.mkdir()
    (directory / "hardened.conf").write_text((CONF / "pyvrrp.service.d/hardened.conf").read_text())
    said = run("systemd-analyze", "security", "--offline=true", f"--root={tmp_path}", "pyvrrp.service")
    exposure = float(said.rpartition("pyvrrp.service: ")[2].split()[0])
    assert exposure <= EXPOSURE


@pytest.fixture
def host() -> Iterator[Host]:
    net = Net()
    try:
        yield net.add_host("firewall")
    finally:
        net.close()


WITHOUT_NAMES = "[ ! -e /etc/protocols ] || mount --bind /dev/null /etc/protocols;"
"""A minimal installation lacks the package netbase, which has the names of protocols."""


def assert_ipvs_changes_arrive(host: Host) -> None:
    """Send a datagram as the kernel does for `keep_connections`."""
    host.set_link("lo", up=True)
    group, loopback = "224.0.0.82", socket.inet_aton("127.0.0.1")
    with inside(host.namespace), socket.socket(type=socket.SOCK_DGRAM) as own:
        own.settimeout(10)
        own.bind((group, 0))
        own.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(group) + loopback)
        own.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, loopback)
        own.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 0)
        own.sendto(b"change", own.getsockname())
        assert own.recv(100) == b"change"


@pytest.mark.root
def test_nftables_takes_the_openings(host: Host, tmp_path: Path) -> None:
    rules = tmp_path / "rules.nft"
    chain = "type filter hook input priority filter; policy drop;"
    include = f'include "{CONF}/firewall/pyvrrp.nft"'
    rules.write_text(f"table inet filter {{\nchain input {{\n{chain}\n{include}\n}}\n}}\n")
    host.run("unshare", "-m", "sh", "-c", f'{WITHOUT_NAMES} nft -f "$0"', str(rules))
    said = host.run("nft", "--numeric-protocol", "list", "ruleset")
    for wanted in (
        "ip protocol 112 accept",
        "ip6 nexthdr 112 accept",
        "ip protocol 2 accept",
        "tcp dport 3780 accept",
        "3784, 4784",
    ):
        assert wanted in said
    assert_ipvs_changes_arrive(host)


ICMPV6_TYPES = {
    "mld-listener-query": "130",
    "mld-listener-report": "131",
    "mld-listener-done": "132",
    "nd-router-advert": "134",
    "nd-neighbor-solicit": "135",
    "nd-neighbor-advert": "136",
    "mld2-listener-report": "143",
}


@pytest.mark.root
@pytest.mark.parametrize(("program", "rules"), [("iptables", "pyvrrp.rules.v4"), ("ip6tables", "pyvrrp.rules.v6")])
def test_iptables_takes_the_openings(host: Host, program: str, rules: str) -> None:
    restore = f'{WITHOUT_NAMES} {program}-nft-restore --noflush "$0"'
    host.run("unshare", "-m", "sh", "-c", restore, str(CONF / "firewall" / rules))
    listed = host.run(f"{program}-nft", "-S", "INPUT")
    assert re.search("-A INPUT -p (vrrp|112) ", listed)
    assert "--dports 3784,4784" in listed
    if program == "ip6tables":
        accepted = re.findall(r"icmpv6 type \{(.+?)\}", (CONF / "firewall/pyvrrp.nft").read_text())
        names = {name.strip() for line in accepted for name in line.split(",")}
        assert names == ICMPV6_TYPES.keys()
        assert set(re.findall(r"--icmpv6-type (\d+)", listed)) == set(ICMPV6_TYPES.values())
    else:
        host.run("iptables-nft", "-P", "INPUT", "DROP")
        assert_ipvs_changes_arrive(host)


@pytest.mark.root
def test_the_sysctls_are_the_kernels(host: Host) -> None:
    for path in (CONF / "sysctl.d").iterdir():
        host.run("sysctl", "-q", "-p", str(path))
    for setting in ("ipv4/ip_forward", "ipv6/conf/all/forwarding"):
        assert host.run("cat", f"/proc/sys/net/{setting}").strip() == "1"


def test_the_default_configuration_runs_nothing() -> None:
    assert "the daemon starts, but does nothing" in run(BIN / "pyvrrp", "check", CONF / "keepalived.conf")


@pytest.mark.root
def test_its_example_is_one(host: Host, tmp_path: Path) -> None:
    """With the # taken away."""
    example = tmp_path / "keepalived.conf"
    text = (CONF / "keepalived.conf").read_text()
    example.write_text("\n".join(line.removeprefix("#") for line in text[text.index("#vrrp_instance") :].splitlines()))
    host.netlink.link("add", ifname="eth0", kind="veth", peer={"ifname": "peer"})
    assert "no problems" in host.run(str(BIN / "pyvrrp"), "check", str(example))
    assert "real_server 10.71.12.69 80" in host.run(str(BIN / "pyvrrp"), "config", str(example))


def test_needrestart_leaves_the_service_alone(tmp_path: Path) -> None:
    """It reads its settings as Perl, and compares the names of services with these patterns."""
    program = """
        our %nrconf = (blacklist_rc => []);
        eval do { local(@ARGV, $/) = shift; <> };
        die $@ if $@;
        for my $rc (qw(pyvrrp.service pyvrrp pyvrrp-exporter.service keepalived.service)) {
            print "$rc\\n" if grep { $rc =~ /$_/ } @{$nrconf{blacklist_rc}};
        }
    """
    settings, link = tmp_path / "pyvrrp.conf", tmp_path / "keepalived"
    settings.write_text(
        (CONF / "needrestart/pyvrrp.conf").read_text().replace("/usr/local/libexec/pyvrrp", str(tmp_path))
    )
    assert run("perl", "-we", program, settings).split() == ["pyvrrp.service", "pyvrrp"]
    link.symlink_to("/usr/lib/pyvrrp/bin/pyvrrpd")
    assert run("perl", "-we", program, settings).split() == ["pyvrrp.service", "pyvrrp", "keepalived.service"]


def test_modules_are_named_one_a_line() -> None:
    lines = (CONF / "modules-load.d/pyvrrp.conf").read_text().splitlines()
    assert all(line.startswith("#") or line.replace("_", "").isalnum() for line in lines)


SCRIPTS = [
    ROOT / name
    for name in ("tests/run", "tests/repeat", ".ci/run", "tests/uml/run", "examples/lab/run", "examples/lab/picture")
]
SCRIPTS += [ROOT / "conf/deb" / name for name in ("postinst", "prerm", "postrm")]
SCRIPTS += [ROOT / "tests/user", ROOT / "conf/init.d/keepalived", ROOT / "conf/package/steps"]


@pytest.mark.parametrize("script", [*SCRIPTS, *ROOT.glob("vagrant/provision/*.sh")], ids=lambda path: path.name)
def test_shell_scripts_are_sound(script: Path) -> None:
    run("shellcheck", "-x", script)


def test_the_vagrantfile_is_sound(tmp_path: Path) -> None:
    """No box and no hypervisor is needed for that. Its working files stay out of the checkout."""
    environment = {**os.environ, "VAGRANT_DOTFILE_PATH": str(tmp_path / "dot"), "VAGRANT_HOME": str(tmp_path / "home")}
    done = subprocess.run(
        ["vagrant", "validate"], cwd=ROOT / "vagrant", env=environment, capture_output=True, text=True, timeout=110
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "validated successfully" in done.stdout
