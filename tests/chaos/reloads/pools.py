"""Reloads of pools. They need a kernel that has IPVS and nlmon: tests/uml/run.

IPVS reports no changes. So a device of the type nlmon captures the commands that the kernel gets.
"""

from __future__ import annotations

import re
import socket
import struct
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from ipaddress import ip_address

from pyvrrp.observe.status import Status
from pyvrrp.reload_plan.plan import How, service_name
from tests.chaos.reloads.comparison import Comparison, Outcome, Reload
from tests.chaos.reloads.edits import defaults
from tests.chaos.reloads.pool_files import CHOICES, HEALTHY, OPEN, SERVERS, SORRY, PoolFile, server_address
from tests.topology.helpers.net import Host, inside

_ALL_PROTOCOLS = 3
_NETLINK_GENERIC = 16
_SO_RCVBUFFORCE = 33
_COMMANDS = {1: "-A", 2: "-E", 3: "-D", 5: "-a", 6: "-e", 7: "-d"}
"""The commands of linux/ip_vs.h that change the table, as options of ipvsadm."""


def make() -> Pools:
    return Pools()


class Pools(Comparison[PoolFile]):
    def __init__(self) -> None:
        super().__init__(defaults(CHOICES))
        (self.directory / "good").write_text("0\n")
        (self.directory / "bad").write_text("1\n")
        self._sockets = ExitStack()
        self._listeners: list[socket.socket] = []
        self._clients: list[socket.socket] = []
        for host in (self.host, self.fresh_host):
            addresses = [server_address(server, family) for server in (*SERVERS, *SORRY) for family in (4, 6)]
            host.add_address("lo", "10.0.0.1", *addresses)
            host.run("ipvsadm", "-A", "-t", "10.9.9.9:99", "-s", "rr")  # the service of another program
            self._listen(host)
        self.host.run_ip("link add name nlmon0 type nlmon", "link set nlmon0 up")
        self.remember_machines()

    def _listen(self, host: Host) -> None:
        with inside(host.namespace):
            for version, family in ((4, socket.AF_INET), (6, socket.AF_INET6)):
                for place in ((server_address(server, version), port) for server in HEALTHY for port in OPEN):
                    listener = self._sockets.enter_context(socket.create_server(place, family=family, backlog=4096))
                    listener.setblocking(False)
                    self._listeners.append(listener)

    def _answer_checks(self) -> None:
        """Answer the HTTP requests that wait. The checks have enough time."""
        for listener in self._listeners:
            with suppress(BlockingIOError):
                while True:
                    self._clients.append(listener.accept()[0])
        for client in list(self._clients):
            try:
                if client.recv(4096, socket.MSG_DONTWAIT):
                    client.sendall(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")
            except BlockingIOError:
                continue
            except ConnectionError:  # TCP_CHECK ends with a reset
                pass
            client.close()
            self._clients.remove(client)

    def close(self) -> None:
        for client in self._clients:
            client.close()
        self._sockets.close()
        super().close()

    def file(self) -> PoolFile:
        return PoolFile(self.settings, self.directory)

    # Check 1: the same as after a fresh start.

    def kernel(self, host: Host) -> set[str]:
        return {" ".join(line.split()) for line in host.run("ipvsadm", "-Sn").splitlines()}

    def facts(self, host: Host, file: PoolFile, status: Status) -> set[str]:
        """Without the real servers whose last results `ha_suspend` keeps."""
        suspended = tuple(f"-a {name} " for pool in file.pools.values() if pool.is_suspended for name in pool.services)
        found = {line for line in self.kernel(host) if not line.startswith(suspended)}
        for pool, service in zip(file.pools.values(), status.virtual_servers, strict=True):
            if not pool.is_suspended:
                found.add(f"{service.name} has its quorum: {service.quorum_up}")
                servers = (server for server in service.real_servers if not server.sorry)
                found |= {f"{service.name} {server.address} is alive: {server.alive}" for server in servers}
        return found

    def pending(self, host: Host, file: PoolFile, status: Status) -> Iterator[str]:
        self._answer_checks()
        if len(status.virtual_servers) != len(file.pools):
            yield f"there are {len(status.virtual_servers)} virtual servers"
            return
        for pool, service in zip(file.pools.values(), status.virtual_servers, strict=True):
            yield from map(str, service.drift)
            for server in service.real_servers:
                if not pool.is_suspended and not all(check.checked for check in server.checkers):
                    yield f"{service.name} {server.address} was not checked"
                if server.slow_start_percent is not None:
                    yield f"{service.name} {server.address} is in a slow start"

    # Check 2: what the edit did not touch.

    @contextmanager
    def watched(self) -> Iterator[list[str]]:
        commands: list[str] = []
        with inside(self.host.namespace):
            capture = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        with capture:
            capture.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, 64 << 20)
            capture.bind(("nlmon0", _ALL_PROTOCOLS))
            yield commands
            with suppress(BlockingIOError):
                while True:
                    packet, (_, protocol, *_) = capture.recvfrom(1 << 16, socket.MSG_DONTWAIT)
                    if protocol == _NETLINK_GENERIC:
                        commands += _commands(packet)

    def disturbed(self, reload: Reload[PoolFile]) -> Iterator[str]:
        old, new = reload.before.file.pools, reload.after.file.pools
        changed = {_subject(fact) for fact in reload.before.facts ^ reload.after.facts if fact.startswith("-")}
        if changed and not reload.events and not any(pool.is_suspended for pool in (*old.values(), *new.values())):
            yield "the table has changed, but nlmon has captured no command"
        for key in old.keys() & new.keys():
            one, two = old[key], new[key]
            for command in reload.events:
                service, _, server = _subject(command).partition(" -r ")
                if service not in one.services or service not in two.services:
                    continue
                if command.startswith("-D"):
                    yield f"a service was gone: {command}"
                elif _subject(command) in changed or one.is_suspended or two.is_suspended:
                    continue
                elif not server or one.basis(int(server[-1])) == two.basis(int(server[-1])):
                    yield f"an entry was changed and changed back: {command}"

    # Check 3: the plan.

    def unplanned(self, reload: Reload[PoolFile]) -> Iterator[str]:
        before, after = _servers(reload.before), _servers(reload.after)
        changes = [change for change in reload.plan.changes if change.what in ("virtual_server", "real_server")]
        for how, names in ((How.ADDED, after - before), (How.REMOVED, before - after)):
            planned = {(*change.within, change.name) for change in changes if change.how is how}
            if planned != names:
                yield f"the plan is wrong about what is {how}: {sorted(planned ^ names)}"
        named = {change.name for change in reload.plan.changes}
        changed = {_subject(fact).partition(" -r ")[0] for fact in reload.before.facts ^ reload.after.facts}
        for pool, service in zip(reload.after.file.pools.values(), reload.after.status.virtual_servers, strict=True):
            if changed.intersection(pool.services) and named.isdisjoint((service_name(service), pool.head.split()[1])):
                yield f"the plan does not name {service_name(service)}"


