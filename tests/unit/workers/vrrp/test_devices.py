"""Kernel settings of devices that disappear and return."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.model.config import Config
from pyvrrp.workers.vrrp import devices
from tests.conformance.helpers.play import instance
from tests.fakes.worker import FakeWorker

PATH = "net/ipv4/conf/eth0/promote_secondaries"


def test_promote_secondaries_is_set_again_on_a_new_device(monkeypatch: pytest.MonkeyPatch) -> None:
    values = {PATH: "0"}
    saved = SimpleNamespace(adopt=dict, update=lambda _: None)
    monkeypatch.setattr(devices, "LinuxVmacs", lambda: SimpleNamespace(dump=dict))
    monkeypatch.setattr(devices, "LinuxSysctls", lambda: SimpleNamespace(read=values.get, write=values.__setitem__))
    monkeypatch.setattr(devices, "SavedSettings", lambda: saved)
    made = devices.VmacDevices(FakeWorker(), lambda _: None)
    made.configure(Config(vrrp_instances=(instance(promote_secondaries=True),)))
    assert values.pop(PATH) == "1"
    made.device_changed("eth0", None)
    values[PATH] = "0"
    made.device_changed("eth0", InterfaceFacts(7, True, bytes(6), ()))
    assert values[PATH] == "1"
    made.stop()
    made.device_changed("eth0", InterfaceFacts(7, True, bytes(6), ()))
    assert values[PATH] == "0"


def test_another_worker_that_takes_over_changes_devices_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    """It may have a new configuration."""
    values = {PATH: "0"}
    saved = SimpleNamespace(adopt=dict, update=lambda _: None, release=lambda: None)
    monkeypatch.setattr(devices, "LinuxVmacs", lambda: SimpleNamespace(dump=dict))
    monkeypatch.setattr(devices, "LinuxSysctls", lambda: SimpleNamespace(read=values.get, write=values.__setitem__))
    monkeypatch.setattr(devices, "SavedSettings", lambda: saved)
    made = devices.VmacDevices(FakeWorker(), lambda _: None)
    made.configure(Config(vrrp_instances=(instance(promote_secondaries=True),)))
    made.freeze()
    values[PATH] = "0"
    made.device_changed("eth0", InterfaceFacts(7, True, bytes(6), ()))
    assert values[PATH] == "0"
    made.unfreeze()
    assert values[PATH] == "1"


@pytest.mark.parametrize(("device", "errors"), [("lo", 1), ("missing0", 0)])
def test_an_unreadable_setting_is_logged(monkeypatch: pytest.MonkeyPatch, device: str, errors: int) -> None:
    monkeypatch.setattr(devices, "LinuxVmacs", lambda: SimpleNamespace(dump=dict))
    monkeypatch.setattr(devices, "LinuxSysctls", lambda: SimpleNamespace(read=lambda _: None))
    monkeypatch.setattr(devices, "SavedSettings", lambda: SimpleNamespace(adopt=dict, update=lambda _: None))
    monkeypatch.setattr(devices, "device_settings", lambda _: {f"net/ipv4/conf/{device}/arp_ignore": "1"})
    worker = FakeWorker()
    devices.VmacDevices(worker, lambda _: None).configure(Config())
    assert sum(f"cannot read /proc/sys/net/ipv4/conf/{device}/arp_ignore" in text for _, text in worker.said) == errors
