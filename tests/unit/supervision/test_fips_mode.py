"""FIPS mode, imitated: OpenSSL gives only approved algorithms, and Python has no MD5 of its own, as in RHEL."""

from __future__ import annotations

import hashlib
import json
import os
import ssl
import subprocess
import sys
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from pyvrrp.checkers.http import check_status_and_digest
from pyvrrp.checkers.outcome import CannotCheck
from pyvrrp.config import load
from pyvrrp.core.vrrp.conditions import find_faults
from pyvrrp.core.vrrp.snapshot import Cause
from pyvrrp.model.checkers import Url
from pyvrrp.supervision.configuration import check_fips_mode
from pyvrrp.wire import md5
from pyvrrp.wire.http import Response
from tests.unit.config.helpers.files import source
from tests.unit.tools.diagnosis.helpers.examined import examine

OPENSSL = "openssl_conf = init\n[init]\nalg_section = algorithms\n[algorithms]\ndefault_properties = fips=yes\n"
INSTANCES = """\
vrrp_instance signed {
    interface eth0
    virtual_router_id 51
    authentication {
        auth_type AH
        auth_pass example
    }
    virtual_ipaddress {
        192.0.2.10/24
    }
}
vrrp_instance plain {
    interface eth0
    virtual_router_id 52
    virtual_ipaddress {
        192.0.2.11/24
    }
}
"""


@pytest.mark.slow
@pytest.mark.skipif(ssl.OPENSSL_VERSION_INFO < (3,), reason="the imitation needs OpenSSL 3")
def test_check_names_the_line_and_tools_still_work(tmp_path: Path) -> None:
    (tmp_path / "openssl.cnf").write_text(OPENSSL)
    (file := tmp_path / "keepalived.conf").write_text(INSTANCES)
    program = """
import sys
sys.modules["_md5"] = sys.modules["_hmac"] = None
from pyvrrp.tools.diagnosis.check import against_other, check
from pyvrrp.wire.md5 import md5
assert md5(b"hello\\n").hexdigest() == "b1946ac92492d2347c6235b4d2611184"
assert not [problem for problem in against_other(sys.argv[1], sys.argv[1:]) if "auth" in problem.message]
check(sys.argv[1], json_output=True)
"""
    environment = {**os.environ, "OPENSSL_CONF": str(tmp_path / "openssl.cnf")}
    report = json.loads(subprocess.check_output([sys.executable, "-c", program, file], env=environment))
    (problem,) = (problem for problem in report["problems"] if "FIPS" in problem["message"])
    assert (problem["line"], problem["severity"], problem["effect"]) == (5, "error", "signed stays in FAULT")


@pytest.mark.parametrize(("is_allowed", "expected"), [(True, []), (False, ["signed"])])
def test_only_the_instance_with_ah_has_a_fault(
    is_allowed: bool, expected: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(md5, "may_authenticate_with_md5", lambda: is_allowed)
    instances = check_fips_mode(load(source(INSTANCES))).config.vrrp_instances
    faults = {instance.name: find_faults(instance, {}, {}, IPv4Address("192.0.2.1")) for instance in instances}
    assert [name for name, found in faults.items() if Cause.FIPS_MODE in found] == expected


def test_without_any_md5_only_the_digest_is_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_arguments: object, **_options: object) -> None:
        raise ValueError("unsupported hash type md5")

    digest = 32 * "0"
    check = f"HTTP_GET {{\nurl {{\npath /\ndigest {digest}\n}}\n}}"
    text = f"virtual_server 10.0.0.1 80 {{\nprotocol TCP\nreal_server 10.0.0.2 80 {{\n{check}\n}}\n}}\n"
    assert [problem for problem in examine(text) if "MD5" in problem.message] == []
    monkeypatch.setattr(hashlib, "new", refuse)
    assert [problem.span.line for problem in examine(text) if "MD5" in problem.message] == [4]
    response = Response()
    response.feed(b"HTTP/1.0 200 OK\r\n\r\nhello")
    check_status_and_digest(Url(path="/"), response)
    with pytest.raises(CannotCheck, match="`digest` cannot be compared"):
        check_status_and_digest(Url(path="/", digest=digest), response)
