"""A director with an IPVS table."""

from __future__ import annotations

import os
from ipaddress import ip_address

from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from tests.topology.helpers.net import Host, inside


def at(host: str, port: int) -> Endpoint:
    return Endpoint(ip_address(host), port)


VIP = ServiceKey.of(at("10.77.0.1", 80), Protocol.TCP)
VIP6 = ServiceKey.of(at("fd77::1", 80), Protocol.TCP)


class IpvsHost:
    """A network namespace and its IPVS table, as read by pyvrrp and by ipvsadm."""

    def __init__(self) -> None:
        self.host = Host("director", f"ipvs-{os.getpid()}-{id(self)}")
        with inside(self.host.namespace):
            self.ipvs = LinuxIpvs()
            self.ipvs.ready()

    def ipvsadm(self, *arguments: str) -> list[str]:
        return [" ".join(line.split()) for line in self.host.run("ipvsadm", *arguments).splitlines()]

    @property
    def rules(self) -> list[str]:
        """The table as a list of ipvsadm commands."""
        return self.ipvsadm("-S", "-n")

    def close(self) -> None:
        self.ipvs.close()
        self.host.close()
