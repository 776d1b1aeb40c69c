"""The daemon continues without D-Bus and logs what to do."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from unittest.mock import Mock

import pytest
from dbus_fast import BusType

from pyvrrp.config.load import load
from pyvrrp.exporters.dbus import Exports
from pyvrrp.runtime.log import ErrorLog
from pyvrrp.trackers.bus import MessageBus
from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.private_bus import NAME, POLICY, Bus
from tests.unit.config.helpers.files import source

pytestmark = pytest.mark.root

ROOT = "/org/keepalived/Vrrp1"
VI_1 = f"{ROOT}/Instance/eth0/51/IPv4"
MASTER = "(<(uint32 2, 'Master')>,)"
NOBODY = 65534


def conf(*lines: str) -> str:
    return "\n".join(("global_defs {", "enable_dbus", *lines, "}", instance(priority=200)))


@pytest.fixture
def bus(monkeypatch: pytest.MonkeyPatch) -> Iterator[Bus]:
    made = Bus()
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", made.environment["DBUS_SYSTEM_BUS_ADDRESS"])
    try:
        yield made
    finally:
        made.close()


def test_the_bus_starts_late_and_restarts(lab: Lab, bus: Bus) -> None:
    lab.start("d1", OURS, conf())
    lab.until_master("d1")
    lab.until_logged("d1", "D-Bus: cannot connect to the system bus (No such file or directory)")
    for _ in range(2):
        bus.start()
        lab.until(lambda: bus.state(VI_1) == MASTER, what="the state is on the bus")
        bus.stop()
    lab.until_logged("d1", "D-Bus: the bus has closed the connection")
    assert lab.holders() == ["d1"]
    lab.stop("d1")


@pytest.mark.parametrize("event", ["start", "change", "reload", "removal", "stop"])
async def test_a_signal_is_the_first_to_meet_the_dead_bus(bus: Bus, event: str) -> None:
    bus.start()
    asyncio.get_running_loop().set_exception_handler(ErrorLog(Mock()).report_from_loop)  # as in the daemon
    connection = await MessageBus(bus_type=BusType.SYSTEM).connect()
    config = load(source(conf())).config
    states = {"VI_1": Mock(state="MASTER", transitions=(Mock(new="MASTER"),))}
    exports = Exports(connection, Mock(), Mock(), None, None)
    exports.configure(config, {})
    await connection.request_name(NAME)  # all messages have been written now
    bus.stop()  # the event loop does not run, so it cannot notice this
    match event:
        case "start":
            exports.announce()
        case "change":
            exports.update(states)
        case "reload":
            exports.reload(config, states)
        case "removal":
            exports.reload(load(source("")).config, {})
        case "stop":
            exports.stop()
    with pytest.raises(BrokenPipeError):
        await connection.wait_for_disconnect()


def test_only_root_can_call_methods(lab: Lab, bus: Bus) -> None:
    bus.start()
    lab.start("d1", OURS, conf())
    lab.until(lambda: bus.state(VI_1) == MASTER, what="the state is on the bus")
    read = ("org.freedesktop.DBus.Properties.Get", f"{NAME}.Instance", "State")
    assert bus.call(VI_1, *read, user=NOBODY) == MASTER
    for path, method in ((VI_1, "Instance.SendGarp"), (f"{ROOT}/Vrrp", "Vrrp.ReloadConfig")):
        assert "AccessDenied" in bus.call(path, f"{NAME}.{method}", user=NOBODY)
        assert bus.call(path, f"{NAME}.{method}") == "()"


def test_names(lab: Lab, bus: Bus) -> None:
    """Two daemons need two names. A reload can change the name. A refused name is explained in the log."""
    other = "org.example.Vrrp"
    (bus.directory / "policy.conf").write_text(POLICY.read_text().replace(f'own="{NAME}"', 'own_prefix="org"'))
    bus.start()
    lab.start("d1", OURS, conf())
    lab.until(bus.has, what="d1 has its name")
    lab.start("d2", OURS, conf())
    lab.until_logged("d2", f"another process has the name {NAME}. Set dbus_service_name to another one")
    lab.reload("d2", conf(f"dbus_service_name {other}"))
    lab.until(lambda: bus.has(other), what="d2 has a name of its own")
    lab.reload("d2", conf("dbus_service_name com.example"))
    lab.until_logged("d2", "the bus does not allow the name com.example. Copy ")
    lab.reload("d2", conf("dbus_service_name nodots"))
    lab.until_logged("d2", "dbus_service_name nodots is not a valid name")
    lab.reload("d1", conf().replace("enable_dbus", ""))
    lab.until(lambda: not bus.has(), what="d1 has left the bus")


def test_a_restart_is_no_stop(lab: Lab, bus: Bus) -> None:
    """The daemon reports the state STOP to no client, because the instance stays MASTER."""
    bus.start()
    lab.start("d1", OURS, conf())
    lab.until(lambda: bus.state(VI_1) == MASTER, what="the state is on the bus")
    bus.watch()
    assert pyvrrp("restart", "--socket", lab.daemons["d1"].socket).returncode == 0
    lab.until(lambda: any("VrrpStarted" in received for received in bus.signals()), what="the new program")
    lab.until(lambda: bus.state(VI_1) == MASTER, what="the state is on the bus again")
    state = "Instance/eth0/51/IPv4 VrrpStatusChange 2"
    lab.until(lambda: state in bus.signals(), what="the monitor has written the state")
    bus.unwatch()
    assert bus.signals() == ["Vrrp VrrpReloaded", "Vrrp VrrpStarted", state]


def test_without_the_library(lab: Lab, bus: Bus, monkeypatch: pytest.MonkeyPatch) -> None:
    bus.start()
    missing = lab.directory / "path" / "dbus_fast.py"
    missing.parent.mkdir()
    missing.write_text("raise ModuleNotFoundError(name=__name__)")
    monkeypatch.setenv("PYTHONPATH", str(missing.parent))
    lab.start("d1", OURS, conf())
    lab.until_logged("d1", "enable_dbus does nothing: the Python package dbus-fast is missing; install it")
    lab.until_master("d1")
    missing.unlink()
    lab.reload("d1")
    lab.until(lambda: bus.state(VI_1) == MASTER, what="the state is on the bus")
