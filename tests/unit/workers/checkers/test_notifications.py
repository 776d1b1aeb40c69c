"""Notifications about real and virtual servers, with a real balancer, scripts and a FIFO."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.core.lvs.messages import (
    Action,
    Reconfigured,
    ReportChecker,
    ReportFirstFailure,
    ReportRealServer,
    ReportVirtualServer,
)
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.model.globals import Fifos, Mail
from pyvrrp.model.lvs import ServiceKey, VirtualServer
from pyvrrp.model.scripts import Command, ScriptRules
from pyvrrp.net import AF_INET, AF_INET6
from pyvrrp.time_units import MINUTE, SECOND
from pyvrrp.workers.checkers.notifications import LvsNotifications, checker_text
from tests.fakes.worker import WorkerWithScripts, open_fifos_at_once
from tests.unit.core.lvs.helpers.samples import RS1, RS2, VIP, Driver, real_server, virtual_server

MAIL = Mail(notification_email=("a@x.org",), smtp_server=("127.0.0.1",))
VS = "[192.0.2.10]:tcp:80"
ONE, TWO = "[10.0.0.1]:tcp:80", "[10.0.0.2]:tcp:80"


class World(WorkerWithScripts):
    """A balancer, and the notifications about its actions."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.notifications = LvsNotifications(self)

    def config(self, *services: VirtualServer, **definitions: Any) -> Config:
        fifos = Fifos(notify_fifo=(str(self.directory / "fifo"),), lvs_notify_fifo=(str(self.directory / "lvs"),))
        return Config(virtual_servers=services, global_defs=GlobalDefs(fifos=fifos, **definitions))

    def begin(self, config: Config) -> Driver:
        self.notifications.configure(config)
        driver = Driver(config)
        self.handle(driver.actions)
        return driver

    def handle(self, actions: list[Action]) -> None:
        for action in actions:
            if isinstance(action, ReportRealServer):
                self.notifications.real_server(action)
            elif isinstance(action, ReportVirtualServer):
                self.notifications.virtual_server(action)
            elif isinstance(action, ReportChecker):
                self.notifications.checker(action)
            elif isinstance(action, ReportFirstFailure):
                self.notifications.first_failure(action)

    async def noted(self) -> list[str]:
        await self.notifications._notifications.finish(10)
        return self.notes()


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[World]:
    open_fifos_at_once(monkeypatch)
    made = World(tmp_path)
    yield made
    assert (made.said, made.changes) == ([], 0)


def pool(world: World, **options: Any) -> VirtualServer:
    servers = [
        real_server(at, notify_up=world.command(f"{word} up"), notify_down=world.command(f"{word} down"))
        for at, word in ((RS1, "one"), (RS2, "two"))
    ]
    scripts = {"quorum_up": world.command("quorum up"), "quorum_down": world.command("quorum down")}
    return virtual_server(*servers, **(scripts | options))


def fail(driver: Driver, *servers: Any) -> list[Action]:
    """Let the checks of these servers fail until they are down."""
    driver.dead.update(servers)
    return run(driver)


def run(driver: Driver, seconds: int = 60) -> list[Action]:
    """Let time pass. Returns all actions."""
    return driver.run_until(driver.at + seconds * SECOND)


@pytest.mark.slow
async def test_scripts_and_fifo_lines_of_a_failure_and_of_the_quorum(world: World) -> None:
    driver = world.begin(world.config(pool(world, quorum=2)))
    assert world.lines() == [f"VS {VS} UP"]
    world.handle(fail(driver, RS1))
    assert world.lines() == [f"RS {ONE} {VS} DOWN", f"VS {VS} DOWN"]
    driver.dead.clear()
    world.handle(run(driver))
    assert world.lines() == [f"RS {ONE} {VS} UP", f"VS {VS} UP"]
    assert len(world.lines("lvs")) == 5, "both FIFOs get all of it"
    assert await world.noted() == ["one down ", "one up ", "quorum down ", "quorum up ", "quorum up "]
    await world.notifications.settle()


@pytest.mark.slow
async def test_notify_down_after_the_first_failure_of_an_alpha_server(world: World) -> None:
    """It runs once and without a mail, although the server was down before."""
    service = pool(world)
    servers = tuple(
        replace(
            server,
            checkers=tuple(replace(checker, timing=replace(checker.timing, alpha=True)) for checker in server.checkers),
        )
        for server in service.real_servers
    )
    driver = world.begin(world.config(replace(service, real_servers=servers), mail=MAIL))
    assert world.lines() == []
    world.handle(fail(driver, RS1))
    assert sorted(world.lines()) == [f"RS {ONE} {VS} DOWN", f"RS {TWO} {VS} UP", f"VS {VS} UP"]
    assert [subject for subject, _ in world.mails] == [f"Realserver {TWO} of virtual server {VS} - UP"]
    world.handle(run(driver))
    assert world.lines() == []
    assert await world.noted() == ["one down ", "quorum up ", "two up "]
    await world.notifications.settle()


