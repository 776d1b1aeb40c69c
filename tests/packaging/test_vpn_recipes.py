"""The recipes of docs/run-unit.md for VPN gateways, with Debian's units under the real systemd.

The peers never time out here. So their tunnel returns after a failover only if the recipe works.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.packaging.helpers.director import CONF, BootedDirector
from tests.packaging.helpers.gateway_site import CLIENT, OUTSIDE, GatewaySite, is_answered, printed_files
from tests.releases import ROOT
from tests.waiting import until

pytestmark = [pytest.mark.release, pytest.mark.root, pytest.mark.timeout(600)]

SECTION = (ROOT / "docs/run-unit.md").read_text().partition("## A VPN gateway")[2].partition("\n## ")[0]
OPENVPN_UNIT, STRONGSWAN_UNIT = re.findall(r"`run_unit (.*?)`", SECTION)
(OPENVPN_FILE, OPENVPN_LINES), (STRONGSWAN_FILE, STRONGSWAN_LINES) = printed_files(SECTION).items()
(REDIRECT,) = re.findall(r"```nft\n(.*?)```", SECTION, re.DOTALL)
ALLOW_VPN = """
add rule inet filter input udp dport { 500, 1194, 4500 } accept
add rule inet filter forward iifname { "tun0", "ipsec0" } accept
"""
OPENVPN_SERVER = """
dh none
topology subnet
server 10.8.0.0 255.255.255.0
push "route 10.9.0.0 255.255.255.0"
keepalive 10 3600
"""
CHARON = """
charon-systemd {
    load = random nonce aes sha1 sha2 hmac kdf gmp kernel-libipsec kernel-netlink socket-default vici
}
swanctl {
    load = pem
}
"""
"""kernel-libipsec encrypts in the daemon, so the kernel needs no ESP."""
TUNNEL = """
connections {{
    site {{
        proposals = aes128-sha256-modp2048
        local {{
            auth = psk
        }}
        remote {{
            auth = psk
        }}
        children {{
            net {{
                esp_proposals = aes128-sha256
                local_ts = {near}
                remote_ts = {far}
            }}
        }}
    }}
}}
secrets {{
    ike {{
        secret = a-key-for-this-test
    }}
}}
"""


@pytest.fixture
def site(tmp_path: Path) -> Iterator[GatewaySite]:
    with ExitStack() as stack:
        yield GatewaySite(stack, tmp_path)


def add_vpn(director: BootedDirector, unit: str, rules: str = "") -> None:
    director.write("/run/vpn.nft", ALLOW_VPN + rules)
    director(f"""
        cat /run/vpn.nft >>/etc/nftables.conf
        sed -i '/keep_connections/a run_unit {unit}' {CONF}
        mkdir /dev/net; mknod /dev/net/tun c 10 200
    """)


def start_peer(site: GatewaySite, script: str) -> None:
    """Start a program in the Internet, with a /run of its own. It ends with the site."""
    background = f"mount -t tmpfs run /run; ({script}) >&2 &"
    subprocess.run(site.internet.command("unshare", "--mount", "sh", "-c", background), check=True)


def until_tunnel_works(site: GatewaySite, master: BootedDirector) -> None:
    site.until_master(master)
    until(lambda: is_answered(site.internet, site.client, CLIENT), "the peer reaches the LAN", describe=master.journal)


def openvpn_identity(directory: Path, name: str) -> tuple[str, str]:
    """Returns the lines with a new key and its certificate, and the line with which the other end trusts them."""
    key, certificate = directory / f"{name}.key", directory / f"{name}.crt"
    create = ["req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", f"/CN={name}", "-keyout", key]
    subprocess.run(["openssl", *create, "-out", certificate], check=True, capture_output=True)
    shown = subprocess.check_output(["openssl", "x509", "-in", certificate, "-noout", "-fingerprint", "-sha256"])
    own = f"dev tun\n<key>\n{key.read_text()}</key>\n<cert>\n{certificate.read_text()}</cert>\n"
    return own, f"peer-fingerprint {shown.decode().partition('=')[2]}"


def test_openvpn_clients_reconnect_after_a_planned_failover(site: GatewaySite, tmp_path: Path) -> None:
    server, trust_server = openvpn_identity(tmp_path, "server")
    client, trust_client = openvpn_identity(tmp_path, "client")
    for director in site.directors:
        director.write(OPENVPN_FILE, server + trust_client + OPENVPN_SERVER + OPENVPN_LINES)
        director("mkdir /run/openvpn-server")  # systemd-tmpfiles does that at boot
        add_vpn(director, OPENVPN_UNIT, REDIRECT)
    site.start()
    (tmp_path / "client.conf").write_text(f"{client}{trust_server}client\nnobind\nremote {OUTSIDE}\n")
    start_peer(site, f"openvpn --config {tmp_path}/client.conf")
    until_tunnel_works(site, site.first)

    site.first("pyvrrp failover")
    until_tunnel_works(site, site.second)

    site.second("systemctl stop pyvrrp")
    until_tunnel_works(site, site.first)


def test_a_new_master_starts_the_tunnel_of_strongswan(site: GatewaySite, tmp_path: Path) -> None:
    for director in site.directors:
        director.write("/etc/strongswan.conf", CHARON)
        director.write(STRONGSWAN_FILE, TUNNEL.format(near="10.9.0.0/24", far="10.8.0.2/32") + STRONGSWAN_LINES)
        add_vpn(director, STRONGSWAN_UNIT)
    (tmp_path / "strongswan.conf").write_text(CHARON)
    (tmp_path / "swanctl.conf").write_text(TUNNEL.format(near="10.8.0.2/32", far="10.9.0.0/24"))
    site.internet.add_address("lo", "10.8.0.2/32")
    load = f"until swanctl --load-all --file {tmp_path}/swanctl.conf; do sleep 1; done"
    start_peer(site, f"export STRONGSWAN_CONF={tmp_path}/strongswan.conf; charon-systemd & {load}")
    site.start()
    until_tunnel_works(site, site.first)

    site.first("pyvrrp failover")
    until_tunnel_works(site, site.second)

    site.first("pyvrrp resume")
    site.set_cables(site.second, up=False)
    until_tunnel_works(site, site.first)
