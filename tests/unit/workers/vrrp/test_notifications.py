"""Notifications about instances and sync groups. tests/interop/test_notifications.py compares them with keepalived."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.core.vrrp.snapshot import GroupSnapshot, VrrpSnapshot
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.model.globals import Fifos, Mail
from pyvrrp.model.notify import Notify
from pyvrrp.model.scripts import Command, ScriptRules
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.time_units import MINUTE
from pyvrrp.workers.vrrp.notifier import VrrpNotifier
from tests.fakes.worker import WorkerWithScripts, open_fifos_at_once

V = VrrpInstance(name="V", interface="eth0", virtual_router_id=1)
MAIL = Mail(notification_email=("a@x.org",), smtp_server=("127.0.0.1",))


class World(WorkerWithScripts):
    """The notifications of an instance or a group."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.notifications = VrrpNotifier(self)

    def configure(self, *instances: VrrpInstance, groups: tuple[SyncGroup, ...] = (), **definitions: Any) -> None:
        self.notifications.configure(
            Config(vrrp_instances=instances, vrrp_sync_groups=groups, global_defs=GlobalDefs(**definitions))
        )

    def fifos(self, **changes: Any) -> Fifos:
        return Fifos(notify_fifo=(str(self.directory / "fifo"),), **changes)

    async def noted(self) -> list[str]:
        await self.notifications._notifications.finish(10)
        return self.notes()


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    open_fifos_at_once(monkeypatch)
    made = World(tmp_path)
    yield made
    assert (made.said, made.changes) == ([], 0)


async def test_scripts_of_a_state_and_for_every_change(world: World) -> None:
    notify = Notify(notify_master=world.command("up"), notify=world.command("all"))
    world.configure(
        replace(V, notify=notify),
        groups=(SyncGroup(name="G", members=("V",), notify=Notify(notify=world.command("grp"))),),
    )
    world.notifications.state_changed("INSTANCE", "V", "MASTER", 150)
    world.notifications.state_changed("GROUP", "G", "FAULT")
    assert await world.noted() == ["all INSTANCE V MASTER 150", "grp GROUP G FAULT 0", "up "]


@pytest.mark.slow
async def test_scripts_have_the_reason_in_their_environment(world: World) -> None:
    said = Command(("/bin/sh", "-c", f'echo "$VRRP_OLD_STATE, $VRRP_CAUSE" >> {world.directory}/notes'))
    world.configure(replace(V, notify=Notify(notify_fault=said)))
    world.notifications.state_changed("INSTANCE", "V", "FAULT", 100, old_state="MASTER", reason="interface down: eth0")
    assert await world.noted() == ["MASTER, interface down: eth0"]


@pytest.mark.slow
async def test_scripts_in_order(world: World) -> None:
    """The script for a state does not run if the state has changed before it could start."""
    go = world.directory / "go"
    wait = Command(
        ("/bin/sh", "-c", f"until test -e {go}; do sleep 0.01; done; echo master >> {world.directory}/notes")
    )
    notify = Notify(notify_master=wait, notify_backup=world.command("backup"), notify_fault=world.command("fault"))
    rules = ScriptRules(notify_scripts_in_order=MINUTE)
    world.configure(replace(V, notify=notify), scripts=rules)
    for state in ("MASTER", "BACKUP", "FAULT"):
        world.notifications.state_changed("INSTANCE", "V", state, 100)
    go.touch()
    assert await world.noted() == ["fault ", "master"]
    assert [text for _, text in world.said] == [
        "(V) notify_backup is skipped: the state changed again before it could start"
    ]
    world.said.clear()


@pytest.mark.slow
async def test_notifications_about_a_removed_instance(world: World) -> None:
    notify = Notify(notify_fault=world.command("fault"), notify=world.command("all"))
    asked = Notify(notify=world.command("all"), notify_deleted=world.command("deleted"), reports_deleted=True)
    world.configure(replace(V, notify=notify), replace(V, name="W", notify=asked), fifos=world.fifos())
    world.configure(fifos=world.fifos())
    world.notifications.state_changed("INSTANCE", "V", "DELETED", 100)
    world.notifications.state_changed("INSTANCE", "W", "DELETED", 100)
    assert world.lines() == ['INSTANCE "V" FAULT 100', 'INSTANCE "W" DELETED 100']
    assert await world.noted() == ["all INSTANCE V FAULT 100", "all INSTANCE W DELETED 100", "deleted "]


