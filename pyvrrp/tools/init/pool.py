"""``pyvrrp init --server``: writes the virtual servers, and says what their real servers need."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from shlex import quote
from typing import Final

from pyvrrp.config.loaded import Loaded
from pyvrrp.data_classes import frozen
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Interface
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Device, Host, Service
from pyvrrp.tools.diagnosis.pools.pool_packets import FTP_PORT
from pyvrrp.tools.diagnosis.pools.real_server import real_server
from pyvrrp.tools.init.port_groups import service_of
from pyvrrp.tools.init.ports import HTTP_PORTS, HTTPS_PORTS, Profile, find_profile, web_profile

METHODS: Final = {
    "NAT": "each needs the shared gateway as its default gateway",
    "DR": "each needs the shared address on `lo`, hidden from ARP",
    "TUN": "each needs a tunnel device, and the shared address",
}
"""The forwarding methods, and what the real servers need for them."""
_SUFFIXES: Final = {"tcp": Protocol.TCP, "udp": Protocol.UDP}
_URL_LINES: Final = (
    ("            url {", ""),
    ("                path /", "a page that only works if the service works"),
    ("                status_code 200-399", ""),
    ("            }", ""),
)
_QUERY_LINES: Final = (
    ("            type SOA", ""),
    ("            name .", "the root zone. For a server without recursion,"),
    ("", "write one of its zones, such as example.com"),
)
_REQUEST_LINES: Final = {"HTTP_GET": _URL_LINES, "SSL_GET": _URL_LINES, "DNS_CHECK": _QUERY_LINES}
"""What each kind of check asks the server."""
_CHECK_COMMENTS: Final = {
    "UDP_CHECK": "sends a datagram; fails if the server refuses it",
    "PING_CHECK": "notices a dead machine; the server must allow ping",
}


@frozen(kw_only=True)
class Pool:
    """A balanced service at the shared address. It has one virtual server for each protocol."""

    port: int
    method: str
    servers: tuple[Endpoint, ...]
    gateway: Interface | None
    """The shared address in the network of the real servers; only with NAT."""
    gateway_device: str | None
    """None: the device of the instance."""
    protocol: Protocol | None = None
    """None: the command line names no protocol, so the port decides."""
    virtualhost: str | None = None
    """The name of the web site. A pool with a name gets web checks, even on an unknown port."""
    site: Pool | None = None
    """For a UDP pool: the HTTPS pool on the same port of the VIP. The machines that are in both serve HTTP/3."""

    @property
    def profile(self) -> Profile:
        profile = find_profile(self.port, self.servers[0].port, self.protocol)
        if self.virtualhost is not None and not profile.is_web:
            return web_profile(self.port, self.servers[0].port)
        return profile

    @property
    def has_tcp(self) -> bool:
        return Protocol.TCP in self.profile.protocols

    @property
    def server_ports(self) -> list[int]:
        return list(dict.fromkeys(server.port for server in self.servers))

    @property
    def tls_warning(self) -> str:
        """Says so if only one side of the director has TLS, judging by the ports. Otherwise it is empty."""
        if not self.profile.is_web:
            return ""
        for port in self.server_ports:
            if self.port in HTTPS_PORTS and port in HTTP_PORTS:
                return (
                    f"Directors do not end TLS: they only forward packets. Clients of port {self.port} speak HTTPS,"
                    f" but port {port} of the servers usually speaks plain HTTP."
                    " Give the web servers the certificate, and write their HTTPS port in --server."
                )
            if self.port in HTTP_PORTS and port in HTTPS_PORTS:
                return (
                    f"Directors do not add TLS: they only forward packets. Clients of port {self.port} speak plain"
                    f" HTTP, but port {port} of the servers usually speaks HTTPS. Write their HTTP port in --server."
                )
        return ""

    @property
    def is_persistent(self) -> bool:
        """With persistence on port 21, IPVS also forwards all ports from 1024.

        With NAT, that would publish the other services of a private server.
        """
        return self.profile.has_data_connections and self.method != "NAT"

    def lines(self, vip: Interface) -> list[tuple[str, str]]:
        """The blocks of the virtual servers: each line with its comment."""
        lines: list[tuple[str, str]] = []
        for protocol in self.profile.protocols:
            lines += [("", ""), (f"virtual_server {vip.ip} {self.port} {{", "")]
            lines += self._setting_lines(protocol)
            for server in self.servers:
                lines += self._server_lines(server)
            lines.append(("}", ""))
        return lines

    def _setting_lines(self, protocol: Protocol) -> Iterator[tuple[str, str]]:
        yield "    delay_loop 2", "seconds between two health checks of a server"
        yield f"    lb_kind {self.method}", METHODS[self.method]
        if protocol is Protocol.TCP:
            # With wlc, a stopped server would get nearly all new connections until its check fails,
            # because it has the fewest.
            yield "    lb_algo wrr", "the servers get new connections in turn"
        else:
            yield "    lb_algo wlc", "new connections go to the server with the fewest"
        yield f"    protocol {protocol.name}", ""
        if self.virtualhost is not None:
            yield f"    virtualhost {self.virtualhost}", "the site that the checks ask for"
        # With inhibit_on_failure, a persistent client would never leave a failed server.
        # Neither would a UDP client that keeps its port.
        if self.is_persistent:
            yield "    persistence_timeout 300", "seconds; FTP transfers reach the server of their login."
            yield "", "All high ports (from 1024) are then forwarded too"
        elif protocol is Protocol.TCP:
            yield "    inhibit_on_failure", "open connections stay on a failed server."
            yield "", 'Remove this for a check such as "is primary"'
        if self._can_redispatch(protocol):
            yield "    redispatch", "new clients avoid a failed server within a second"
        if self.profile.fail_open:
            yield "    fail_open", "if all servers fail their checks, they still get clients"

    def _can_redispatch(self, protocol: Protocol) -> bool:
        has_ftp = self.profile.has_data_connections or FTP_PORT in self.server_ports
        return protocol is Protocol.TCP and len(self.servers) > 1 and not has_ftp

    def _site_server(self, server: Endpoint) -> Endpoint | None:
        """The HTTPS server on the machine of an HTTP/3 server. None for other servers, such as those of a VPN."""
        if self.site is None:
            return None
        if server in self.site.servers:
            return server
        if service_of(server.port) not in (None, "HTTPS"):
            return None
        return next((other for other in self.site.servers if other.address == server.address), None)

    def _server_lines(self, server: Endpoint) -> Iterator[tuple[str, str]]:
        yield "", ""
        yield f"    real_server {server.address} {server.port} {{", ""
        if self.site is not None and (https := self._site_server(server)):
            yield from self.check_lines("UDP_CHECK")
            yield "", "HTTP/3 clients leave this server if its site fails:"
            own_lines = [f"connect_port {https.port}"] if https != server else []
            if self.site.virtualhost is not None:
                own_lines.append(f"virtualhost {self.site.virtualhost}")
            yield from self.site.check_lines("SSL_GET", own_lines)
        else:
            for check in self.profile.checks:
                yield from self.check_lines(check)
        yield "    }", ""

    def check_lines(self, check: str, own_lines: Sequence[str] = ()) -> Iterator[tuple[str, str]]:
        profile = self.profile
        yield f"        {check} {{", _CHECK_COMMENTS.get(check, "")
        yield from _REQUEST_LINES.get(check, ())
        for line in own_lines:
            yield f"            {line}", ""
        if self.virtualhost is not None:
            yield "            http_protocol 1.1", "some servers refuse HTTP/1.0"
            if check == "SSL_GET":
                yield "            enable_sni", "the TLS handshake names the site too"
        yield f"            connect_timeout {profile.connect_timeout}", profile.timeout_comment
        yield "            retry 1", ""
        yield "            delay_before_retry 1", ""
        yield "        }", ""

    def hints(self) -> Iterator[str]:
        """Paragraphs about what the operator must know of this service."""
        profile = self.profile
        if len(self.server_ports) > 1:
            ports = listing(map(str, self.server_ports))
            yield f"The ports {ports} of the servers form one pool, behind port {self.port} of the VIP."
        if self.tls_warning:
            yield self.tls_warning
        if profile.protocol_hint:
            yield profile.protocol_hint.format(port=self.servers[0].port)
        with_http3 = [server for server in self.servers if self._site_server(server)]
        if with_http3:
            yield (
                f"UDP port {self.port} is taken for HTTP/3 on {listing(str(server.address) for server in with_http3)},"
                " so the UDP pool also removes such a server when its HTTPS check fails."
                " If that port belongs to a VPN, replace SSL_GET with PING_CHECK in the UDP pool."
            )
        if profile.hint and len(with_http3) < len(self.servers):
            yield profile.hint
        if self.has_tcp:
            yield (
                "IPVS forgets a TCP connection that is idle for 15 minutes."
                " Clients that keep connections open need a keepalive with a shorter interval."
            )
        if self.is_persistent:
            yield (
                "For passive FTP, the director also forwards all TCP ports from 1024 to the real servers."
                " If other services listen there, protect them with a firewall."
            )
        elif profile.has_data_connections:
            yield (
                "With NAT, passive FTP needs the kernel module ip_vs_ftp on each director."
                " If the port of the VIP is not 21, name it in the module's option `ports`."
            )

    def commands(self, vip: Interface) -> list[str]:
        """What to run on each real server. With DR and TUN, the last command only checks the result."""
        if self.method == "NAT":
            gateway = self.gateway.ip if self.gateway is not None else "GATEWAY"
            return [f"ip {'-6 ' if vip.version == 6 else ''}route replace default via {gateway}"]
        service = Service(vip.ip, self.port, Forwarding[self.method])
        needs = ("arp-ignore", "arp-announce", "address-missing", "tunnel", "rp-filter")
        devices = {"eth0": Device(name="eth0"), "lo": Device(name="lo", loopback=True)}
        new = Host(devices=devices, sysctls={"net/ipv4/conf/default/rp_filter": 1})  # the strictest default
        case = Case("", Loaded(Config()), new, service=service)
        found = [finding.command for finding in real_server(case) if finding.check in needs]
        return [*found, f"pyvrrp doctor --real-server {quote(str(service))} --lb-kind {self.method}"]


def parse_server(text: str) -> tuple[Endpoint, Protocol | None]:
    """Read ``10.0.0.1:80`` or ``10.0.0.1:514/udp``. Raises ValueError, with a message for the operator."""
    address_and_port, slash, suffix = text.partition("/")
    server = Endpoint.parse(address_and_port)
    if not slash:
        return server, None
    if suffix.lower() not in _SUFFIXES:
        raise ValueError(f"{text} has an unknown protocol: write {server}/tcp or {server}/udp")
    return server, _SUFFIXES[suffix.lower()]
