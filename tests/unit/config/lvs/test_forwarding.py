from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.source import Line
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.lvs.forwarding import Method, is_server_address, read_forwarding
from pyvrrp.errors import ConfigProblem, ProblemClass, Severity
from pyvrrp.model.real_server import Forwarding, Tunnel, TunnelChecksum, TunnelType
from tests.unit.config.helpers.files import loaded, only, source
from tests.unit.config.lvs.helpers.samples import ADDRESSES, THRESHOLDS


def read(text: str) -> tuple[Method | None, list[ConfigProblem]]:
    line = f"lb_kind {text}"
    problems = Problems(source(line))
    return read_forwarding(Statement(None, line.split(), Line(0, 1, 1, line, line)), problems), problems.found


@pytest.mark.parametrize(
    ("text", "method"),
    [
        ("NAT", Method(Forwarding.NAT)),
        ("DR", Method(Forwarding.DR)),
        ("TUN", Method(Forwarding.TUN)),
        ("TUN type ipip nocsum", Method(Forwarding.TUN)),
        (
            "TUN type gue port 5555 remcsum",
            Method(Forwarding.TUN, Tunnel(type=TunnelType.GUE, port=5555, checksum=TunnelChecksum.REMCSUM)),
        ),
        ("TUN type gre csum", Method(Forwarding.TUN, Tunnel(type=TunnelType.GRE, checksum=TunnelChecksum.CSUM))),
    ],
)
def test_methods(text: str, method: Method) -> None:
    assert read(text) == (method, [])


@pytest.mark.parametrize("text", ["dr", "FNAT", "DR//comment"])
def test_invalid_methods(text: str) -> None:
    method, problems = read(text)
    assert method is None
    assert only(problems).effect


@pytest.mark.parametrize(
    "text",
    [
        *("DR foo", "DR //direct routing", "DR \uff03comment", "NAT type ipip", "TUN ;comment", "TUN type foo"),
        *("TUN type", "TUN port 55", "TUN type gue", "TUN type gue port x", "TUN csum", "TUN type gre remcsum"),
        "TUN type gre //comment",
    ],
)
def test_a_mistake_after_the_method_keeps_the_method(text: str) -> None:
    """keepalived does the same. With the default, NAT, no client of such a site would be served."""
    name = text.split()[0]
    method, problems = read(text)
    assert method == Method(Forwarding[name])
    assert problems[-1].severity is Severity.ERROR
    assert problems[-1].effect.startswith(f"{name} is used")


@pytest.mark.parametrize(
    "lines",
    [
        "lb_kind DR //comment\nsorry_server 10.0.0.9 80\nreal_server 10.0.0.2 80 {\n}",
        "lvs_method DR // comment\nsorry_server 10.0.0.9 80\nreal_server 10.0.0.2 80 {\n}",
        (
            "lb_kind NAT\nsorry_server 10.0.0.9 80\nsorry_server_lvs_method DR //comment\n"
            "real_server 10.0.0.2 80 {\nlvs_method DR //comment\n}"
        ),
    ],
)
def test_each_keyword_keeps_its_method_before_a_false_comment(lines: str) -> None:
    found = loaded(f"virtual_server 10.0.0.1 80 {{\nlb_algo rr\nprotocol TCP\n{lines}\n}}\n")
    (server,) = found.config.virtual_servers
    assert [real_server.forwarding for real_server in server.real_servers] == [Forwarding.DR]
    assert server.sorry_server.forwarding is Forwarding.DR
    assert {problem.suggestion for problem in found.problems} == {"begin a comment with # or !"}


def test_methods_in_small_letters_are_recognised() -> None:
    assert only(read("dr")[1]).suggestion == "write `DR`, in capitals"


# ---- What IPVS refuses. tests/kernel/test_kernel_limits.py asks a kernel for the same.

SERVER = """\
virtual_server %s 80 {
protocol TCP
lb_algo rr
lb_kind NAT
%s
real_server %s 80 {
%s
}
}
"""


@pytest.mark.parametrize("address", ADDRESSES)
def test_addresses_of_servers(address: str) -> None:
    good = ADDRESSES[address]
    assert is_server_address(ip_address(address)) is good
    service, other = ("2001:db8::1", "2001:db8::2") if ":" in address else ("10.1.0.1", "10.0.0.2")
    for text in (SERVER % (service, "", address, ""), SERVER % (service, f"sorry_server {address} 80", other, "")):
        problems = loaded(text).problems
        assert [(problem.severity, problem.kind) for problem in problems] == [(Severity.ERROR, ProblemClass.OK)] * (
            not good
        )


@pytest.mark.parametrize("thresholds", THRESHOLDS)
def test_thresholds(thresholds: tuple[int, int]) -> None:
    upper, lower = thresholds
    text = SERVER % ("10.1.0.1", "", "10.0.0.2", f"uthreshold {upper}\nlthreshold {lower}")
    assert (loaded(text).problems == ()) is THRESHOLDS[thresholds]


def test_thresholds_that_newer_kernels_refuse_are_lowered() -> None:
    found = loaded(SERVER % ("10.1.0.1", "", "10.0.0.2", "uthreshold 4294967295\nlthreshold 2147483648"))
    (server,) = found.config.virtual_servers[0].real_servers
    assert (server.upper_threshold, server.lower_threshold) == (2147483647, 2147483647)
    assert [(problem.severity, problem.kind) for problem in found.problems] == [(Severity.NOTICE, ProblemClass.OK)] * 2


def test_a_lower_threshold_alone() -> None:
    problem = only(loaded(SERVER % ("10.1.0.1", "", "10.0.0.2", "lthreshold 5")).problems)
    assert problem.message == "lthreshold 5 is more than uthreshold, which is not set"
    assert problem.suggestion == "write a `uthreshold` of 5 or more"


def test_engines_and_timeouts() -> None:
    engine = SERVER % ("10.1.0.1", "persistence_timeout 5\npersistence_engine %s", "10.0.0.2", "")
    assert "no persistence engine `sap`" in only(loaded(engine % "sap").problems).message
    assert loaded(engine % "sip").problems == ()
    assert "2147483 seconds" in only(loaded("global_defs {\nlvs_timeouts tcp 2147484\n}\n").problems).message
    assert loaded("global_defs {\nlvs_timeouts tcp 2147483\n}\n").problems == ()
