"""What a backup does with the messages of other machines. Its master is 192.0.2.1."""

from __future__ import annotations

import asyncio
import errno
import json
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from pyvrrp.core.drain.messages import Heartbeat, Message, Phase, Role, Segment, Service
from pyvrrp.extensions.director_drain import drains, records
from pyvrrp.extensions.director_drain.network import Device, Link, Network
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.observe.codec import to_json_text
from pyvrrp.time_units import MINUTE

MASTER, STRANGER, VIP = "192.0.2.1", "192.0.2.66", "192.0.2.10"
SERVICE = Service(address=VIP, mac="02:00:00:00:00:01", ports=(80,))
SEGMENT = Segment(device="eth0", version=4, mac=SERVICE.mac, vips=(VIP,))
OFFER = Message(
    id="0" * 16,
    role=Role.OLD,
    phase=Phase.OFFERED,
    services=(SERVICE,),
    segments=(SEGMENT,),
    is_checked=True,
    duration=MINUTE,
)


class Backup:
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        vips = [SimpleNamespace(ip=VIP, present=False)]
        states = [
            SimpleNamespace(name="web", state="BACKUP", master_address=MASTER, master_priority=150, addresses=vips)
        ]
        self.kernel, self.published = MagicMock(), {}
        network = Network(
            links={ip_address(VIP): Link(device="eth0")}, devices={"eth0": Device(mac="02:00:00:00:00:02")}
        )
        monkeypatch.setattr(records, "KernelChanges", lambda: self.kernel)
        monkeypatch.setattr(records, "read_in_child", AsyncMock(return_value=""))
        monkeypatch.setattr(drains, "read_network", lambda *_: network)
        vip = VirtualAddress(interface=ip_interface(f"{VIP}/24"), dev="eth0")
        self.instance = instance = VrrpInstance(
            name="web", interface="eth0", virtual_router_id=1, virtual_ipaddress=(vip,)
        )
        link = SimpleNamespace(config=Config(vrrp_instances=(instance,)), publish=self.published.update)
        link.why_unreachable = lambda address: ""
        workers = SimpleNamespace(instances=lambda: states, read_instances=AsyncMock(return_value=states))
        self.drains = drains.Drains(link, workers, MagicMock(), MagicMock(), AsyncMock())

    def answers(self, peer: str, *messages: Message | str) -> list[tuple[str, str]]:
        """The phase and the reason of each drain after these messages."""

        async def receive() -> None:
            for message in messages:
                text = message if isinstance(message, str) else to_json_text(Heartbeat(number=1, messages=(message,)))
                self.drains.receive(peer, text)
            await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})

        asyncio.run(receive())
        sent = json.loads(self.published["drains"])["messages"] if self.published else []
        return [(message["phase"], message["reason"]) for message in sent]


@pytest.fixture
def backup(monkeypatch: pytest.MonkeyPatch) -> Backup:
    return Backup(monkeypatch)


def test_an_offer_of_the_master_is_accepted_once(backup: Backup) -> None:
    assert backup.answers(MASTER, OFFER, OFFER) == [("ready", "")]
    backup.kernel.create_table.assert_called_once()


@pytest.mark.parametrize(
    ("peer", "service", "cause"),
    [
        (STRANGER, SERVICE, f"it has not received advertisements of {STRANGER} for these addresses"),
        (MASTER, replace(SERVICE, address="192.0.2.2"), "no instance there has the VIP 192.0.2.2"),
        (MASTER, replace(SERVICE, mac="02:00:00:00:00:02"), "both directors have the MAC address 02:00:00:00:00:02"),
    ],
)
def test_a_refused_offer_changes_nothing(backup: Backup, peer: str, service: Service, cause: str) -> None:
    offer = replace(OFFER, services=(service,), segments=(replace(SEGMENT, mac=service.mac),))
    [(phase, reason)] = backup.answers(peer, offer)
    assert (phase, reason.startswith(cause), backup.kernel.mock_calls) == ("ended", True, [])


def test_a_stranger_cannot_replace_the_drain_of_the_master(backup: Backup) -> None:
    backup.answers(MASTER, OFFER)
    theirs = replace(OFFER, services=(replace(SERVICE, mac="02:00:00:00:00:66"),))
    answers = backup.answers(STRANGER, theirs, replace(theirs, id="1" * 16), replace(OFFER, phase=Phase.ENDED))
    assert [phase for phase, _ in answers] == ["ended", "ready"]
    backup.kernel.create_table.assert_called_once()


def test_a_kernel_without_forwarding_is_the_cause(backup: Backup) -> None:
    backup.kernel.create_table.side_effect = kernel_error(errno.EOPNOTSUPP, "change the nftables rules")
    [(phase, reason)] = backup.answers(MASTER, OFFER)
    assert (phase, "nft_fwd_netdev" in reason) == ("ended", True)
    backup.kernel.keep_tables.assert_called_once_with([])


def test_damaged_messages_are_ignored(backup: Backup) -> None:
    good = to_json_text(Heartbeat(number=1, messages=(OFFER,)))
    changes = [
        ('"offered"', '"later"'),
        ("[80]", '["80"]'),
        ("[80]", "null"),
        ("02:00:00:00:00:01", "}"),
        (f'"{VIP}"', "1"),
    ]
    damaged = [good.replace(*change) for change in changes]
    assert good not in damaged
    assert (
        backup.answers(
            MASTER,
            "",
            "[]",
            "[" * 100_000,
            '{"number": 1, "messages": [{}, 1]}',
            '{"number": 1, "messages": [{}]}',
            *damaged,
        )
        == []
    )


def test_the_number_of_drains_is_limited(backup: Backup) -> None:
    answers = backup.answers(STRANGER, *(replace(OFFER, id=f"{number:016x}") for number in range(1, 100)))
    assert (len(backup.drains.snapshots), len(answers)) == (33, 65)
    assert answers[0] == ("ended", "33 drains have failed within a minute: try again later")
    assert backup.answers(MASTER, OFFER)[-1] == ("ready", "")


@pytest.mark.parametrize(
    ("change", "name", "reason"),
    [({"name": "shop"}, "shop", ""), ({"virtual_ipaddress": ()}, "web", "a reload has removed a VIP")],
)
def test_a_reload_ends_a_drain_only_with_its_vip(
    backup: Backup, change: dict[str, object], name: str, reason: str
) -> None:
    async def reload() -> None:
        backup.drains.configure(Config(vrrp_instances=(replace(backup.instance, **change),)))

    backup.answers(MASTER, OFFER)
    asyncio.run(reload())
    assert [(drain.name, drain.reason) for drain in backup.drains.snapshots] == [(name, reason)]
    assert backup.kernel.keep_tables.called == bool(reason)
