"""D-Bus: the same objects, properties and signals from both daemons."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.private_bus import NAME, Bus

pytestmark = [pytest.mark.root, pytest.mark.keepalived]

GLOBAL = "global_defs {\n    enable_dbus\n    script_user root\n}\n"
INSTANCE = """
vrrp_instance {name} {{
    interface eth0
    virtual_router_id {vrid}
    priority 200
    {more}
    virtual_ipaddress {{
        {vip}
    }}
}}
"""
ONE = INSTANCE.format(name="V-1.x", vrid=5, vip="192.0.2.100/24", more="")
SIX = INSTANCE.format(name="SIX", vrid=6, vip="fe80::100", more="version 3")
OLD = INSTANCE.format(name="OLD", vrid=7, vip="192.0.2.107", more="notify_deleted")
NEW = INSTANCE.format(name="NEW", vrid=8, vip="192.0.2.108", more="")
ROOT = "/org/keepalived/Vrrp1"
FIRST = f"{ROOT}/Instance/eth0/5/IPv4"


@pytest.fixture
def bus() -> Iterator[Bus]:
    made = Bus()
    try:
        made.start()
        yield made
    finally:
        made.close()


def answers(bus: Bus) -> dict[str, str]:
    """Answers to requests for properties, valid and invalid ones."""
    get = "org.freedesktop.DBus.Properties.Get"
    return {
        "name": bus.call(FIRST, get, f"{NAME}.Instance", "Name"),
        "state": bus.call(FIRST, get, f"{NAME}.Instance", "State"),
        "all": bus.call(FIRST, "org.freedesktop.DBus.Properties.GetAll", f"{NAME}.Instance"),
        "method": bus.call(FIRST, f"{NAME}.Instance.Nothing").partition(": ")[2].partition(": ")[0],
        "garp": bus.call(FIRST, f"{NAME}.Instance.SendGarp"),
        "data": bus.call(f"{ROOT}/Vrrp", f"{NAME}.Vrrp.PrintData"),
        "stats": bus.call(f"{ROOT}/Vrrp", f"{NAME}.Vrrp.PrintStats"),
        "clear": bus.call(f"{ROOT}/Vrrp", f"{NAME}.Vrrp.PrintStatsClear"),
    }


def run_daemon(lab: Lab, bus: Bus, name: str, program: str, monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """Start, takeover, fault, return, reload and stop. Returns everything that the clients received."""
    directory = lab.directory / f"{name}-dumps"
    directory.mkdir()
    monkeypatch.setenv("TMPDIR", str(directory))
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", bus.environment["DBUS_SYSTEM_BUS_ADDRESS"])
    bus.watch()

    def until_signals(path: str, *states: int) -> None:
        lab.until(
            lambda: (
                [received for received in bus.signals() if path in received][-len(states) :]
                == [f"{path} VrrpStatusChange {state}" for state in states]
            ),
            what=f"{path} has the states {states}; it has {bus.signals()}",
        )

    paths = ("Instance/eth0/5/IPv4", "Instance/eth0/6/IPv6", "Instance/eth0/7/IPv4")
    addresses = ("ip", "-6", "addr", "show", "dev", "eth0", "-tentative")
    lab.until(lambda: "fe80" in lab.hosts[name].run(*addresses), what="eth0 has its IPv6 address")
    # A service that starts after the takeover has no signal for BACKUP. So d3 is master until that signal is there.
    lab.until(lambda: "fe80" in lab.hosts["d3"].run(*addresses), what="d3 has its IPv6 address")
    began = lab.start("d3", KEEPALIVED, (ONE + SIX + OLD).replace("priority 200", "priority 255\n    state MASTER"))
    lab.until(lambda: len({advert.vrid for advert in lab.tap.adverts(since=began)}) == 3, what="d3 is master")
    lab.start(name, program, GLOBAL, ONE, SIX, OLD)
    for path in paths:
        until_signals(path, 1)
    lab.stop("d3")
    for path in paths:
        until_signals(path, 1, 2)
    seen: list[object] = [sorted(bus.paths()), answers(bus)]
    garps = len(lab.garps(name))
    bus.call(FIRST, f"{NAME}.Instance.SendGarp")
    lab.until(lambda: len(lab.garps(name)) > garps, what="a gratuitous ARP")

    lab.hosts[name].set_link("eth0", up=False)
    for path in paths:
        until_signals(path, 1, 2, 3)
    lab.hosts[name].set_link("eth0", up=True)
    for path in paths:
        until_signals(path, 3, 1, 2)

    lab.daemons[name].conf.write_text(GLOBAL + ONE + SIX + NEW)
    seen.append(bus.call(f"{ROOT}/Vrrp", f"{NAME}.Vrrp.ReloadConfig"))
    until_signals("Instance/eth0/8/IPv4", 1, 2)
    seen.append(sorted(bus.paths()))
    lab.stop(name)
    lab.until(lambda: "Vrrp VrrpStopped" in bus.signals(), what="the last signal")
    signals = bus.signals()
    bus.unwatch()
    assert signals[0] == "Vrrp VrrpStarted"
    assert signals[-1] == "Vrrp VrrpStopped"
    files = sorted(path.name for path in directory.iterdir() if "parent" not in path.name)
    # The first signal has the state at the time when the service begins: INIT (0), or BACKUP already. The order of the
    # instances does not matter.
    known = [received for received in signals if not received.endswith("VrrpStatusChange 0")]
    return [*seen, files, [[received for received in known if received.startswith(path)] for path in ("Vrrp", *paths)]]


@pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)
def test_objects_and_signals_are_the_same_as_in_keepalived(lab: Lab, bus: Bus, monkeypatch: pytest.MonkeyPatch) -> None:
    ours, theirs = (
        run_daemon(lab, bus, name, program, monkeypatch) for name, program in (("d1", OURS), ("d2", KEEPALIVED))
    )
    assert ours == theirs
