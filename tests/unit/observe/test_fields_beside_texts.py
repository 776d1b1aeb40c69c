"""Verdicts read fields, so that a message can get other words."""

from dataclasses import replace

import pytest

from pyvrrp.core.vrrp.messages import InterfaceChanged
from pyvrrp.core.vrrp.receiver import Reason
from pyvrrp.core.vrrp.snapshot import Cause, GatewaySnapshot
from pyvrrp.extensions.peers.this_director import ThisDirector
from pyvrrp.model.config import Config
from pyvrrp.observe.lost_networks import find_faults_without_master
from pyvrrp.observe.others import OtherUnit, UnitPhase, may_be_cut_off
from pyvrrp.time_units import MINUTE
from tests.conformance.helpers.play import SimulatedDirector, instance, us, vip
from tests.unit.observe.helpers.samples import ALONE

TWO_NETWORKS = instance(virtual_ipaddress=(vip("192.0.2.100/24"), vip("10.0.0.254/24", "eth1")))


def after_the_loss_of(*devices):
    director = SimulatedDirector(Config(vrrp_instances=(TWO_NETWORKS,)))
    director.start()
    for device in devices:
        director.do(InterfaceChanged(us(1), device, replace(director.interfaces[device], up=False)))
    (snapshot,) = director.router.snapshot().instances
    return snapshot


def in_other_words(snapshot):
    return replace(snapshot, faults=tuple("other words" for _ in snapshot.faults))


@pytest.mark.parametrize(("device", "would_hear_a_master"), [("eth1", True), ("eth0", False)])
def test_a_fault_names_its_cause_and_its_device(device, would_hear_a_master):
    snapshot = in_other_words(after_the_loss_of(device))
    assert (snapshot.fault_causes, snapshot.lost_devices) == ((Cause.INTERFACE_DOWN,), (device,))
    assert may_be_cut_off(snapshot)
    assert bool(find_faults_without_master([snapshot], [], MINUTE)) is would_hear_a_master


def test_all_lost_devices_are_listed():
    assert after_the_loss_of("eth0", "eth1").lost_devices == ("eth0", "eth1")
    assert after_the_loss_of().lost_devices == ()


@pytest.mark.parametrize("reason", [reason for reason in Reason if reason is not Reason.DUPLICATE])
def test_a_refused_signature_is_known_by_its_counter(reason):
    snapshot = replace(
        ALONE, last_reject=f"{reason} (signed), from 192.0.2.2", last_reject_counter=reason.counter or ""
    )
    is_signature = reason.name.startswith("HMAC_")
    assert replace(snapshot, last_reject="other words").last_reject_was_for_signature is is_signature


def test_the_status_names_the_counter_of_the_last_refusal():
    director = SimulatedDirector(Config(vrrp_instances=(instance(),)))
    director.start()
    director.receive(1, 200, ttl=64)
    assert director.router.snapshot().instances[0].last_reject_counter == "ip_ttl_err"


@pytest.mark.parametrize("is_cut_off", [True, False])
def test_a_director_reports_in_a_field_that_it_is_cut_off(is_cut_off):
    gateway = GatewaySnapshot(interface="eth0", is_cut_off=is_cut_off)
    snapshot = replace(ALONE, state="FAULT", faults=("other words",), track_gateway=gateway)
    director = ThisDirector()
    director.describe_instances([snapshot], 0)
    assert director.instances[snapshot.name].is_cut_off is is_cut_off


@pytest.mark.parametrize(
    ("text", "phase", "has_started"),
    [
        ("other words", UnitPhase.STARTED, True),
        ("runs", UnitPhase.PENDING, False),
    ],
)
def test_a_unit_reports_its_phase(text, phase, has_started):
    assert OtherUnit(owner="web", unit="vpn.service", is_well=True, text=text, phase=phase).has_started is has_started
