"""Real servers for health checks on loopback: nginx, a name server (dnsmasq) and a mail server (aiosmtpd).

Each can work, be stopped (`kill`), accept connections without an answer (`freeze`), and answer late (`nap`). Wrong
answers depend on the request: nginx has wrong pages, dnsmasq unknown names, and one address of the mail server answers
HELO with an error.
"""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import chain
from pathlib import Path
from typing import Any

from aiosmtpd.handlers import Sink

from tests.waiting import until

BODY = b"all is well\n"
NAMES = ("a.example", "b.example")
"""Each has its own certificate. A client that sends no name gets the first one."""

NGINX = """\
daemon off;
master_process off;
error_log stderr crit;
pid {directory}/pid;
events {{ worker_connections 512; }}
http {{
    access_log off;
    client_body_temp_path {directory}/body;
    proxy_temp_path {directory}/proxy;
    fastcgi_temp_path {directory}/fastcgi;
    uwsgi_temp_path {directory}/uwsgi;
    scgi_temp_path {directory}/scgi;
    root {directory};
    default_type text/plain;
    server {{
        listen 127.0.0.1:{http} default_server;
        listen [::1]:{http};
        server_name _;
        location /moved {{ return 302 /; }}
        location /broken {{ return 500; }}
        location /drip {{ limit_rate 24; }}
    }}
    server {{
        listen 127.0.0.1:{http};
        server_name a.example;
        location / {{ return 200 "host a\\n"; }}
    }}
    {tls}
}}
"""
TLS = """\
    server {{
        listen 127.0.0.1:{https} ssl{default};
        server_name {name};
        ssl_certificate {directory}/{name}.crt;
        ssl_certificate_key {directory}/{name}.key;
        location / {{ return 200 "secure {name} $ssl_server_name\\n"; }}
    }}
"""


def reserve_port(stack: ExitStack) -> int:
    """A port that stays free while its server is down, until the stack is closed.

    If the machine has other ports, it is no ephemeral port: a health check could get that as its source port, and then
    the server could not start again. The name of an abstract Unix socket keeps other tests from choosing the same port.
    """
    first_ephemeral = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    for port in chain(range(first_ephemeral - 1, 1024, -1), range(65535, first_ephemeral, -1)):
        lock = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        with suppress(OSError):  # another test has the name
            lock.bind(f"\0pyvrrp-test-port-{port}")
            if is_free(port):
                return port
    raise AssertionError("no port is free")


def users_of(port: int) -> str:
    """The sockets that have this port, with their processes."""
    return subprocess.run(["ss", "-tuanp", f"sport = :{port}"], capture_output=True, text=True, check=False).stdout


def accepts(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port), 1).close()
    except OSError:
        return False
    return True


def is_free(port: int) -> bool:
    """Whether no program uses the port, for TCP and UDP."""
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
        with socket.socket(socket.AF_INET, kind) as probe:
            # A port is also free if it has only recently closed TCP connections.
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, int(kind == socket.SOCK_STREAM))
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                return False
    return True


def certificates(directory: Path) -> None:
    """Write a certificate authority, ca.pem, and certificates for NAMES (the first also for 127.0.0.1)."""

    def openssl(*arguments: str) -> None:
        subprocess.run(["openssl", *arguments], check=True, capture_output=True, cwd=directory)

    key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes")
    usage = ("-addext", "keyUsage=keyCertSign")  # clients require it since Python 3.13
    openssl("req", "-x509", *key, *usage, "-subj", "/CN=Test CA", "-days", "2", "-keyout", "ca.key", "-out", "ca.pem")
    for name in NAMES:
        also = ",IP:127.0.0.1" if name == NAMES[0] else ""
        (directory / "extensions").write_text(f"subjectAltName=DNS:{name}{also}\n")
        openssl("req", *key, "-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.csr")
        openssl(
            *("x509", "-req", "-in", f"{name}.csr", "-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial"),
            *("-days", "2", "-extfile", "extensions", "-out", f"{name}.crt"),
        )


