"""The errors of the soak test: one for each thing that the daemon retries. Short intervals cause many attempts."""

from __future__ import annotations

from typing import NamedTuple

from tests.topology.helpers.lab import instance
from tests.topology.helpers.waiting_clients import KEYWORD, LINK

STEADY, FLAPPING, ISOLATED = DIRECTORS = "steady", "flapping", "isolated"


class LastingError(NamedTuple):
    name: str
    proof: str
    """A regular expression that the log of `director` must match."""
    blocks: str = ""
    """For the configuration. $DIR is the directory of the director."""
    global_defs: str = ""
    director: str = STEADY


def block(head: str, *lines: str) -> str:
    return "\n".join((f"{head} {{", *lines, "}\n"))


def _alone(name: str, vrid: int, more: str, interval: float = 1) -> str:
    """An instance on a network without other directors."""
    return instance(name, vrid=vrid, device="own0", interval=interval, vips=(f"10.88.0.{vrid}/32",), more=more)


def _script(name: str, vrid: int, command: str) -> str:
    script = block(f"vrrp_script {name}", f'script "{command}"', "interval 1", "weight -1")
    return script + _alone(name, vrid, block("track_script", name))


def _check(kind: str, mark: int, *lines: str, address: str = "127.0.0.1") -> LastingError:
    server = block(f"real_server {address} {mark}", "weight $WEIGHT", block(kind, "retry 0", *lines))
    pool = block(f"virtual_server fwmark {mark}", "delay_loop 0.2", "lb_algo rr", "lb_kind NAT", server)
    return LastingError(f"check: {kind}", f":{mark}\\b.* failed", pool)


_URL = block("url", "path /")
ERRORS = (
    LastingError("send", "cannot send an advertisement", _alone("send", 1, block("unicast_peer", "203.0.113.9"), 0.02)),
    LastingError(
        "route", "cannot add.*10.9.0.0/24", _alone("route", 2, block("virtual_routes", "10.9.0.0/24 via 10.8.0.1"))
    ),
    LastingError(
        "address",
        "cannot add.*2001:db8::1",
        _alone("address", 3, block("virtual_ipaddress_excluded", "2001:db8::1/64")),
    ),
    LastingError("script that fails", r"VRRP_Script\(fails\) failed", _script("fails", 4, "/bin/false")),
    LastingError("script that hangs", r"VRRP_Script\(hangs\) timed_out", _script("hangs", 5, "/bin/sleep 60")),
    _check("TCP_CHECK", 11),
    _check("HTTP_GET", 12, _URL),
    _check("SSL_GET", 13, _URL),
    _check("SMTP_CHECK", 14),
    _check("DNS_CHECK", 15),
    _check("UDP_CHECK", 16),
    _check("PING_CHECK", 17, "connect_timeout 0.2", address="198.51.100.9"),
    _check("MISC_CHECK", 18, "misc_path /bin/false", "delay_loop 1"),
    LastingError("FIFO", "FIFO.*full", global_defs="vrrp_notify_fifo $DIR/fifo", director=FLAPPING),
    LastingError(
        "mail",
        "mail through 127.0.0.1.*refused",
        global_defs=block("notification_email", "admin@example.com") + "smtp_server 127.0.0.1",
        director=FLAPPING,
    ),
    LastingError("bus: enable_dbus", "D-Bus: cannot connect", global_defs="enable_dbus"),
    LastingError(
        "bus: track_unit",
        "systemd does not report the states",
        block("vrrp_track_unit web", "unit soak.service") + _alone("tracker", 6, block("track_unit", "web")),
    ),
    LastingError("bus: run_unit", "cannot reach systemd", _alone("runner", 7, "run_unit soak-runner.service")),
    LastingError("snmpd", "no session with snmpd", global_defs="enable_snmp_vrrp\nsnmp_socket unix:$DIR/agentx"),
    LastingError("cloud", "cannot be moved here: cannot reach", _alone("cloud", 8, "cloud aws")),
    LastingError("cloud without a token", "token cannot be read", _alone("token", 9, "cloud hetzner $DIR/token")),
    LastingError("metrics", "no metrics.*cannot listen", global_defs="metrics_address 203.0.113.1:9100"),
    LastingError(
        "BFD",
        "cannot send BFD packets",
        block("bfd_instance gateway", "neighbor_ip 203.0.113.9") + _alone("bfd", 10, block("track_bfd", "gateway")),
    ),
    LastingError("DHCP", "the provider does not answer"),
    LastingError("the other director", "not copied from.*it does not answer", director=ISOLATED),
)


def large_site() -> str:
    """200 more instances, and 1,000 real servers whose checks fail."""
    servers = [block(f"real_server 127.0.0.1 {port}", block("TCP_CHECK")) for port in range(2000, 3000)]
    pool = block("virtual_server fwmark 100", "delay_loop 5", "lb_algo rr", "lb_kind NAT", *servers)
    return pool + "".join(_alone(f"site{vrid}", vrid, "") for vrid in range(55, 255))


def configuration(director: str, directory: str, variant: int = 0) -> str:
    """`variant` changes weights, and adds or removes an instance."""
    errors = () if director == ISOLATED else ERRORS
    priority = 200 - 50 * DIRECTORS.index(director)
    link = f"{LINK}{KEYWORD}\ndhcp_address wan0 02:00:00:00:00:99"
    if director != STEADY:
        link += "\ndown_timer_adverts 100"
    blocks = [
        block("global_defs", "script_user root", *(error.global_defs for error in errors)),
        *(error.blocks for error in errors),
        instance("link", vrid=50, priority=priority, interval=1, more=link),
    ]
    if director != STEADY:
        more = block("track_file", "broken weight 0") + ("smtp_alert" if errors else "")
        blocks.append(block("track_file broken", "file $DIR/broken"))
        blocks.append(instance("service", priority=priority, vips=("10.88.1.1/32",), more=more))
    if variant % 2:
        blocks.append(_alone("added", 20, ""))
    return "".join(blocks).replace("$DIR", directory).replace("$WEIGHT", str(1 + variant % 5))