@pytest.mark.slow
async def test_mails_are_those_of_keepalived(world: World) -> None:
    driver = world.begin(world.config(pool(world, smtp_alert=True), mail=MAIL))
    world.handle(fail(driver, RS1, RS2))
    assert world.mails[0] == (f"Virtualserver {VS} - UP", "Gained quorum 1+0=1 <= 2")
    assert sorted(world.mails[1:]) == [
        (f"Realserver {ONE} of virtual server {VS} - DOWN", "TCP CHECK failed on service"),
        (f"Realserver {TWO} of virtual server {VS} - DOWN", "TCP CHECK failed on service"),
        (f"Virtualserver {VS} - DOWN", "Lost quorum 1-0=1 > 0"),
    ]
    await world.notifications.settle()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("mail", "wish", "subjects"),
    [
        (MAIL, None, ["Realserver"]),
        (MAIL, False, []),
        (replace(MAIL, smtp_alert=False), None, []),
        (replace(MAIL, smtp_alert=False), True, ["Realserver"]),
        (replace(MAIL, smtp_alert=False, smtp_alert_checker=True), None, ["Virtualserver", "Realserver"]),
        (replace(MAIL, no_checker_emails=True), None, ["Realserver"]),
        (replace(MAIL, smtp_server=()), True, []),
    ],
)
async def test_settings_that_enable_mails(world: World, mail: Mail, wish: bool | None, subjects: list[str]) -> None:
    service = pool(world)
    service = replace(service, real_servers=tuple(replace(s, smtp_alert=wish) for s in service.real_servers))
    driver = world.begin(world.config(service, mail=mail))
    world.handle(fail(driver, RS1))
    assert [subject.split()[0] for subject, _ in world.mails] == subjects
    await world.notifications.settle()


async def test_mails_of_checkers_and_no_checker_emails(world: World) -> None:
    service = virtual_server(real_server(RS1, checks=2))
    driver = world.begin(world.config(service, mail=MAIL))
    world.handle(fail(driver, RS1, replace(RS1, port=81)))
    assert len(world.mails) == 2
    await world.notifications.settle()


@pytest.mark.slow
async def test_servers_that_a_reload_removes(world: World) -> None:
    driver = world.begin(world.config(pool(world), mail=MAIL))
    world.lines()
    less = world.config(replace(pool(world), real_servers=pool(world).real_servers[:1]), mail=MAIL)
    world.notifications.configure(less)
    world.handle(driver.handle(Reconfigured(driver.at, less)))
    assert world.lines() == [f"RS {TWO} {VS} DOWN"]
    assert world.mails == [(f"Realserver {TWO} of virtual server {VS} - DOWN", "Removing")]
    world.notifications.configure(world.config())
    world.handle(driver.handle(Reconfigured(driver.at, world.config())))
    assert world.lines() == [f"RS {ONE} {VS} DOWN", f"VS {VS} DOWN"]
    await world.notifications.settle()


@pytest.mark.slow
@pytest.mark.parametrize("wanted", [False, True])
async def test_rs_init_notifies(world: World, wanted: bool) -> None:
    driver = world.begin(world.config(pool(world), scripts=ScriptRules(rs_init_notifies=wanted)))
    world.lines()
    world.notifications.begin(driver.balancer.alive())
    assert world.lines() == ([f"RS {ONE} {VS} UP", f"RS {TWO} {VS} UP"] if wanted else [])
    await world.notifications.settle()


@pytest.mark.slow
@pytest.mark.parametrize("omega", [False, True])
async def test_omega_sends_notifications_at_a_stop(world: World, omega: bool) -> None:
    driver = world.begin(world.config(pool(world, omega=omega, smtp_alert=True), mail=MAIL))
    world.lines()
    world.mails.clear()
    world.notifications.stop(list(driver.balancer.alive()))
    wanted = [f"RS {ONE} {VS} DOWN", f"RS {TWO} {VS} DOWN", f"VS {VS} DOWN"]
    assert world.lines() == (wanted if omega else [])
    assert [body for _, body in world.mails] == (["Shutting down"] * 3 if omega else [])
    await world.notifications.settle()


@pytest.mark.slow
async def test_a_stop_does_not_report_a_virtual_server_that_a_reload_has_removed(world: World) -> None:
    driver = world.begin(world.config(pool(world, omega=True)))
    world.notifications.configure(world.config())
    world.handle(driver.handle(Reconfigured(driver.at, world.config())))
    assert world.lines()[-1] == f"VS {VS} DOWN"
    world.notifications.stop(driver.balancer.alive())
    assert world.lines() == []
    await world.notifications.settle()


@pytest.mark.slow
async def test_scripts_in_order_for_both_families_of_a_firewall_mark(world: World) -> None:
    """The script for IPv6 waits for no other one, and a later change for IPv4 does not replace it."""
    ipv4, ipv6 = (ServiceKey(family, None, None, 7) for family in (AF_INET, AF_INET6))
    wait = Command(("/bin/sh", "-c", f"until test -e {world.directory}/go; do sleep 0.01; done"))
    services = (pool(world, key=ipv4, quorum_down=wait), pool(world, key=ipv6, quorum_down=world.command("IPv6 down")))
    world.notifications.configure(world.config(*services, scripts=ScriptRules(notify_scripts_in_order=MINUTE)))
    for key, up in ((ipv4, False), (ipv6, False), (ipv4, True)):
        world.notifications.virtual_server(ReportVirtualServer(key, up))
    (world.directory / "go").touch()
    assert await world.noted() == ["IPv6 down ", "quorum up "]


def test_texts_of_mails_about_checkers() -> None:
    assert checker_text("PING_CHECK", True) == "ICMP CHECK succeed on service"
    assert checker_text("HTTP_GET", False) == "CHECK failed on service"
    assert VIP.protocol is not None
