"""After a failed failover test, doctor on the backup names the gateway of the NAT servers."""

from dataclasses import replace
from ipaddress import ip_address, ip_interface
from unittest.mock import Mock

import pytest

from pyvrrp.tools.diagnosis.facts import Device, Route
from pyvrrp.tools.diagnosis.findings.causes import without_symptoms
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.pools.answers import judge_return_path
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, MASTER, SERVICE
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, pool, web


@pytest.mark.parametrize(
    ("inner_vip", "unanswered", "takeovers", "commands"),
    [
        ("10.0.0.254/24 dev eth1", 1, 1, ["ip route replace default via 10.0.0.254"]),
        ("", 1, 1, ["ip route show default"]),
        ("10.0.0.254/24 dev eth1", None, 1, []),
        ("10.0.0.254/24 dev eth1", 1, 0, []),
    ],
)
def test_answers_that_bypassed_this_machine(
    inner_vip: str, unanswered: int | None, takeovers: int, commands: list[str]
) -> None:
    devices = {**HOST.devices, "eth1": Device(name="eth1", addresses=(ip_interface("10.0.0.2/24"),))}
    host = replace(HOST, devices=devices, routes={ip_address("10.0.0.5"): Route(device="eth1")})
    case = case_of(web(f"192.0.2.10/24\n{inner_vip}") + pool("NAT"), host)
    backup = replace(MASTER, state="BACKUP", stats=replace(MASTER.stats, become_master=takeovers))
    service = replace(SERVICE, name="[192.0.2.10]:tcp:80", unanswered=unanswered)
    case.status = replace(
        EXAMPLE_STATUS,
        vrrp=replace(EXAMPLE_STATUS.vrrp, instances=(backup,)),
        lvs=replace(EXAMPLE_STATUS.lvs, virtual_servers=(service,), disabled_forwarding=()),
    )
    assert [found.command for found in judge_return_path(case)] == commands

    # Servers with the right route answer to whichever machine has their gateway.
    for check in ("address-in-use", "two-masters"):
        assert not list(without_symptoms(judge_return_path(case), [finding(check, "")]))
    assert not list(judge_return_path(replace(case, status=replace(case.status, conflicts=(Mock(),)))))
    cut_off = replace(backup, state="FAULT", track_gateway=Mock(is_cut_off=True))
    case.status = replace(case.status, vrrp=replace(case.status.vrrp, instances=(cut_off,)))
    assert not list(judge_return_path(case))
