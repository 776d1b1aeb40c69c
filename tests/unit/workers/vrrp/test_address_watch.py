"""The machine's own address in the role of the vrrp worker, with a fake kernel."""

from __future__ import annotations

import json
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from pyvrrp.core.vrrp.messages import Action, Event, InterfaceFacts, RemoveAddresses
from pyvrrp.core.vrrp.router import Router
from pyvrrp.kernel import sysctl
from pyvrrp.kernel.devices.addresses import promoting
from pyvrrp.record import vrrp
from pyvrrp.record.object_json import from_graph, to_graph
from pyvrrp.tools.replay.descriptions import vrrp_event
from pyvrrp.workers.vrrp import address_watch
from tests.conformance.helpers.play import vip
from tests.fakes.kernel import Segment, Verb
from tests.unit.workers.vrrp.helpers.hosted import FAST, VIP, Hosted
from tests.waiting import eventually

OWN = IPv4Address("192.0.2.1")


@pytest.fixture(autouse=True)
def settings(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> dict[str, Path]:
    """The files of promote_secondaries, by device. All are off."""
    monkeypatch.setattr(address_watch, "CHECK_AFTER_SECONDS", 0.01)
    monkeypatch.setattr("pyvrrp.workers.vrrp.role.added_before", lambda previous: ())
    monkeypatch.setattr(sysctl, "_ROOT", tmp_path)
    files = {dev: tmp_path / f"net/ipv4/conf/{dev}/promote_secondaries" for dev in ("all", "eth0", "eth1")}
    for file in files.values():
        file.parent.mkdir(parents=True)
        file.write_text("0")
    return files


async def test_the_own_address_becomes_the_primary_one_again() -> None:
    alone = Hosted(Segment(), 1, FAST)
    alone.start()
    await eventually(lambda: alone.holds)
    alone.kernel.take_address("eth0", OWN)
    alone.kernel.put_address("eth0", OWN)
    assert alone.kernel.devices["eth0"].addresses == (VIP.address, OWN)
    await eventually(lambda: alone.kernel.devices["eth0"].addresses == (OWN, VIP.address))
    assert alone.state == "MASTER"
    await alone.leave()


def test_promote_secondaries_is_restored_also_after_an_error(settings: dict[str, Path]) -> None:
    def fail() -> None:
        with promoting(["eth0", "eth1"]):
            assert settings["eth0"].read_text() == "1"
            raise MemoryError

    settings["eth1"].write_text("1")
    with pytest.raises(MemoryError):
        fail()
    assert {dev: file.read_text() for dev, file in settings.items()} == {"all": "0", "eth0": "0", "eth1": "1"}


async def test_a_recording_has_the_decision_to_remove_a_leftover(monkeypatch: pytest.MonkeyPatch) -> None:
    """The only address of eth1 looks like the machine's own, until the master advertises it."""
    left, segment = vip("198.51.100.1/24", "eth1"), Segment()
    both = replace(FAST, virtual_ipaddress=(VIP, left))
    first, second = (
        Hosted(segment, 1, replace(both, priority=150)),
        Hosted(segment, 2, replace(both, down_timer_adverts=100)),
    )
    first.kernel.set_device("eth1", InterfaceFacts(3, True, b""))
    second.kernel.set_device("eth1", InterfaceFacts(3, True, b"", (left.address,)))
    header: dict = {}
    recorded: list[tuple[Event, list[Action]]] = []

    def record(router: Router):
        header.update(json.loads(json.dumps(vrrp.write(router, to_graph))))

        def handle(event: Event) -> list[Action]:
            recorded.append((event, router.handle(event)))
            return recorded[-1][1]

        return handle

    monkeypatch.setattr(second, "event_handler", record)
    second.start()
    assert [operation.address for operation in second.kernel.done(Verb.REMOVE)] == [VIP.address]
    first.start()
    await eventually(lambda: second.kernel.devices["eth1"].addresses == ())
    await first.leave()
    await second.leave()

    replayed = vrrp.read(from_graph(header["configuration"]), header["snapshot"])
    for event, actions in recorded:
        assert replayed.handle(from_graph(json.loads(json.dumps(to_graph(event))))) == actions
    assert vrrp_event(recorded[0][0]).endswith("eth1 has 198.51.100.1")
    assert any(RemoveAddresses("V", (left,)) in actions for _, actions in recorded)


@pytest.mark.parametrize("stays_static", [False, True])
async def test_a_static_address_that_becomes_virtual_is_not_the_machines_own(stays_static: bool) -> None:
    """It is the only address of its device."""
    moved, alone = vip("198.51.100.1/24", "eth1"), Hosted(Segment(), 1, FAST)
    alone.kernel.set_device("eth1", InterfaceFacts(3, True, b""))
    alone.config = before = replace(alone.config, static_ipaddress=(moved,))
    alone.start()
    await eventually(lambda: alone.holds and moved.address in alone.role._devices.reported["eth1"].addresses)
    virtual = (replace(FAST, virtual_ipaddress=(VIP, moved)),)
    alone.role.reload(replace(before, vrrp_instances=virtual, static_ipaddress=(moved,) if stays_static else ()))
    assert [address.present for address in alone.picture().instances[0].addresses] == [True, True]
    alone.role.reload(before)
    assert not [step for step in alone.kernel.operations if step.verb is Verb.REMOVE and step.address == moved.address]
    assert not [text for text in alone.texts if "own address" in text]
    await alone.leave()
