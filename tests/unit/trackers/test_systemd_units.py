"""Tracked units of systemd, with a bus that sends messages in a certain order."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
from dbus_fast import Message, MessageType, Variant

from pyvrrp.model.tracked import TrackUnit
from pyvrrp.trackers import systemd_units
from pyvrrp.trackers.systemd_units import UnitTracker
from tests.garbage import leaves_no_garbage
from tests.waiting import eventually

UNIT = "org.freedesktop.systemd1.Unit"


class Bus:
    """The unit becomes active just after systemd has answered that it is activating."""

    def __init__(self, **_options: Any) -> None:
        self._received: Callable[[Message], None] = lambda _: None

    async def connect(self) -> None:
        pass

    def add_message_handler(self, received: Callable[[Message], None]) -> None:
        self._received = received

    async def call(self, asked: Message) -> Message:
        body: list[Any] = ["/unit"]
        if asked.member == "Get":
            body = [Variant("s", "activating")]
            change = [UNIT, {"ActiveState": Variant("s", "active")}, []]
            self._received(
                Message(
                    path="/unit",
                    interface="org.freedesktop.DBus.Properties",
                    member="PropertiesChanged",
                    message_type=MessageType.SIGNAL,
                    signature="sa{sv}as",
                    body=change,
                )
            )
        return Message(message_type=MessageType.METHOD_RETURN, reply_serial=1, body=body, signature="v")

    async def wait_for_disconnect(self) -> None:
        await asyncio.Event().wait()

    def disconnect(self) -> None:
        pass


async def test_a_change_that_is_read_together_with_the_first_state(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(systemd_units, "MessageBus", Bus)
    reports: list[tuple[str, bool, str]] = []
    tracker = UnitTracker(lambda *_: None, lambda *report: reports.append(report))
    tracker.watch([TrackUnit(name="u", unit="u.service")])
    await eventually(lambda: bool(reports))
    assert reports == [("u", True, "u.service is active")]
    tracker.close()


OBJECTS = {"real.service": "/real", "alias.service": "/real", "later.service": "/later"}


class Systemd(Bus):
    """Units with aliases, as systemd answers for them."""

    last: Systemd

    async def connect(self) -> None:
        type(self).last = self

    async def call(self, asked: Message) -> Message:
        if asked.member == "LoadUnit":
            if asked.body[0] not in OBJECTS:
                error = "org.freedesktop.DBus.Error.InvalidArgs"
                text = [f"Unit name {asked.body[0]} is not valid."]
                return Message(
                    message_type=MessageType.ERROR, error_name=error, reply_serial=1, body=text, signature="s"
                )
            return self.answer("o", OBJECTS[asked.body[0]])
        return self.answer("v", Variant("s", "active" if asked.path == "/real" else "inactive"))

    def answer(self, signature: str, value: object) -> Message:
        return Message(message_type=MessageType.METHOD_RETURN, reply_serial=1, body=[value], signature=signature)

    def signal(self, path: str, member: str, signature: str, *body: object) -> None:
        kind = MessageType.SIGNAL
        self._received(
            Message(path=path, interface="x.y", member=member, message_type=kind, signature=signature, body=[*body])
        )


async def test_aliases_and_names_that_are_not_valid(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(systemd_units, "MessageBus", Systemd)
    tracker = UnitTracker(lambda *_: None, lambda *_: None)
    wanted = {"a": "real.service", "b": "alias.service", "c": "php8.2-fpm", "d": "later.service"}
    tracker.watch(TrackUnit(name=name, unit=unit) for name, unit in wanted.items())
    up = lambda: {name: active for name, (active, _) in tracker.known.items()}  # noqa: E731
    await eventually(lambda: up() == {"a": True, "b": True, "c": False, "d": False})
    assert "Unit name php8.2-fpm.service is not valid" in tracker.known["c"][1]
    Systemd.last.signal("/real", "PropertiesChanged", "sa{sv}as", UNIT, {"ActiveState": Variant("s", "failed")}, [])
    await eventually(lambda: up() == {"a": False, "b": False, "c": False, "d": False})
    monkeypatch.setitem(OBJECTS, "later.service", "/real")  # its name is an alias now
    Systemd.last.signal("/org/freedesktop/systemd1", "Reloading", "b", False)
    await eventually(lambda: up() == {"a": True, "b": True, "c": False, "d": True})
    tracker.close()


async def test_a_restart_of_a_unit_has_no_effect(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(systemd_units, "MessageBus", Systemd)
    monkeypatch.setattr(systemd_units, "_RESTART_GRACE_SECONDS", 3600)
    reports: list[tuple[str, bool, str]] = []
    tracker = UnitTracker(lambda *_: None, lambda *report: reports.append(report))
    tracker.watch([TrackUnit(name="u", unit="real.service")])
    await eventually(lambda: bool(reports))

    def change(*states: str) -> None:
        for state in states:
            Systemd.last.signal(
                "/real", "PropertiesChanged", "sa{sv}as", UNIT, {"ActiveState": Variant("s", state)}, []
            )

    change("deactivating", "inactive", "activating", "active")
    assert reports == [("u", True, "real.service is active")]
    change("deactivating", "failed")
    assert reports[1:] == [("u", False, "real.service is failed")]
    change("activating", "active")
    monkeypatch.setattr(systemd_units, "_RESTART_GRACE_SECONDS", 0.01)
    change("deactivating", "inactive")
    await eventually(lambda: reports[-1] == ("u", False, "real.service is inactive"))
    tracker.close()


class Absent(Bus):
    """systemd leaves the bus after the login, as in `systemctl daemon-reexec`."""

    async def call(self, asked: Message) -> Message:
        if asked.member != "LoadUnit":
            return await super().call(asked)
        error, sender = "org.freedesktop.DBus.Error.NoReply", "org.freedesktop.DBus"
        return Message(message_type=MessageType.ERROR, error_name=error, sender=sender, reply_serial=1)


@pytest.mark.parametrize("is_active", [True, False])
async def test_earlier_states_count_while_systemd_is_silent(monkeypatch: pytest.MonkeyPatch, is_active: bool) -> None:
    monkeypatch.setattr(systemd_units, "MessageBus", Absent)
    log, report, earlier = Mock(), Mock(), (is_active, "as before")
    tracker = UnitTracker(log, report)
    tracker.watch([TrackUnit(name="u", unit="u.service")], {"u": earlier, "removed": earlier})
    await eventually(lambda: log.called)
    assert tracker.known == {"u": earlier}
    report.assert_not_called()

    tracker.watch([TrackUnit(name="renamed", unit="u.service")])
    await eventually(lambda: log.call_count == 2)
    assert tracker.known == {"renamed": earlier}
    report.assert_called_once_with("renamed", *earlier)
    tracker.close()


async def test_a_bus_that_ends_the_login_is_tried_again(monkeypatch: pytest.MonkeyPatch) -> None:
    attempts: list[int] = []

    class Closed(Bus):
        async def connect(self) -> None:
            attempts.append(1)
            raise EOFError

    monkeypatch.setattr(systemd_units, "MessageBus", Closed)
    monkeypatch.setattr(systemd_units, "_RETRY_MIN_SECONDS", 0.01)
    monkeypatch.setattr(systemd_units, "_RETRY_SECONDS", 0.01)
    lines: list[str] = []
    tracker = UnitTracker(lambda _, text: lines.append(text), lambda *_: None)
    tracker.watch([TrackUnit(name="u", unit="u.service")])
    await eventually(lambda: len(attempts) > 2)
    tracker.close()
    assert lines == ["systemd does not report the states of tracked units: the connection has ended"]


@pytest.mark.slow
async def test_a_failed_connection_leaves_no_reference_cycle(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A reload would freeze that garbage, and the worker would grow by megabytes."""
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", f"unix:path={tmp_path}/missing")
    report = Mock()
    tracker = UnitTracker(Mock(), report)
    with leaves_no_garbage():
        tracker.watch([TrackUnit(name="u", unit="u.service")])
        await eventually(lambda: report.called)
    tracker.close()
