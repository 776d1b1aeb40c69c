"""vrrp_track_unit with a program that answers on the system bus as systemd does."""

from __future__ import annotations

import asyncio
import gc
import signal
from contextlib import closing
from pathlib import Path

import pytest

from pyvrrp.trackers.bus import MessageBus
from pyvrrp.trackers.systemd_units import call
from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.fake_systemd import Systemd, bus
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.private_bus import Bus

__all__ = ["bus"]
pytestmark = pytest.mark.root

CONF = "vrrp_track_unit web {\n    unit nginx\n}\n" + instance(more="track_unit {\n        web\n    }")


def test_an_instance_follows_a_unit(lab: Lab, bus: Bus, tmp_path: Path) -> None:
    """If systemd or the bus stops, the last state stays."""
    bus.start()
    systemd = Systemd(bus, tmp_path / "units")
    try:
        lab.until(lambda: bus.has("org.freedesktop.systemd1"), what="the states are on the bus")
        lab.start("d1", OURS, CONF)
        lab.until_master("d1")
        systemd.set("failed")
        lab.until(lambda: lab.holders() == [], what="the VIP is removed")
        assert lab.daemons["d1"].instance("VI_1")["faults"] == ["tracked unit not active: web: nginx.service is failed"]
        systemd.set("reloading")
        lab.until_master("d1")
    finally:
        systemd.stop()
    bus.stop()
    text = "systemd does not report the states of tracked units: the connection has ended"
    lab.until(lambda: text in lab.daemons["d1"].log(), what="the end of the connection is logged")
    assert lab.holders() == ["d1"]


def test_a_restart_changes_no_state_while_the_bus_hangs(lab: Lab, bus: Bus, tmp_path: Path) -> None:
    bus.start()
    systemd = Systemd(bus, tmp_path / "units")
    try:
        lab.until(lambda: bus.has("org.freedesktop.systemd1"), what="the states are on the bus")
        lab.start("d1", OURS, CONF)
        lab.until_master("d1")
        daemon = lab.daemons["d1"]
        faults = daemon.log().count("Entering FAULT STATE")
        bus.send_signal(signal.SIGSTOP)
        result = pyvrrp("restart", "--socket", f"/run/pyvrrp/{daemon.pid}.sock")
        assert result.returncode == 0, result
        lab.until(lambda: "states of tracked units: no answer" in daemon.log(), what="the new worker gives up")
        assert daemon.instance("VI_1")["state"] == "MASTER"
        assert daemon.log().count("Entering FAULT STATE") == faults
        bus.send_signal(signal.SIGCONT)
        systemd.set("failed")
        lab.until(lambda: lab.holders() == [], what="the failure of the unit removes the VIP")
    finally:
        systemd.stop()


def test_only_systemd_counts(lab: Lab, bus: Bus, tmp_path: Path) -> None:
    """Everybody may send signals on the system bus."""
    bus.start()
    systemd = Systemd(bus, tmp_path / "units")
    path, kind = "/org/freedesktop/systemd1/unit/nginx_2eservice", "org.freedesktop.systemd1.Unit"
    try:
        lab.until(lambda: bus.has("org.freedesktop.systemd1"), what="the states are on the bus")
        lab.start("d1", OURS, CONF)
        lab.until_master("d1")
        for state in ("failed", "inactive"):
            change = f"{{'ActiveState': <'{state}'>}}"
            signal = "org.freedesktop.DBus.Properties.PropertiesChanged"
            bus.send_to_all(path, signal, kind, change, "@as []", user=65534)
        systemd.set("reloading")  # systemd reports this later than the user has sent the signals
        shown = lambda: lab.daemons["d1"].part("vrrp")["trackers"][0]["detail"]  # noqa: E731
        lab.until(lambda: shown() == "nginx.service is reloading", what="the change by systemd")
        assert lab.daemons["d1"].log().count("Entering FAULT STATE") == 0
        assert lab.holders() == ["d1"]
    finally:
        systemd.stop()


def test_without_systemd_the_fault_says_why(lab: Lab, bus: Bus) -> None:
    lab.start("d1", OURS, CONF)
    faults = ["tracked unit not active: web: systemd does not answer: there is no system bus (package dbus)"]
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["faults"] == faults, what="the fault has a reason")


async def test_calls_after_the_end_of_the_bus_log_no_traceback(caplog: pytest.LogCaptureFixture) -> None:
    """The first call notices the end, and the second one finds the connection closed."""
    with closing(Bus()) as daemon:
        daemon.start()
        connection = await MessageBus(bus_address=f"unix:path={daemon.socket}").connect()
    for _ in range(2):
        with pytest.raises((BrokenPipeError, EOFError)):
            await call(connection, "org.freedesktop.DBus", "/", "org.freedesktop.DBus", "GetId")
    await asyncio.sleep(0)
    del connection
    gc.collect()
    assert caplog.text == ""
