"""Old TLS servers can be checked with any OpenSSL configuration of the director."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.topology.helpers.servers import accepts
from tests.unit.helpers.ports import reserved_port
from tests.waiting import until

STRICT = """openssl_conf = all
[all]
ssl_conf = ssl
[ssl]
system_default = strict
[strict]
MinProtocol = TLSv1.2
CipherString = DEFAULT:@SECLEVEL=2
"""
"""The settings of Ubuntu, Fedora and RHEL."""
CONF = """virtual_server 192.0.2.10 443 {{
    lb_algo rr
    lb_kind NAT
    protocol TCP
    real_server 127.0.0.1 {port} {{
        SSL_GET {{
            {words}
            url {{
                path /
            }}
        }}
    }}
}}
"""


@pytest.fixture
def port() -> Iterator[int]:
    with reserved_port() as reserved:
        yield reserved


@pytest.mark.openssl
@pytest.mark.parametrize("words", ["", "tls_verify"])
@pytest.mark.parametrize(
    ("bits", "version", "modern"), [(1024, "-tls1", False), (1024, "-tls1_2", False), (2048, "-tls1_3", True)]
)
def test_versions_and_keys(tmp_path: Path, port: int, bits: int, version: str, modern: bool, words: str) -> None:
    """tls_verify requires TLS 1.2 and keys of 2048 bits."""
    key = ("-newkey", f"rsa:{bits}", "-nodes", "-keyout", "key", "-out", "crt", "-days", "2")
    name = ("-subj", "/CN=old", "-addext", "subjectAltName=IP:127.0.0.1")
    subprocess.run(["openssl", "req", "-x509", *key, *name], check=True, capture_output=True, cwd=tmp_path)
    (tmp_path / "strict.cnf").write_text(STRICT)
    conf = tmp_path / "keepalived.conf"
    conf.write_text(f"SSL {{\nca {tmp_path}/crt\n}}\n" + CONF.format(port=port, words=words))
    server = ("openssl", "s_server", "-accept", f"127.0.0.1:{port}", "-cert", "crt", "-key", "key", "-www", version)
    with subprocess.Popen(
        [*server, "-cipher", "ALL:@SECLEVEL=0"],
        cwd=tmp_path,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    ) as process:
        try:
            until(lambda: accepts(port), "the server is there")
            command = [str(Path(sys.executable).parent / "pyvrrp"), "probe", str(conf)]
            environment = {**os.environ, "OPENSSL_CONF": str(tmp_path / "strict.cnf")}
            asked = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        finally:
            process.kill()
    assert asked.returncode == (1 if words and not modern else 0), asked.stdout + asked.stderr