def _servers(outcome: Outcome[PoolFile]) -> set[tuple[str, ...]]:
    """The names of the virtual servers and of their real servers."""
    found: set[tuple[str, ...]] = set()
    for service in outcome.status.virtual_servers:
        found.add((service_name(service),))
        found |= {(service_name(service), server.address) for server in service.real_servers if not server.sorry}
    return found


def _subject(line: str) -> str:
    """The service and the address of the real server in a line of ipvsadm: `-t 10.0.0.1:80 -r 10.1.0.1`."""
    found = re.match(r"-\w (-\w \S+)(?: -r \[?([\w.:]+?)\]?(?::\d+)(?: |$))?", line)
    if found is None:
        return ""
    return found[1] if found[2] is None else f"{found[1]} -r {found[2]}"


def _commands(packet: bytes) -> Iterator[str]:
    """The requests in a netlink datagram that change the table, as lines of ipvsadm without options."""
    while len(packet) >= 20:
        length, family, flags, _, _, command = struct.unpack_from("=IHHIIB", packet)
        is_request = family > 16 and flags & 1  # lower numbers belong to netlink itself
        if is_request and command in _COMMANDS:
            parts = _attributes(packet[20:length])
            service = _attributes(parts[1])
            size = 4 if service[1][0] == socket.AF_INET else 16
            if 5 in service:
                line = f"{_COMMANDS[command]} -f {struct.unpack('=I', service[5])[0]}"
            else:
                option = "-t" if service[2][0] == socket.IPPROTO_TCP else "-u"
                line = f"{_COMMANDS[command]} {option} {_endpoint(service[3][:size], service[4])}"
            if 2 in parts:
                server = _attributes(parts[2])
                line += f" -r {_endpoint(server[1][:size], server[2])}"
            yield line
        packet = packet[(length + 3) & ~3 :]


def _attributes(data: bytes) -> dict[int, bytes]:
    found = {}
    while data:
        length, kind = struct.unpack_from("=HH", data)
        found[kind & 0x3FFF] = data[4:length]
        data = data[(length + 3) & ~3 :]
    return found


def _endpoint(address: bytes, port: bytes) -> str:
    host = str(ip_address(address)) if len(address) == 4 else f"[{ip_address(address)}]"
    return f"{host}:{int.from_bytes(port[:2])}"
