"""What check and doctor say about `drain_timeout`. tests/packaging/test_reboot.py asks the real systemd."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.sockets.listeners import Listener, Process
from pyvrrp.tools.diagnosis.configuration.drain_timeout import impossible_drains
from pyvrrp.tools.diagnosis.facts import Host, UnitOrder
from pyvrrp.tools.diagnosis.services.stop_order import stop_order
from tests.unit.tools.diagnosis.helpers.examined import examine

VIP = "192.0.2.10"
UNIT = "haproxy.service"


def web(lines: str, number: int = 10) -> str:
    vips = f"virtual_ipaddress {{\n192.0.2.{number}/24\n}}"
    return f"vrrp_instance web{number} {{\ninterface eth0\nvirtual_router_id {number}\n{lines}\n{vips}\n}}\n"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (web("drain_timeout 60"), "drain_timeout needs keep_connections"),
        (web("drain_timeout 0"), None),
        (web("drain_timeout 60") + web("keep_connections", 11), None),
        (web("keep_connections\ndrain_timeout 1680"), None),
        (web("keep_connections\ndrain_timeout 1800"), "systemd forces after 30 minutes"),
        (web("keep_connections\ndrain_timeout 60\npriority 255"), "has no effect: web10 has priority 255"),
    ],
)
def test_check(text: str, expected: str | None) -> None:
    found = examine(text, examinations=[impossible_drains])
    assert len(found) == (expected is not None)
    assert all(expected in problem.message and "drain_timeout" in problem.span.text for problem in found)


def doctor(
    order: UnitOrder | None, lines: str = "drain_timeout 60", address: str = VIP, protocol: str = "tcp", port: int = 80
) -> tuple[ConfigProblem, ...]:
    owner = Process(name="haproxy", pid=7, unit=UNIT)
    socket = Listener(protocol=protocol, address=ip_address(address), port=port, owners=(owner,))
    host = Host(listeners=(socket,), unit_files=frozenset({"pyvrrp.service"}), unit_order=lambda unit: order)
    return examine(web(lines), host, [stop_order])


def test_doctor_prints_the_drop_in_with_its_conditions() -> None:
    (found,) = doctor(UnitOrder())
    assert (found.severity, f"After={UNIT}" in found.command) == (Severity.WARNING, True)
    assert "does not wait for the VIP" in found.suggestion
    assert "--no-block" in found.suggestion


def test_doctor_prints_no_drop_in_that_makes_a_cycle() -> None:
    (found,) = doctor(UnitOrder(start_later=frozenset({UNIT})))
    assert (found.command, "cycle" in found.suggestion) == ("", True)


def test_an_untracked_service_on_all_addresses_is_only_a_notice() -> None:
    assert [found.severity for found in doctor(UnitOrder(), address="0.0.0.0")] == [Severity.NOTICE]


def test_doctor_is_silent_if_no_drain_is_cut_short() -> None:
    assert not doctor(UnitOrder(stop_later=frozenset({UNIT})))
    assert not doctor(None)
    assert not doctor(UnitOrder(), "")
    assert not doctor(UnitOrder(), f"drain_timeout 60\nrun_unit {UNIT}")
    assert not doctor(UnitOrder(), protocol="udp")
    assert not doctor(UnitOrder(), address="192.0.2.1")
    assert not doctor(UnitOrder(), address="0.0.0.0", port=22)
