"""`pyvrrp show` with running daemons."""

from __future__ import annotations

import json

import pytest

from tests.topology.helpers.daemons import OURS, pyvrrp, show
from tests.topology.helpers.lab import VIP, Lab, instance, sync_group
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root


def test_states_reasons_and_counters(lab: Lab) -> None:
    group = sync_group("G", "VI_1")
    lab.start("d1", OURS, group, instance(priority=150))
    lab.until_master("d1")
    lab.start("d2", OURS, group, instance(priority=100, more="down_timer_adverts 100"))
    lab.until_backup("d2")
    lab.until(lambda: len(lab.adverts("d1")) > 5, what="d1 advertises")
    sent = len(lab.adverts("d1"))

    lab.until(lambda: lab.daemons["d2"].instance("VI_1")["master_address"], what="d2 has received an advertisement")
    master, backup = lab.daemons["d1"].instance("VI_1"), lab.daemons["d2"].instance("VI_1")
    assert (master["state"], backup["state"]) == ("MASTER", "BACKUP")
    assert master["master_address"] == backup["master_address"] == lab.address("d1")
    assert sent <= master["stats"]["advert_sent"] <= len(lab.adverts("d1"))
    lab.until(lambda: lab.daemons["d2"].instance("VI_1")["stats"]["advert_rcvd"] > 3, what="d2 counts what it hears")
    assert [(address["address"], address["present"]) for address in master["addresses"]] == [(f"{VIP}/24", True)]
    assert [(address["address"], address["present"]) for address in backup["addresses"]] == [(f"{VIP}/24", False)]
    assert master["transitions"][-1]["new"] == "MASTER"
    assert master["transitions"][-1]["cause"] == "no advertisement from the master"
    assert lab.daemons["d1"].part("vrrp")["sync_groups"][0]["state"] == "MASTER"
    codes = [pyvrrp("status", "--exit-code", "--socket", lab.daemons[name].socket).returncode for name in ("d1", "d2")]
    assert codes == [0, 10]


def test_the_reason_of_a_fault(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    lab.set_cable("d1", up=False)
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["state"] == "FAULT", what="d1 is in FAULT")
    fault = lab.daemons["d1"].instance("VI_1")
    assert fault["cause"] == "interface down"
    assert any("eth0" in reason for reason in fault["faults"])
    assert not lab.holders()


@pytest.mark.parametrize("before", ["", "global_defs {\n    dynamic_interfaces\n}\n"], ids=["plain", "dynamic"])
def test_an_instance_without_its_interface_is_in_fault(lab: Lab, before: str) -> None:
    lab.start("d1", OURS, before, instance(priority=150, device="later0"))
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["state"] == "FAULT", what="the instance is in FAULT")
    assert any("later0" in reason for reason in lab.daemons["d1"].instance("VI_1")["faults"])
    host = lab.hosts["d1"]
    lab.net.connect(host, "later0", "br0", "192.0.2.9/24")
    lab.until_master("d1")


def test_vrrp_works_without_ipvs(lab: Lab) -> None:
    service = (
        f"virtual_server {VIP} 80 {{\n    delay_loop 1\n    lb_algo rr\n    lb_kind NAT\n    protocol TCP\n"
        "    real_server 192.0.2.2 80 {\n        weight 1\n    }\n}\n"
    )
    lab.start("d1", OURS, instance(priority=150), service)
    lab.until_master("d1")
    lvs = lab.daemons["d1"].part("lvs")
    assert lvs["ipvs_ready"] or "IPVS" in lvs["ipvs_problem"]
    lab.until(lambda: len(lab.adverts("d1")) > 10, what="d1 continues to advertise")


def test_several_daemons_on_one_machine(lab: Lab) -> None:
    for name, priority in (("d1", 150), ("d2", 100)):
        lab.start(name, OURS, instance(name.upper(), priority=priority))
    lab.until_master("d1")
    lab.until(lambda: "Entering BACKUP STATE" in lab.daemons["d2"].log(), what="d2 is backup")

    for name in ("d1", "d2"):
        host = lab.hosts[name]
        by_name = show("--json", "--netns", host.namespace)
        assert by_name.returncode == 0, by_name.stderr
        status = json.loads(by_name.stdout)
        assert status["daemon"]["pid"] == lab.daemons[name].pid
        assert [each["name"] for each in status["vrrp"]["instances"]] == [name.upper()]

    # Run it in a namespace without a daemon, so that it does not choose one that runs beside this test.
    with inside(lab.net.switch.namespace):
        unclear = show("--json")
    assert unclear.returncode == 2
    for daemon in lab.daemons.values():
        assert str(daemon.pid) in unclear.stderr
    assert show("--netns", "no-such-namespace").returncode == 3


def test_strict_mode_without_accept_is_shown_at_the_instance(lab: Lab) -> None:
    """The kernel drops packets to the virtual address. The output must say why clients get no answer."""
    conf = instance(more="strict_mode on")
    lab.start("d1", OURS, conf)
    lab.until_master("d1")
    (warning,) = lab.daemons["d1"].instance("VI_1")["warnings"]
    assert f"{VIP} does not answer connections or pings" in warning
    printed = show("VI_1", "--socket", lab.daemons["d1"].socket).stdout
    assert warning in printed
