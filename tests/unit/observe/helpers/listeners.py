"""Programs, sockets and configurations for tests of the ports on which a director serves its VIPs."""

from __future__ import annotations

from ipaddress import ip_address
from typing import Any

from pyvrrp.config import load
from pyvrrp.kernel.sockets.listeners import Listener, Process
from pyvrrp.model.config import Config
from tests.unit.config.helpers.files import source

VIP = "192.0.2.10"


def program(name: str, *arguments: str, unit: str = "") -> Process:
    return Process(name=name, pid=sum(name.encode()), unit=unit, command="\0".join((name, *arguments, "")))


def listener(text: str, **more: Any) -> Listener:
    """`text`: `haproxy 0.0.0.0:80`, or `named 192.0.2.10:53/udp`."""
    name, _, place = text.partition(" ")
    place, _, protocol = place.partition("/")
    address, _, port = place.rpartition(":")
    more = {"owners": (program(name),), **more}
    return Listener(protocol=protocol or "tcp", address=ip_address(address), port=int(port), **more)


def configuration(inside: str = "", outside: str = "", *, check: str = "", vip: str = VIP) -> Config:
    """The instance `main`. `check`: the command of its track_script."""
    if check:
        outside, inside = f'vrrp_script chk {{\nscript "{check}"\n}}\n{outside}', f"track_script {{\nchk\n}}\n{inside}"
    instance = f"interface eth0\nvirtual_router_id 1\nvirtual_ipaddress {{\n{vip}\n}}\n{inside}"
    return load(source(f"{outside}\nvrrp_instance main {{\n{instance}\n}}\n")).config
