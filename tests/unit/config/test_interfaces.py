from __future__ import annotations

import pytest

from pyvrrp.config.interfaces import absent_interfaces
from pyvrrp.errors import ProblemClass, Severity
from tests.unit.config.helpers.files import loaded, only

TEXT = """\
vrrp_instance V {
  interface bond1
  virtual_router_id 5
  virtual_ipaddress {
    10.0.0.1/24 dev eth2
    10.0.0.2/24
  }
  track_interface {
    eth3
  }
}
linkbeat_interfaces {
  eth4
}
"""
DYNAMIC = "set dynamic_interfaces in global_defs"


def test_every_use_has_its_place() -> None:
    uses = loaded(TEXT).interfaces
    assert [(use.name, use.span.line, use.span.column, use.user, use.needed) for use in uses] == [
        ("eth3", 9, 5, "track_interface of V", True),
        ("bond1", 2, 13, "V", True),
        ("eth2", 5, 21, "address 10.0.0.1/24", True),
        ("eth4", 13, 3, "linkbeat_interfaces", False),
    ]


def test_a_missing_device_is_reported() -> None:
    uses = loaded(TEXT).interfaces
    present = {"bond1", "eth2", "eth3", "eth4"}
    assert absent_interfaces(uses, present, dynamic=False) == ()
    problem = only(absent_interfaces(uses, present - {"bond1"}, dynamic=False))
    assert (problem.severity, problem.kind) == (Severity.ERROR, ProblemClass.GENERAL)
    assert problem.message == "interface bond1 does not exist (for V)"
    exists = "use one that exists (eth2, eth3, eth4)"
    assert problem.suggestion == f"{exists}, or {DYNAMIC} if bond1 is created later"
    many = {f"eth{n}" for n in range(2, 100)}
    assert (only(absent_interfaces(uses, many, dynamic=False)).suggestion or "").startswith("correct its name, or")


def test_a_missing_device_with_dynamic_interfaces() -> None:
    uses = loaded(TEXT).interfaces
    named = absent_interfaces(uses[:1], (), dynamic=False, main_name=lambda name: "eth0")
    assert only(named).suggestion == f"write eth0, of which {uses[0].name} is only another name"
    problem = only(absent_interfaces(uses, {"eth2", "eth3", "eth4"}, dynamic=True))
    assert (problem.severity, problem.kind) == (Severity.NOTICE, ProblemClass.OK)


def test_a_missing_device_that_is_not_needed() -> None:
    uses = loaded(TEXT).interfaces
    problem = only(absent_interfaces(uses, {"eth2", "eth3", "bond1"}, dynamic=False))
    assert (problem.severity, problem.kind) == (Severity.ERROR, ProblemClass.FATAL)


@pytest.mark.parametrize(
    ("line", "suggestion"),
    [
        ("interface eth0@if5", "write `interface eth0`"),
        ("interface eth0:1", "write `interface eth0`"),
        ("interface eth0;", "write `interface eth0`"),
        ("interface eth0\ntrack_interface {\neth1@eth0 weight 5\n}", "write `eth1`"),
        ("interface eth0\nvirtual_ipaddress {\n10.0.0.9 dev eth0:1\n}", "write `dev eth0 label eth0:1`"),
        ("interface eth0\nvirtual_routes {\n10.9.0.0/16 via 10.0.0.1 dev eth1.5@eth1\n}", "write `dev eth1.5`"),
        ("interface fe80::1", f"use one that exists (eth0, eth1, eth1.5), or {DYNAMIC} if fe80::1 is created later"),
    ],
)
def test_names_as_other_programs_show_them(line: str, suggestion: str) -> None:
    text = f"vrrp_instance V {{\nvirtual_router_id 5\n{line}\nvirtual_ipaddress {{\n10.0.0.1\n}}\n}}\n"
    present = {"lo", "eth0", "eth1", "eth1.5"}
    assert only(absent_interfaces(loaded(text).interfaces, present, dynamic=False)).suggestion == suggestion


def test_a_device_that_a_unit_makes() -> None:
    text = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\nrun_unit vpn\ntrack_interface {\nwg0\n}\n}\n"
    problem = only(absent_interfaces(loaded(text).interfaces, {"eth0"}, dynamic=False))
    assert (problem.severity, problem.kind) == (Severity.NOTICE, ProblemClass.OK)
    assert "on the MASTER only" in (problem.effect or "")