async def test_a_removed_instance_does_not_notify_fault_again(world: World) -> None:
    asked = Notify(reports_deleted=True)
    world.configure(V, replace(V, name="W", notify=asked), fifos=world.fifos())
    for name in ("V", "W"):
        world.notifications.state_changed("INSTANCE", name, "DELETED", 100, old_state="FAULT")
    assert world.lines() == ['INSTANCE "W" DELETED 100']


@pytest.mark.slow
async def test_lower_priority(world: World) -> None:
    world.configure(replace(V, notify=Notify(notify_master_rx_lower_pri=world.command("lower"))), fifos=world.fifos())
    world.notifications.lower_priority_received("V", 120)
    assert world.lines() == ['INSTANCE "V" MASTER_RX_LOWER_PRI 120']
    assert await world.noted() == ["lower "]


@pytest.mark.parametrize(
    ("instance", "group", "default", "reported"),
    [
        (None, None, False, False),
        (None, None, True, True),
        (None, False, True, False),
        (True, False, False, True),
        (False, True, True, False),
    ],
)
async def test_settings_that_enable_notifications_of_priorities(
    world: World, instance: bool | None, group: bool | None, default: bool, reported: bool
) -> None:
    world.configure(
        replace(V, notify_priority_changes=instance),
        groups=(SyncGroup(name="G", members=("V",), notify_priority_changes=group),),
        fifos=world.fifos(vrrp_notify_priority_changes=default),
    )
    world.notifications.priority_changed("V", "MASTER", 80)
    world.notifications.priority_changed("V", "INIT", 90)
    wanted = ['INSTANCE "V" MASTER_PRIORITY 80', 'INSTANCE "V" BACKUP_PRIORITY 90']
    assert world.lines() == (wanted if reported else [])
    await world.notifications.finish()


async def test_states_after_a_reload(world: World) -> None:
    world.configure(V, fifos=world.fifos())
    wants = [world.notifications.wants_states]
    world.configure(V, fifos=world.fifos(fifo_write_vrrp_states_on_reload=True))
    assert [*wants, world.notifications.wants_states] == [False, True]
    world.notifications.write_states(
        VrrpSnapshot(sync_groups=(GroupSnapshot(name="G", state="MASTER", since=0, members=()),))
    )
    assert world.lines() == ['GROUP "G" MASTER 0']
    await world.notifications.finish()


@pytest.mark.parametrize(
    ("wish", "mail", "sent"),
    [
        (None, MAIL, False),
        (True, MAIL, True),
        (None, replace(MAIL, smtp_alert=True), True),
        (None, replace(MAIL, smtp_alert=True, smtp_alert_vrrp=False), False),
        (False, replace(MAIL, smtp_alert=True), False),
        (True, replace(MAIL, smtp_server=()), False),
        (True, replace(MAIL, notification_email=()), False),
    ],
)
async def test_settings_that_enable_mails_about_instances(
    world: World, wish: bool | None, mail: Mail, sent: bool
) -> None:
    world.configure(replace(V, smtp_alert=wish), mail=mail)
    world.notifications.state_changed("INSTANCE", "V", "MASTER", 100)
    text = ("VRRP Instance V - Entering MASTER state", "VRRP Instance is now owning VRRP VIPs")
    assert world.mails == ([text] if sent else [])


async def test_a_repeated_state_causes_no_second_mail(world: World) -> None:
    world.configure(
        replace(V, smtp_alert=True),
        groups=(SyncGroup(name="G", members=("V",), smtp_alert=True),),
        mail=replace(MAIL, no_email_faults=True),
    )
    for state in ("BACKUP", "BACKUP", "FAULT", "BACKUP", "STOP"):
        world.notifications.state_changed("INSTANCE", "V", state, 100)
        world.notifications.state_changed("GROUP", "G", state)
    assert [subject for subject, _ in world.mails] == [
        "VRRP Instance V - Entering BACKUP state",
        "VRRP Group G - Entering BACKUP state",
        "VRRP Instance V - Entering BACKUP state",
        "VRRP Group G - Entering BACKUP state",
        "VRRP Instance V - Stopping",
        "VRRP Group G - Stopping",
    ]
    assert world.mails[1][1] == "All VRRP group instances are now in BACKUP state"
    assert world.mails[-1][1] == "All VRRP group instances are now stopping"
