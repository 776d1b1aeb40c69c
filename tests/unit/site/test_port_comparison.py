"""Which ports of the master a backup would not serve."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest

from pyvrrp.extensions.peers.other_directors import read_served_ports
from pyvrrp.extensions.peers.this_director import describe_ports
from pyvrrp.kernel.sockets.listeners import Listener, Process
from pyvrrp.observe.others import closed_port_failures, describe_failures
from pyvrrp.site.port_comparison import Comparison, LocalFacts, served_ports
from tests.linear import Life, assert_linear
from tests.unit.observe.helpers.listeners import VIP, configuration, listener, program

CHECK = "/usr/bin/killall -0 haproxy"
HAPROXY = program("haproxy")
SERVER = "virtual_server %s {\nprotocol TCP\nreal_server 192.0.2.21 80 {\n}\n}\n"
NOTIFY = "notify /etc/notify"


def director(
    *sockets: str | Listener, idle: Sequence[Process] = (), script: str = "", nonlocal_bind: bool = True, **config: Any
) -> LocalFacts:
    """`idle`: processes without a socket."""
    listeners = [listener(socket) if isinstance(socket, str) else socket for socket in sockets]
    return LocalFacts(
        config=configuration(**{"check": CHECK, **config}),
        listeners=listeners,
        programs=[*idle, *(owner for sock in listeners for owner in sock.owners)],
        read={"/etc/notify": f"#!/bin/sh\n{script}\n", "/etc/nested": "#!/bin/sh\nservice haproxy reload"}.get,
        nonlocal_bind=(4, 6) if nonlocal_bind else (),
    )


def closed(master: LocalFacts, backup: LocalFacts) -> str:
    theirs = read_served_ports(describe_ports(served_ports(master)).values())
    failures = closed_port_failures(Comparison(backup).closed_ports("192.0.2.1", theirs))
    return describe_failures(failures.get("main", ()))


@pytest.mark.parametrize("there", [f"haproxy {VIP}:80", "haproxy 0.0.0.0:80", "haproxy :::80"])
@pytest.mark.parametrize(
    ("here", "is_open"),
    [
        (f"haproxy {VIP}:80", True),
        ("nginx :::80", True),
        ("haproxy 192.0.2.2:80", False),
        ("haproxy 0.0.0.0:8080", False),
        ("haproxy 0.0.0.0:80/udp", False),
        (listener("haproxy :::80", ipv6_only=True), False),
    ],
)
def test_the_backup_needs_a_socket_for_the_vip(there: str, here: str | Listener, is_open: bool) -> None:
    text = f"TCP port 80 of {VIP} is closed (haproxy listens on the master)"
    assert closed(director(there, "sshd 0.0.0.0:22"), director(here)) == ("" if is_open else text)


def test_ipv6_and_several_ports() -> None:
    master = director("haproxy :::80", "haproxy :::443", "haproxy :::25", vip="2001:db8::10")
    backup = director("haproxy 0.0.0.0:80", "haproxy :::25", vip="2001:db8::10")
    assert closed(master, backup).startswith("TCP ports 80 and 443 of 2001:db8::10 are closed")


def test_virtual_servers() -> None:
    master = director(outside=SERVER % f"{VIP} 80")
    assert "a virtual_server listens" in closed(master, director())
    assert closed(master, director(outside=SERVER % f"{VIP} 81", inside=NOTIFY, script="systemctl start web"))
    assert not closed(master, master)
    assert not closed(master, director(outside=SERVER % "fwmark 7"))


@pytest.mark.parametrize(
    ("script", "starts", "reloads"),
    [
        ("systemctl restart haproxy", True, True),
        ('case "$3" in\n MASTER) /usr/sbin/haproxy -f /etc/lb ;;\n BACKUP|FAULT) echo no ;;\nesac', True, True),
        ('for one in haproxy web; do systemctl reload "$one"; done', True, True),
        ("/etc/nested", True, True),
        ("[ $3 = MASTER ] && systemctl start app.target", True, False),
        ("kill -HUP $(cat /run/lb.pid)", True, True),
        ("haproxyctl reload", True, True),
        ('STATE=$(activate) ; echo "$STATE"', True, False),
        ('echo "$3: start haproxy; now" > /run/state 2>&1 # systemctl start haproxy', False, False),
        (
            'log() {\n logger "$1"\n}\nSTATE=$3\nif [ "$STATE" = MASTER ]; then log up; date | mail -s "x" root; fi',
            False,
            False,
        ),
        ('case "$3" in\n"MASTER")\n echo $(date) up ;;\n *) exit 1 ;;\nesac', False, False),
    ],
)
def test_a_notify_script_may_start_or_reload_the_service(script: str, starts: bool, reloads: bool) -> None:
    master = director(f"haproxy {VIP}:80")
    assert bool(closed(master, director(inside=NOTIFY, script=script))) is not starts
    assert bool(closed(master, director(inside=NOTIFY, script=script, idle=[HAPROXY]))) is not reloads


@pytest.mark.parametrize(
    "config",
    [
        {"inside": "run_unit app.target"},
        {"inside": "notify_master /usr/local/bin/compiled"},
        {"inside": "notify_master \"/bin/sh -c 'systemctl start web'\""},
        {"outside": "vrrp_sync_group all {\ngroup {\nmain\nmore\n}\nnotify_master /usr/bin/compiled\n}\n"},
        {"outside": "global_defs {\nnotify_fifo /run/fifo\n}"},
    ],
)
def test_other_ways_to_start_a_service_on_the_master_only(config: dict[str, str]) -> None:
    more = "vrrp_instance more {\ninterface eth1\nvirtual_router_id 2\nvirtual_ipaddress {\n10.0.0.1\n}\n}\n"
    master = director(f"web {VIP}:80")
    assert closed(master, director(inside="notify_backup /usr/bin/compiled"))
    assert not closed(master, director(inside=config.get("inside", ""), outside=more + config.get("outside", "")))


def test_services_that_bind_when_the_vip_arrives() -> None:
    assert not closed(director(f"named {VIP}:53/udp"), director("named 192.0.2.2:53/udp"))
    assert closed(director(f"named {VIP}:53/udp"), director())
    waiting = director(f"web {VIP}:80", nonlocal_bind=False)
    assert not closed(waiting, director(idle=[program("web")]))
    assert closed(waiting, director("web 192.0.2.2:80"))
    assert closed(waiting, director("web 0.0.0.0:8080"))
    assert not closed(director(f"web {VIP}:80", "web 192.0.2.1:80", nonlocal_bind=False), director("web 192.0.2.2:80"))
    assert closed(director(f"haproxy {VIP}:80", nonlocal_bind=False), director(idle=[HAPROXY]))


def test_ports_are_not_closed_if_the_kernel_cannot_list_their_sockets() -> None:
    master, backup = director(f"unbound {VIP}:53/udp", f"unbound {VIP}:853"), director()
    assert "UDP port 53" in closed(master, backup)
    assert closed(master, replace(backup, unread=("udp",))) == closed(director(f"unbound {VIP}:853"), backup)


def test_an_interpreter_is_known_by_its_script() -> None:
    web = program("python3", "-u", "/srv/web.py")
    master = director(listener(f"python3 {VIP}:80", owners=(web,)), nonlocal_bind=False)
    assert not closed(master, director(idle=[web]))
    assert closed(master, director(idle=[program("python3", "/usr/bin/fail2ban")]))


def test_invalid_messages_are_ignored_and_names_are_printable() -> None:
    good = ["tcp", 80, "a\nb", "", 0, True, False, False, "from a later release"]
    rows = [good, good[:3], ["icmp", *good[1:]], ["tcp", 1 << 16, *good[2:]], ["tcp", "80", *good[2:]], None]
    found = read_served_ports(["{", "7", json.dumps([[VIP, rows], ["x", 1]])])
    assert [(port.number, port.program.isprintable()) for port in found.pop(VIP)] == [(80, True)]
    assert not found


@pytest.mark.slow
def test_ten_times_the_sockets_cost_ten_times_as_much() -> None:
    def life(count: int) -> Life:
        vips = [f"10.1.{number // 200}.{number % 200 + 1}" for number in range(count)]
        others = [f"other{number} 0.0.0.0:{1000 + number}" for number in range(count)]
        config = {"inside": "virtual_ipaddress_excluded {\n" + "\n".join(vips) + "\n}"}
        master = director(*(f"haproxy {vip}:80" for vip in vips), "haproxy :::443", *others, **config)
        backup = director(*others, idle=[HAPROXY], **config)
        yield "compare", lambda: closed(master, backup)

    assert_linear(life, few=50)
