"""Real web servers refuse a check. After one change that follows its advice, the check passes."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from pyvrrp.checkers.outcome import CheckFailed
from tests.topology.helpers.net import Host, Net, inside
from tests.unit.checkers.helpers.single_check import run_check
from tests.unit.config.helpers.files import loaded
from tests.waiting import until

pytestmark = pytest.mark.root

UNPACKED = Path(sys.prefix, "servers")
SITE = "other.example"
PEM = Path(__file__).parents[2] / "unit/checkers/other.example.pem"
"""The key and the certificate of the site. The client uses them too."""

NGINX = f"""
daemon off; master_process off; pid nginx.pid; events {{}}
http {{
    access_log off; ssl_certificate {PEM}; ssl_certificate_key {PEM}; ssl_client_certificate {PEM};
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
    server {{ listen 81 default_server; listen 441 ssl default_server; return 404; }}
    server {{ listen 82 default_server; listen 442 ssl default_server; return 444; }}
    server {{ listen 83 default_server; return 301 https://{SITE}/; }}
    server {{ listen 84 default_server; if ($server_protocol = HTTP/1.0) {{ return 426; }} return 404; }}
    server {{ listen 443 ssl default_server; ssl_reject_handshake on; }}
    server {{
        listen 81; listen 82; listen 83; listen 84; listen 441 ssl; listen 442 ssl; listen 443 ssl;
        server_name {SITE}; return 200;
    }}
    server {{ listen 85 http2; return 200; }}
    server {{ listen 86; return 401; }}
    server {{ listen 444 ssl; ssl_verify_client on; return 200; }}
    server {{ listen 80; return 200; }}
}}
"""
APACHE = f"""
LoadModule mpm_event_module ${{MODULES}}/mod_mpm_event.so
LoadModule authz_core_module ${{MODULES}}/mod_authz_core.so
LoadModule alias_module ${{MODULES}}/mod_alias.so
LoadModule ssl_module ${{MODULES}}/mod_ssl.so
ServerName localhost
PidFile apache.pid
ErrorLog /dev/stderr
User nobody
Group nogroup
StartServers 1
SSLCertificateFile {PEM}
Listen 443
Listen 444 https
Listen 80
<VirtualHost *:443>
    ServerName first.example
    SSLEngine on
    SSLCipherSuite HIGH
    Redirect 404 /
</VirtualHost>
<VirtualHost *:443>
    ServerName {SITE}
    SSLEngine on
    Redirect 204 /
</VirtualHost>
<VirtualHost *:444>
    SSLEngine on
    SSLVerifyClient require
    SSLCACertificateFile {PEM}
    Redirect 204 /
</VirtualHost>
"""
CADDY = f"""{{
    admin off
    auto_https disable_certs
}}
{SITE} {{
    tls {PEM} {PEM}
    respond 200
}}
"""


@dataclass(frozen=True)
class Check:
    port: int
    kind: str = "HTTP_GET"
    lines: str = ""
    in_url: str = ""
    in_server: str = ""
    tls_block: str = ""

    def failure(self, host: Host) -> str | None:
        url = "" if self.kind == "TCP_CHECK" else f"{self.lines}\nurl {{\npath /\n{self.in_url}\n}}"
        server = f"real_server 127.0.0.1 {self.port} {{\n{self.in_server}\n{self.kind} {{\n{url}\n}}\n}}"
        text = f"{self.tls_block}\nvirtual_server 192.0.2.10 80 {{\nprotocol TCP\nlb_kind NAT\n{server}\n}}\n"
        (checker,) = loaded(text).config.virtual_servers[0].real_servers[0].checkers
        try:
            with inside(host.namespace):
                asyncio.run(run_check(checker))
        except CheckFailed as failure:
            return str(failure)
        return None

    def follow(self, advice: str) -> Check:
        """Do what the advice says. If it offers another kind of check only as the last choice, keep the kind."""
        lines = {"virtualhost": f"virtualhost {SITE}", "enable_sni": "enable_sni", "1.1": "http_protocol 1.1"}
        added = [line for word, line in lines.items() if word in advice]
        changed = replace(self, lines="\n".join([self.lines, *added]))
        if kind := re.match(r"[^;]*use (\w+_(?:GET|CHECK))", advice):
            changed = replace(changed, kind=kind[1])
        if status := re.search(r"status_code \d+", advice):
            changed = replace(changed, in_url=f"{status[0]} 200")
        if "certificate and key" in advice:
            changed = replace(changed, tls_block=f"SSL {{\ncertificate {PEM}\nkey {PEM}\n}}")
        return changed


@contextmanager
def running(directory: Path, program: str, arguments: str, configuration: str) -> Iterator[Host]:
    """Start a server in a namespace of its own. Its configuration is in the file `server.conf`."""
    path = shutil.which(program, path=f"/usr/sbin:/usr/bin:{UNPACKED}/usr/sbin:{UNPACKED}/usr/bin")
    if path is None:
        pytest.skip(f"needs {program}")
    usr = Path(path).parents[1]
    libraries = ":".join(map(str, usr.glob("lib/*-linux-gnu*")))
    variables = {"HOME": str(directory), "MODULES": f"{usr}/lib/apache2/modules", "LD_LIBRARY_PATH": libraries}
    (directory / "server.conf").write_text(configuration)
    with closing(Net()) as net:
        host = net.switch
        command = host.command(path, *arguments.split())
        with subprocess.Popen(command, cwd=directory, env=os.environ | variables):
            try:
                until(lambda: listens(host, 80) and listens(host, 443), f"{program} listens")
                yield host
            finally:
                host.kill_all()


def listens(host: Host, port: int) -> bool:
    with inside(host.namespace), socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


@pytest.fixture(scope="module")
def nginx(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    with running(tmp_path_factory.mktemp("nginx"), "nginx", "-p . -e stderr -c server.conf", NGINX) as host:
        yield host


@pytest.fixture(scope="module")
def apache(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    with running(tmp_path_factory.mktemp("apache"), "apache2", "-DFOREGROUND -d . -f server.conf", APACHE) as host:
        yield host


@pytest.fixture(scope="module")
def caddy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    arguments = "run --adapter caddyfile --config server.conf"
    with running(tmp_path_factory.mktemp("caddy"), "caddy", arguments, CADDY) as host:
        yield host


def assert_advice_cures(host: Host, check: Check, start: str) -> None:
    reason = check.failure(host)
    assert reason is not None
    assert reason.startswith(start)
    assert "_ssl.c" not in reason
    assert check.follow(reason.rpartition(" (")[2]).failure(host) is None, reason


NAME = f"virtualhost {SITE}"
UNKNOWN_NAME = 'the server sent the TLS alert "unrecognized name"'


@pytest.mark.parametrize(
    ("check", "start"),
    [
        pytest.param(Check(81), "HTTP status code 404", id="default site"),
        pytest.param(Check(441, "SSL_GET"), "HTTP status code 404", id="default site with TLS"),
        pytest.param(Check(82), "no data received", id="default site closes"),
        pytest.param(Check(442, "SSL_GET"), "no data received", id="default site with TLS closes"),
        pytest.param(Check(83), "HTTP status code 301", id="redirect"),
        pytest.param(Check(84), "HTTP status code 426", id="HTTP/1.1 and a name"),
        pytest.param(Check(85), "HTTP/2 frames received", id="HTTP/2"),
        pytest.param(Check(86), "HTTP status code 401", id="login"),
        pytest.param(Check(443, "SSL_GET"), UNKNOWN_NAME, id="no name"),
        pytest.param(Check(443, "SSL_GET", NAME), UNKNOWN_NAME, id="no SNI"),
        pytest.param(Check(443, "SSL_GET", "enable_sni", in_server=NAME), UNKNOWN_NAME, id="name in real_server"),
        pytest.param(Check(444, "SSL_GET"), "HTTP status code 400", id="client certificate"),
        pytest.param(Check(441), "HTTP status code 400", id="HTTP_GET on a TLS port"),
        pytest.param(Check(80, "SSL_GET"), "TLS error", id="SSL_GET on a plain port"),
        pytest.param(
            Check(441, "SSL_GET", "tls_verify", tls_block=f"SSL {{\nca {PEM}\n}}"),
            "certificate is not valid",
            id="certificate for a name",
        ),
    ],
)
def test_nginx(nginx: Host, check: Check, start: str) -> None:
    assert_advice_cures(nginx, check, start)


@pytest.mark.release
@pytest.mark.parametrize(
    ("check", "start"),
    [
        pytest.param(Check(443, "SSL_GET"), "HTTP status code 404", id="first host"),
        pytest.param(Check(443, "SSL_GET", NAME), "HTTP status code 421", id="no SNI"),
        pytest.param(Check(443), "HTTP status code 400", id="HTTP_GET on a TLS port"),
        pytest.param(Check(444, "SSL_GET"), 'the server sent the TLS alert "certificate', id="client certificate"),
    ],
)
def test_apache(apache: Host, check: Check, start: str) -> None:
    assert_advice_cures(apache, check, start)


@pytest.mark.release
@pytest.mark.parametrize(
    ("check", "start"),
    [
        pytest.param(Check(443, "SSL_GET"), 'the server sent the TLS alert "internal error"', id="no name"),
        pytest.param(Check(443), "HTTP status code 400", id="HTTP_GET on a TLS port"),
        pytest.param(Check(80), "HTTP status code 308", id="redirect"),
    ],
)
def test_caddy(caddy: Host, check: Check, start: str) -> None:
    assert_advice_cures(caddy, check, start)