class Server:
    """A real server. It always uses the same `port`."""

    def __init__(self, argv: list[str], port: int, answers: Callable[[int], bool] = accepts) -> None:
        self.port = port
        self._argv = argv
        self._answers = answers
        self._process: subprocess.Popen[bytes] | None = None
        self.start()

    def start(self) -> None:
        self._process = subprocess.Popen(self._argv, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        self._until(self._answers, "answers")

    def kill(self) -> None:
        """Stop it. Connections are refused. Call this in the network namespace of the server."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None
            # dnsmasq has a child for each TCP connection, which holds all its sockets a little longer.
            self._until(is_free, "has ended")

    def _until(self, truth: Callable[[int], bool], what: str) -> None:
        def is_true() -> bool:
            has_ended = self._process is not None and self._process.poll() is not None
            assert not has_ended, f"{self._argv[0]} has ended\n{users_of(self.port)}"
            return truth(self.port)

        until(is_true, f"{self._argv[0]} {what} on port {self.port}")

    def freeze(self) -> None:
        """Suspend it. The kernel accepts connections, but nothing answers."""
        self._signal(signal.SIGSTOP)

    def thaw(self) -> None:
        self._signal(signal.SIGCONT)

    @contextmanager
    def nap(self, seconds: float) -> Iterator[None]:
        """Suspend it for a while. It answers all requests afterwards."""
        self.freeze()
        waking = threading.Timer(seconds, self.thaw)
        waking.start()
        try:
            yield
        finally:
            waking.join()

    def _signal(self, which: signal.Signals) -> None:
        assert self._process is not None
        os.kill(self._process.pid, which)


class Mail(Sink):
    """For the command line of aiosmtpd: a server whose HELO fails."""

    @classmethod
    def from_cli(cls, parser: Any, *arguments: str) -> Mail:
        return cls()

    async def handle_HELO(self, server: Any, session: Any, envelope: Any, hostname: str) -> str:  # noqa: N802
        return "550 go away"


class Servers:
    """All of them."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._stack = ExitStack()
        try:
            self._start()
        except BaseException:
            self.close()
            raise

    def _start(self) -> None:
        directory = self.directory
        certificates(directory)
        (directory / "index.html").write_bytes(BODY)
        (directory / "drip").write_bytes(BODY * 4)
        https = self.https = reserve_port(self._stack)
        hosts = "".join(
            TLS.format(https=https, name=name, directory=directory, default=" default_server" if not at else "")
            for at, name in enumerate(NAMES)
        )
        http = reserve_port(self._stack)
        conf = directory / "nginx.conf"
        conf.write_text(NGINX.format(directory=directory, http=http, tls=hosts))
        nginx = ["nginx", "-q", "-p", str(directory), "-c", str(conf)]
        self.web = self._add(nginx, http, lambda port: accepts(port) and accepts(https))
        self.closed = reserve_port(self._stack)
        self.names = self._add(
            [
                *("dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--user="),
                *("--pid-file", "--bind-interfaces", "--listen-address=127.0.0.1", "--local=/example/"),
                *("--local=/bad/", "--host-record=good.example,good,192.0.2.7", "--port={port}"),
            ]
        )
        mail = (sys.executable, "-m", "aiosmtpd", "-n", "-l", "127.0.0.1:{port}")
        self.mail = self._add([*mail])
        self.grumpy = self._add([*mail, "-c", f"{__name__}.Mail"])

    def _add(self, argv: list[str], port: int | None = None, answers: Callable[[int], bool] = accepts) -> Server:
        chosen = reserve_port(self._stack) if port is None else port
        server = Server([word.replace("{port}", str(chosen)) for word in argv], chosen, answers)
        self._stack.callback(server.kill)
        return server

    def close(self) -> None:
        self._stack.close()
