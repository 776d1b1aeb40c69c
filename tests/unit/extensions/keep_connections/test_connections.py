"""Who may send and get the connections of `keep_connections`."""

from __future__ import annotations

import asyncio
import errno
import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, cast
from unittest.mock import Mock

import pytest

from pyvrrp.config import load
from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.errors import WireError
from pyvrrp.extensions.connection_copies import backup, master
from pyvrrp.extensions.connection_copies.moving import COPY_TIMEOUT_SECONDS, STAYS, OwnAddresses
from pyvrrp.extensions.dhcp.internet import Internet
from pyvrrp.extensions.keep_connections.follower import ConnectionsProcess
from pyvrrp.extensions.link import director_link, link_sockets
from pyvrrp.extensions.link.director_link import DirectorLink, RefusedError
from pyvrrp.extensions.link.helper_settings import HelperSettings, Keys, make_settings
from pyvrrp.extensions.link.link_sockets import connect, listen
from pyvrrp.extensions.link.messages import Messages
from pyvrrp.extensions.link.supervisor_reports import HEARD
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.netfilter.conntrack import parse
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.status import ConnectionsSnapshot
from pyvrrp.runtime.messages import NoteCopies
from pyvrrp.wire import ipvs_connections as ipvs
from pyvrrp.wire.connections import Connection, Kind, decode, encode, frames, key, message, records
from tests.releases import LAST_RELEASE, unpack
from tests.unit.config.helpers.files import source
from tests.unit.extensions.peers.helpers import directors
from tests.unit.helpers.ports import reserved_port
from tests.unit.kernel.helpers.samples import ESTABLISHED as STATE
from tests.unit.kernel.helpers.samples import STATUS, TIMEOUT, WAYS
from tests.waiting import eventually

FIRST, SECOND = b"1" * 32, b"2" * 32
NONE = Keys()
SIGNED = Keys(values=((1, FIRST),), active=1, required=True)
PERMISSIVE = Keys(values=((1, FIRST),), active=1)
FRAME = b"\x03"
PLACE = HelperSettings(
    instance="lan",
    is_master=True,
    interface="lo",
    own_address="127.0.0.1",
    master_address=None,
    peers=("127.0.0.1",),
    keys=NONE,
    is_balancer=False,
    virtual_addresses=(),
)
BACKUP_V = VrrpSnapshot(instances=(directors.state("V", source_address="192.0.2.1"),))
ESTABLISHED = bytes.fromhex(WAYS + STATUS + TIMEOUT + STATE)


@pytest.fixture(autouse=True)
def each_port_is_privileged(monkeypatch: pytest.MonkeyPatch) -> None:
    """These tests also run without root."""
    monkeypatch.setattr(director_link, "FIRST_FREE_PORT", 65536)


class Pair:
    """Both ends of a connection between two directors, and what is on the wire."""

    master: DirectorLink
    backup: DirectorLink

    async def __aenter__(self) -> Pair:
        arrived: asyncio.Queue[DirectorLink] = asyncio.Queue()
        self._server = await asyncio.start_server(lambda *ends: arrived.put_nowait(DirectorLink(*ends)), "127.0.0.1", 0)
        port = self._server.sockets[0].getsockname()[1]
        self.reader, self.writer = await asyncio.open_connection("127.0.0.1", port)
        self.backup, self.master = DirectorLink(self.reader, self.writer), await arrived.get()
        return self

    async def __aexit__(self, *_: object) -> None:
        for end in (self.backup, self.master):
            end.abort()
        self._server.close()

    async def greet(self, master: Keys, backup: Keys) -> list[BaseException | None]:
        """What each side thinks of the other one."""

        async def admit() -> None:
            try:
                await self.master.admit(master)
            except RefusedError:
                self.master.abort()
                raise

        return await asyncio.gather(admit(), self.backup.introduce(backup), return_exceptions=True)


@pytest.mark.parametrize(
    ("master", "backup", "signed"),
    [
        (NONE, NONE, False),
        (SIGNED, SIGNED, True),
        (PERMISSIVE, SIGNED, True),
        (NONE, PERMISSIVE, False),
        (PERMISSIVE, NONE, False),
    ],
)
async def test_directors_with_suitable_keys_trust_each_other(master: Keys, backup: Keys, signed: bool) -> None:
    async with Pair() as pair:
        assert await pair.greet(master, backup) == [None, None]
        pair.master.send(FRAME)
        pair.master.send(FRAME)
        assert [await pair.backup.receive() for _ in range(2)] == [FRAME, FRAME]
        pair.master.send(FRAME)
        assert len(await pair.reader.read(99)) == 4 + len(FRAME) + (32 if signed else 0)


@pytest.mark.parametrize("keys", [NONE, SIGNED])
async def test_directors_send_messages_in_both_directions(keys: Keys) -> None:
    heard: asyncio.Queue[tuple[str, ...]] = asyncio.Queue()
    async with Pair() as pair:
        ends = {"master": pair.master, "backup": pair.backup}
        for name, end in ends.items():
            end._messages = Messages(lambda *message, name=name: heard.put_nowait((name, *message)))
            end._messages.publish({"topic": f"early, not from the {name}"})
            end._messages.publish({"topic": f"from the {name}"})
        assert await pair.greet(keys, keys) == [None, None]
        reading = [asyncio.create_task(end.receive()) for end in ends.values()]
        async with asyncio.timeout(10):
            first = {await heard.get() for _ in range(3)}
            pair.backup._messages.publish({"topic": "from the backup", "news": "é 2"})
            assert await heard.get() == ("master", "127.0.0.1", "news", "é 2")
        assert first == {
            ("backup", "127.0.0.1", "others", ""),
            ("backup", "127.0.0.1", "topic", "from the master"),
            ("master", "127.0.0.1", "topic", "from the backup"),
        }
        pair.master.send(FRAME)
        assert await reading[1] == FRAME, "messages do not disturb the connections"
        reading[0].cancel()


def test_an_old_connection_brings_no_news() -> None:
    """After a failure of the network, it can deliver messages that are older than those of the new one."""
    heard = Mock()
    messages, old, new = Messages(heard), Mock(peer="192.0.2.2"), Mock(peer="192.0.2.2")
    messages.join(old)
    messages.receive(old, "state", "BACKUP")
    messages.join(new)
    messages.receive(new, "state", "MASTER")
    messages.receive(old, "state", "FAULT")
    messages.leave(old)
    messages.receive(new, "state", "BACKUP")
    messages.join(old)  # the master refuses it, because there are too many
    messages.leave(old)
    messages.receive(new, "state", "MASTER")
    assert [call.args[2] for call in heard.call_args_list] == ["BACKUP", "MASTER", "BACKUP", "MASTER"]


def test_the_master_passes_on_what_the_others_say_of_themselves() -> None:
    """They are connected to it only."""

    class Far(Mock):
        """The connection of the master to another director, with what that one has got."""

        def __init__(self, peer: str) -> None:
            super().__init__(peer=peer, is_master=True)
            self.got: dict[str, str] = {}
            self.publish = self.got.update

    messages, b, c = Messages(), Far("192.0.2.2"), Far("192.0.2.3")
    messages.join(b)
    messages.receive(b, "instances1", "web")
    messages.receive(b, "dhcp_address", "a lease")
    messages.receive(b, "instances1@192.0.2.9", "forged")
    messages.join(c)
    assert c.got == {"instances1@192.0.2.2": "web", "others": "192.0.2.2"}
    assert b.got == {"others": "192.0.2.3"}
    messages.receive(c, "director", "c")
    assert b.got == {"others": "192.0.2.3", "director@192.0.2.3": "c"}
    messages.leave(b)
    assert c.got["others"] == ""
    heard = Mock()
    backup, near = Messages(heard), Mock(peer="192.0.2.1", is_master=False)
    backup.join(near)
    for topic in ("director", "director@192.0.2.3", "director@example.org"):
        backup.receive(near, topic, "x")
    assert [call.args for call in heard.call_args_list] == [
        ("192.0.2.1", "director", "x"),
        ("192.0.2.3", "director", "x"),
    ]


def test_a_director_that_connects_later_gets_the_newest_message_last() -> None:
    """The one with the name of the director comes after its instances. Then these are complete."""
    messages, link = Messages(), Mock(is_master=False)
    messages.publish({"instances1": "web", "director": "a"})
    messages.publish({"instances2": "db", "director": "b"})
    messages.join(link)
    assert list(link.publish.call_args.args[0]) == ["instances1", "instances2", "director"]


async def test_messages_cannot_keep_a_director_busy(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each one costs time in the supervisor, too."""
    monkeypatch.setattr(director_link, "_BURST_SECONDS", 0)
    heard, sent = Mock(), Mock()
    async with Pair() as pair:
        await pair.greet(NONE, NONE)
        pair.backup._messages = Messages(heard)
        pair.backup.publish = sent  # type: ignore[method-assign]

        async def flood() -> None:
            while True:
                for frame in (message("topic", "x" * 500_000), director_link._MESSAGES):
                    pair.master.send(frame)
                await pair.master.drain()

        tasks = [asyncio.create_task(work) for work in (flood(), pair.backup.receive())]
        await eventually(lambda: heard.called)
        before, began = heard.call_count, time.monotonic()
        await eventually(lambda: heard.call_count >= before + 4)
        assert time.monotonic() - began > 1
        sent.assert_called_once()
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def test_a_backup_of_a_later_release_needs_no_mark() -> None:
    async with Pair() as pair:
        admitting = asyncio.create_task(pair.master.admit(NONE))
        await pair.reader.readexactly(24)
        pair.writer.write(bytes(1 + 16 + 32))  # no key, not MASTER before, random bytes, no proof
        await admitting
        assert pair.master.is_master


def test_the_supervisor_passes_messages_on() -> None:
    sent: list[dict[str, Any]] = []
    workers = Mock(
        vrrp_snapshot=lambda: BACKUP_V,
        run_helper=lambda role, task, said: sent.append(json.loads(task.frame)),
    )
    loaded = load(source("vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\nkeep_connections\n}\n"))
    one, heard = ConnectionsProcess(workers, Mock(), Mock()), Mock()
    one.configure(loaded.config)
    one.publish({"topic": "text"})
    one.publish({"topic": "text"})
    said = [[text for topic, text in place["messages"] if topic == "topic"] for place in sent]
    assert said == [[], ["text"]]
    with pytest.raises(ValueError, match="1,000,000"):
        one.publish({"topic": "é" * 600_000})
    one.listeners["topic"] = heard
    for topic in ("topic", "unknown"):
        one._received(HEARD, json.dumps(("192.0.2.1", topic, "text")))
    heard.assert_called_once_with("192.0.2.1", "text")


def test_a_new_vrrp_worker_that_keeps_the_addresses_changes_nothing() -> None:
    """As a backup, the process would drop the other directors, and later treat its own connections as copies."""
    loaded = load(source("vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\nkeep_connections\n}\n"))

    def place(state: str, *, present: bool) -> HelperSettings | None:
        found = directors.state("V", state=state, addresses=[{"address": "192.0.2.10/24", "present": present}])
        return make_settings(loaded.config.vrrp_instances[0], False, (), [found], ())

    assert place("MASTER", present=True) == place("BACKUP", present=True) != place("BACKUP", present=False)


def test_a_backup_may_take_over_when_the_copies_are_complete() -> None:
    workers = Mock()
    one = ConnectionsProcess(workers, Mock(), Mock())
    one._pair = Mock(others=())
    state = ConnectionsSnapshot(instance="V", copied=0, sent=False, directors=("192.0.2.1",), at=None)
    one.reported(state)
    workers.send.assert_not_called()
    one.reported(replace(state, at=5))
    workers.send.assert_called_once_with(NoteCopies("V"), "vrrp")


@pytest.mark.parametrize(
    ("master", "backup"),
    [
        (SIGNED, NONE),
        (SIGNED, Keys(values=((1, SECOND),), active=1)),
        (SIGNED, Keys(values=((2, FIRST),), active=2)),
        (PERMISSIVE, Keys(values=((1, SECOND),), active=1)),
    ],
)
async def test_the_master_sends_nothing_without_the_proof_of_its_key(master: Keys, backup: Keys) -> None:
    async with Pair() as pair:
        refused, _ = await pair.greet(master, backup)
        assert isinstance(refused, RefusedError)
        assert await pair.reader.read() == b""


async def test_a_backup_that_requires_a_key_refuses_a_master_without_it() -> None:
    async with Pair() as pair:
        _, refused = await pair.greet(NONE, SIGNED)
        assert isinstance(refused, RefusedError)


async def test_a_stranger_cannot_send_frames_in_a_signed_connection() -> None:
    async with Pair() as pair:
        await pair.greet(SIGNED, SIGNED)
        await pair.backup._receive()
        pair.master._writer.write(len(FRAME).to_bytes(4, "big") + FRAME + bytes(32))
        with pytest.raises(RefusedError, match="wrong signature"):
            await pair.backup.receive()


@pytest.mark.parametrize("length", [0, 1 << 20, 0xFFFFFFFF])
async def test_a_frame_of_an_impossible_length_is_refused(length: int) -> None:
    async with Pair() as pair:
        await pair.greet(NONE, NONE)
        pair.master._writer.write(length.to_bytes(4, "big"))
        with pytest.raises(RefusedError, match="frame"):
            await pair.backup.receive()


class Kernel:
    """A table of connections in memory."""

    def __init__(self, number: int) -> None:
        self.bodies = [ESTABLISHED.replace(b"\x18\x7f", index.to_bytes(2, "big")) for index in range(number)]

    def read(self) -> list[bytes]:
        return self.bodies

    def read_in_parts(self) -> list[list[bytes]]:
        return [self.bodies]


def mock_table(read: Any) -> Mock:
    return Mock(read=read, read_in_parts=lambda: [read()])


class Supervisor:
    def __init__(self) -> None:
        self.events: list[str] = []

    def ask(self) -> None:
        pass

    def event(self, level: Level, text: str) -> None:
        self.events.append(text)

    def state(self, state: ConnectionsSnapshot) -> None:
        pass


async def test_more_connections_than_the_limit_are_not_copied(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(master, "MAX_CONNECTIONS", 5)
    kernel, supervisor = Kernel(8), Supervisor()
    role = master.Master(PLACE, cast(Any, kernel), cast(Any, supervisor))
    assert [len(found) for found in await role._poll()] == [0, 5]
    del kernel.bodies[0]
    assert [len(found) for found in await role._poll()] == [1, 1], "another one takes its place"
    assert [text for text in supervisor.events if "more exist" in text] == supervisor.events[:1]
    await role.stop(taken_over=False)


async def test_a_master_that_may_not_read_conntrack_says_so_in_its_status() -> None:
    denied = kernel_error(errno.EPERM, "list the connections")
    table, supervisor = Mock(read_in_parts=Mock(side_effect=[denied, [], []])), Supervisor()
    role = master.Master(PLACE, table, cast(Any, supervisor))
    role._directors[Mock()] = Mock()
    await role._poll()
    assert role._check_problems() == [str(denied)]
    assert supervisor.events == [str(denied)]
    await role._poll()
    assert role._check_problems() == []
    role._directors.clear()
    await role.stop(taken_over=False)


async def test_a_master_learns_that_the_kernel_of_its_backup_refuses_copies() -> None:
    here, there, link = Messages(), Messages(), Mock(peer="192.0.2.2")
    here.join(link)
    there.join(Mock(is_master=False, publish=lambda texts: [here.receive(link, *text) for text in texts.items()]))
    sender = master.Master(PLACE, cast(Any, Kernel(0)), cast(Any, Supervisor()), here)
    sender._directors[link] = Mock()
    refusal = (0, kernel_error(errno.EPERM, "add a connection to the firewall"))
    table = Mock(add=Mock(return_value=[refusal]), replace=Mock(return_value=[]), keep=Mock(return_value=[0]))
    receiver = backup.Backup(replace(PLACE, is_master=False), table, {}, cast(Any, Supervisor()), there)
    receiver._add([encode(connection(1))])
    receiver._report_refusals()
    assert sender._check_problems() == ["the kernel of 192.0.2.2 refuses copies, and the log there says why"]
    table.add.return_value = []
    receiver._renew()
    receiver._report_refusals()
    assert sender._check_problems() == []
    sender._directors.clear()
    await sender.stop(taken_over=False)
    await receiver.stop(taken_over=False)


def test_unicast_peers_can_be_in_a_vrf(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(link_sockets, "PORT", 0)
    with listen(PLACE) as listener:
        device = listener.getsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, 16)
    assert device.rstrip(b"\0") == PLACE.interface.encode()


async def test_the_status_says_why_a_master_cannot_send() -> None:
    told: asyncio.Queue[ConnectionsSnapshot] = asyncio.Queue()
    place = replace(PLACE, own_address="192.0.2.1")  # this machine does not have it
    role = master.Master(place, cast(Any, Kernel(1)), Mock(state=told.put_nowait))
    async with asyncio.timeout(10):
        state = await told.get()
    assert (state.text, state.at) == (f"not copied: {os.strerror(errno.EADDRNOTAVAIL)}", None)
    await role.stop(taken_over=False)


async def test_a_new_master_keeps_open_connections_for_the_usual_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(master, "LinuxSysctls", lambda: Mock(read=lambda _: None))  # as in some containers
    short = ESTABLISHED.replace(bytes.fromhex(TIMEOUT), bytes.fromhex(TIMEOUT)[:4] + (300).to_bytes(4, "big"))
    closed_by_one_side = short.replace(bytes.fromhex("0500010003"), bytes.fromhex("0500010005"))
    table = mock_table(read=lambda: [short, closed_by_one_side])
    role = master.Master(PLACE, table, Mock())
    role._renew()
    table.keep.assert_called_once_with([parse(short)], 432_000)
    await role.stop(taken_over=False)


@pytest.fixture
def own_port(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    with reserved_port() as port:
        monkeypatch.setattr(link_sockets, "PORT", port)
        yield


@pytest.mark.usefixtures("own_port")
async def test_a_master_that_stops_at_once_closes_its_port() -> None:
    role = master.Master(PLACE, cast(Any, Kernel(1)), cast(Any, Supervisor()))
    await asyncio.sleep(0)
    with pytest.raises(OSError, match=os.strerror(errno.EADDRINUSE)):
        listen(PLACE)
    await role.stop(taken_over=False)
    listen(PLACE).close()


@pytest.mark.usefixtures("own_port")
async def test_a_master_that_stops_sends_the_last_changes() -> None:
    kernel = Kernel(1)
    role = master.Master(PLACE, cast(Any, kernel), cast(Any, Supervisor()))
    backup = await connected()
    assert [records(await backup.receive())[0] for _ in range(2)] == [Kind.PRESENT, Kind.COMPLETE]
    kernel.bodies = Kernel(3).bodies
    async with asyncio.timeout(10):
        assert len(await role.stop(taken_over=False)) == 3
        seen = 0
        with suppress(EOFError):
            while True:
                seen += len(records(await backup.receive())[1])
    assert seen == 2
    backup.abort()


async def test_a_backup_refuses_copies_for_its_own_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    added: list[bytes] = []
    monkeypatch.setattr(backup.ipvs_connections, "Receiver", lambda: Mock(add=added.extend))
    line = b"TCP C0000209 04D3 %s 0050 0A090908 0050 ESTABLISHED 898"
    own, virtual = (ipvs.encode((line % address).split(), {}) for address in (b"7F000001", b"C000020A"))
    place = replace(PLACE, is_master=False, is_balancer=True)
    table = Mock(add=Mock(return_value=[]), replace=Mock(return_value=[]))
    role = backup.Backup(place, table, {}, cast(Any, Supervisor()))
    role._add([own, virtual])
    assert added == [virtual]
    role._renew()
    assert added == [virtual, virtual], "otherwise the kernel would forget it"
    await role.stop(taken_over=False)


async def test_a_backup_asks_for_the_present_master_after_a_short_silence(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup, "_FRAME_TIMEOUT_SECONDS", 0.05)

    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await DirectorLink(reader, writer).admit(NONE)
        await reader.read()  # as if it had no power
        writer.transport.abort()

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as server:
        for module in (director_link, backup):
            monkeypatch.setattr(module, "PORT", server.sockets[0].getsockname()[1])
        asked = asyncio.Event()
        place = replace(PLACE, is_master=False, master_address="127.0.0.1")
        role = backup.Backup(place, Mock(), {}, Mock(ask=asked.set))
        async with asyncio.timeout(10):
            await asked.wait()
        await role.stop(taken_over=False)


@pytest.mark.slow
async def test_a_master_cannot_fill_the_log_or_the_memory_of_a_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without auth_hmac, any machine in the network can say that it is the master."""
    monkeypatch.setattr(backup, "_RETRY_SECONDS", 0)
    monkeypatch.setattr(backup, "UNREAD", 0)
    connections = ended = 0
    is_slow = False

    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal connections, ended
        connections += 1
        one = DirectorLink(reader, writer)
        with suppress(OSError, EOFError):
            await one.admit(NONE)
            one.send(FRAME)
            if is_slow:
                writer.transport.pause_reading()  # type: ignore[attr-defined]
                while not writer.transport.is_closing():
                    one.send(FRAME)
                    await asyncio.sleep(0.01)
            one.close()
            await writer.wait_closed()
        one.abort()
        ended += 1

    async with await asyncio.start_server(greet, "127.0.0.1", 0) as server:
        monkeypatch.setattr(link_sockets, "PORT", server.sockets[0].getsockname()[1])
        place, supervisor = replace(PLACE, is_master=False, master_address="127.0.0.1"), Supervisor()
        messages = Messages()
        role = backup.Backup(place, Mock(), {}, cast(Any, supervisor), messages)
        await eventually(lambda: connections > 9)
        assert supervisor.events == ["copied from 127.0.0.1"]
        is_slow = True
        messages.publish({"topic": "x" * 50_000_000})
        before = connections
        await eventually(lambda: connections > before + 2)
        await eventually(lambda: role._problem == "it does not read the status messages of this director")
        await role.stop(taken_over=False)
        await eventually(lambda: ended == connections)
    record = encode(connection(1)) + bytes(50_000)
    with pytest.raises(WireError):
        records(next(frames(Kind.PRESENT, [record])))


@pytest.mark.parametrize(("keys", "copied"), [(NONE, 0), (SIGNED, 1)])
async def test_a_director_with_a_fault_copies_only_from_those_that_prove_their_key(
    keys: Keys, copied: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It does not hear the master, and each user of a machine in the network could connect once to become known."""

    async def greet(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        one = DirectorLink(reader, writer)
        await one.admit(keys)
        for frame in (*frames(Kind.PRESENT, [encode(connection(1))]), FRAME):
            one.send(frame)
        with suppress(OSError):
            await reader.read()
        one.abort()
        ended.set()

    ended = asyncio.Event()
    told: asyncio.Queue[ConnectionsSnapshot] = asyncio.Queue()
    place = replace(PLACE, is_master=False, peers=(), others=("127.0.0.1",), keys=keys)
    monkeypatch.setattr(link_sockets, "PORT", 0)
    async with await asyncio.start_server(greet, sock=listen(place)) as server:
        monkeypatch.setattr(link_sockets, "PORT", server.sockets[0].getsockname()[1])
        table = Mock(add=Mock(return_value=[]), replace=Mock(return_value=[]), keep=Mock(return_value=[]))
        role = backup.Backup(place, table, {}, Mock(state=told.put_nowait))
        async with asyncio.timeout(10):
            while not (state := await told.get()).directors:
                pass
        assert (state.copied, table.add.called) == (copied, bool(copied))
        await role.stop(taken_over=False)
        await ended.wait()


async def test_a_backup_never_adds_connections_that_end_in_itself() -> None:
    table = Mock(add=Mock(return_value=[]), replace=Mock(return_value=[]), keep=lambda found, _: range(len(found)))
    role = backup.Backup(replace(PLACE, is_master=False), table, {}, cast(Any, Supervisor()))
    forwarded, own = connection(1), connection(2)
    own = own._replace(back=own.back._replace(source=bytes((127, 0, 0, 1))))
    role._add([encode(own), encode(forwarded)])
    role._renew()  # the kernel knows none of them, and gets them again
    assert [call.args[0] for call in table.add.call_args_list] == [[forwarded], [forwarded]]
    assert role._state(()).copied == 1
    await role.stop(taken_over=False)


async def test_a_full_table_is_logged_once_and_gets_the_rest_later() -> None:
    full = kernel_error(errno.ENOMEM, "add a connection to the firewall", "")
    table = Mock(add=Mock(return_value=[(1, full)]), replace=Mock(return_value=[]), keep=Mock(return_value=[1]))
    supervisor = Supervisor()
    role = backup.Backup(replace(PLACE, is_master=False), table, {}, cast(Any, supervisor))
    first, second, third = (encode(connection(port)) for port in (1, 2, 3))
    role._add([first, second])
    role._add([third, second])
    (text,) = supervisor.events
    assert text.startswith("not all are copied: ")
    assert "increase net.netfilter.nf_conntrack_max" in text
    state = role._state(("192.0.2.1",))
    assert (state.copied, state.problem in state.text) == (2, True)
    table.add.return_value = []
    role._renew()
    state = role._state(("192.0.2.1",))
    assert (state.copied, state.problem) == (3, "")
    assert len(await role.stop(taken_over=False)) == 3


@pytest.mark.parametrize(("more", "copied"), [("", True), ("lvs_sync_daemon eth0 V", False)])
def test_connections_of_ipvs_are_copied_unless_the_kernel_does_it(more: str, copied: bool) -> None:
    workers = Mock(vrrp_snapshot=lambda: BACKUP_V)
    instance = "interface eth0\nvirtual_router_id 5\nkeep_connections\nvirtual_ipaddress {\n192.0.2.10/24\n}"
    server = "virtual_server 192.0.2.11 80 {\nlb_algo rr\nreal_server 192.0.2.21 80 {\n}\n}"
    loaded = load(source(f"global_defs {{\n{more}\n}}\nvrrp_instance V {{\n{instance}\n}}\n{server}\n"))
    ConnectionsProcess(workers, Mock(), Mock()).configure(loaded.config)
    place = json.loads(workers.run_helper.call_args.args[1].frame)
    assert place["is_balancer"] is copied, loaded.problems
    assert place["virtual_addresses"] == ["192.0.2.10", "192.0.2.11"]


def connection(port: int) -> Connection:
    """A forwarded connection from this port."""
    found = parse(ESTABLISHED)
    assert found is not None
    return found._replace(there=found.there._replace(source_port=port))


async def connected() -> DirectorLink:
    """A backup that the master has admitted."""
    async with asyncio.timeout(10):
        while True:
            try:
                found = await connect(PLACE, "127.0.0.1")
                break
            except ConnectionRefusedError:
                await asyncio.sleep(0.01)
        await found.introduce(NONE)
    return found


def body(more: str = "", *, port: int = 1, mark: int = 0, state: str = STATE) -> bytes:
    """A connection as the kernel describes it."""
    text = WAYS + STATUS + f"08000800{mark:08x}" + TIMEOUT + state + more
    return bytes.fromhex(text).replace(b"\x18\x7f", port.to_bytes(2, "big"))


async def test_a_master_sends_each_change_at_the_next_look() -> None:
    table = mock_table(read=Mock())
    role = master.Master(PLACE, table, cast(Any, Supervisor()))
    label = "14001600" + 16 * "01"
    later = TIMEOUT[:-4] + "0001"

    async def look(*bodies: bytes) -> list[list[Connection]]:
        table.read.return_value = list(bodies)
        return [[decode(record) for record in found] for found in await role._poll()]

    first, second = body(port=1), body(port=2)
    assert [len(found) for found in await look(first, second)] == [0, 2]
    assert await look(first.replace(bytes.fromhex(TIMEOUT), bytes.fromhex(later)), second) == [[], []], (
        "only time has passed"
    )
    ended, ((marked,)) = await look(body(port=1, mark=9), second)
    assert (ended, marked.mark) == ([], 9)
    _, (labelled,) = await look(body(label, port=1, mark=9), second)
    assert labelled.more == bytes.fromhex(label)
    (closed,), present = await look(
        body(label, port=1, mark=9), body(port=2, state=STATE.replace("0500010003", "0500010007"))
    )
    assert (closed.there.source_port, present) == (2, [])
    assert role._count == 1
    await role.stop(taken_over=False)


@pytest.mark.slow
@pytest.mark.usefixtures("own_port")
async def test_one_look_serves_all_who_connect(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(master, "_POLL_MIN_SECONDS", 60.0)
    table, supervisor = mock_table(read=Mock(return_value=Kernel(3).bodies)), Supervisor()
    role = master.Master(PLACE, table, cast(Any, supervisor))
    for _ in range(4):
        guest = await connected()
        while records(await guest.receive())[0] is not Kind.PRESENT:
            pass
        guest.abort()
    assert table.read.call_count <= 2, "the first one is for the connections that it gets itself"
    assert supervisor.events == ["copied to 127.0.0.1"]
    guests = [await connected() for _ in range(master._MAX_LINKS_PER_ADDRESS)]
    third = await connected()
    frames = bytes((Kind.MESSAGE,)), message("others", "")
    assert await third._reader.read() == b"".join(bytes((0, 0, 0, len(frame))) + frame for frame in frames), (
        "no connections"
    )
    assert all([await guest.receive() for guest in guests]), "the earlier ones stay"
    for guest in (third, *guests):
        guest.abort()
    await role.stop(taken_over=False)


@pytest.mark.parametrize("was_master", [False, True])
async def test_the_master_accepts_any_sequence_after_a_split_brain(was_master: bool) -> None:
    table = mock_table(read=Mock(return_value=[]))
    role = master.Master(replace(PLACE, peers=()), table, cast(Any, Supervisor()))
    guest = Mock(was_master=was_master, peer="192.0.2.2")
    role._handshakes[guest] = None
    role._admit(guest)
    role._arrived.clear()
    assert table.accept_any_sequence.called is was_master
    await role.stop(taken_over=False)


@pytest.mark.parametrize(
    ("master", "backup", "is_admitted"),
    [
        (NONE, NONE, False),
        (NONE, PERMISSIVE, False),
        (PERMISSIVE, NONE, False),
        (PERMISSIVE, Keys(values=((2, SECOND),), active=2), False),
        (PERMISSIVE, PERMISSIVE, True),
        (SIGNED, SIGNED, True),
    ],
)
async def test_a_port_that_each_user_can_open_needs_the_key(master: Keys, backup: Keys, is_admitted: bool) -> None:
    async with Pair() as pair:
        pair.master.is_root = False
        refusal, _ = await pair.greet(master, backup)
    assert (refusal is None) is is_admitted
    assert is_admitted or "source port below 1024" in str(refusal)


async def test_copies_of_connections_to_virtual_addresses_are_refused() -> None:
    table = Mock(add=Mock(return_value=[]), replace=Mock(return_value=[]))
    forwarded = connection(1)
    place = replace(PLACE, is_master=False, virtual_addresses=("203.0.113.9", "fd00::9"))
    role = backup.Backup(place, table, {}, cast(Any, Supervisor()))
    role._add([encode(forwarded)])  # its server is 203.0.113.9
    assert [call.args[0] for call in table.add.call_args_list] == [[]]
    await role.stop(taken_over=False)


@pytest.mark.parametrize("moved", [True, False])
async def test_copies_end_if_their_address_stays_with_the_former_master(
    monkeypatch: pytest.MonkeyPatch, moved: bool
) -> None:
    public = bytes((198, 51, 100, 1))
    translated = connection(1)
    translated = translated._replace(back=translated.back._replace(destination=public))
    copies = {key(record): record for entry in (translated, connection(2)) for record in [encode(entry) + STAYS]}
    supervisor, table = Supervisor(), mock_table(read=Mock(return_value=[]))
    role = master.Master(PLACE, table, cast(Any, supervisor), copies=copies)
    here = OwnAddresses(frozenset({public} if moved else ()), frozenset())
    role._settle(here)
    table.remove.assert_called_with([])
    role._settled = 0.0
    role._settle(here)
    removed = table.remove.call_args.args[0]
    assert [entry.there.source_port for entry in removed] == ([] if moved else [1])
    assert any("1 have ended" in text for text in supervisor.events) is not moved
    await role.stop(taken_over=False)


async def test_a_copy_for_a_program_of_this_machine_ends_when_its_address_comes() -> None:
    copies = {key(encode(entry)): encode(entry) for entry in (connection(1),)}
    table = mock_table(read=Mock(return_value=[]))
    role = master.Master(PLACE, table, cast(Any, Supervisor()), copies=copies)
    role._settle(OwnAddresses(frozenset({connection(1).back.source}), frozenset()))
    assert table.remove.call_args.args[0] == [connection(1)]
    await role.stop(taken_over=False)


async def test_only_copied_gre_connections_have_a_fixed_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(master, "LinuxSysctls", lambda: Mock(read=lambda _: None))
    gre = WAYS.replace("0500010006", "050001002f")
    native, copy = (bytes.fromhex(gre + status + TIMEOUT[:8] + f"{300:08x}") for status in (STATUS, "080003000000040e"))
    table = mock_table(read=lambda: [native, copy])
    role = master.Master(PLACE, table, cast(Any, Supervisor()))
    role._renew()
    table.replace.assert_called_once_with([parse(copy)], 86_400)
    await role.stop(taken_over=False)


async def test_connections_continue_if_both_directors_have_their_public_address() -> None:
    table = Mock(add=Mock(return_value=[]), replace=Mock(return_value=[]))
    translated = connection(1)
    translated = translated._replace(back=translated.back._replace(destination=bytes((127, 0, 0, 1))))
    role = backup.Backup(replace(PLACE, is_master=False), table, {}, cast(Any, Supervisor()))
    role._add([encode(translated)])
    table.add.assert_called_once_with([translated], COPY_TIMEOUT_SECONDS)
    await role.stop(taken_over=False)


async def test_a_backup_names_the_reason_if_ipvs_does_not_take_copies(monkeypatch: pytest.MonkeyPatch) -> None:
    missing = kernel_error(errno.EOPNOTSUPP, "protect them", "")
    receiver = Mock(side_effect=[missing, missing, Mock(add=Mock())])
    monkeypatch.setattr(backup.ipvs_connections, "Receiver", receiver)
    record = ipvs.encode(b"TCP C0000209 04D3 C000020A 0050 0A090908 0050 ESTABLISHED 898".split(), {})
    table, supervisor = Mock(add=Mock(return_value=[]), replace=Mock(return_value=[]), keep=lambda *_: []), Supervisor()
    role = backup.Backup(replace(PLACE, is_master=False, is_balancer=True), table, {}, cast(Any, supervisor))
    role._add([record])
    role._renew()
    assert supervisor.events == [f"not all are copied: {missing}"]
    assert str(missing) in role._state(("192.0.2.1",)).text
    role._renew()  # a second later, it works
    assert receiver.call_count == 3
    assert not role._must_balance
    await role.stop(taken_over=False)


async def test_a_flood_of_dhcp_packets_does_not_stop_the_other_tasks() -> None:
    client = Mock(due=Mock(return_value=None), deadline=float("inf"), grant=None)
    reading, writing = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with reading, writing:
        reading.setblocking(False)
        writing.send(b"no DHCP")
        other = asyncio.create_task(asyncio.sleep(0))
        for _ in range(2):
            writing.send(b"no DHCP")
            await Internet._exchange(Mock(), client, reading)
        assert other.done()


@pytest.mark.usefixtures("own_port")
def test_a_master_ends_without_a_traceback(caplog: pytest.LogCaptureFixture) -> None:
    """One director copies, and another one has not proved yet who it is. Then the process ends."""

    async def run() -> None:
        role = master.Master(PLACE, mock_table(read=Mock(return_value=[])), cast(Any, Supervisor()))
        links = [await connected(), await connect(PLACE, "127.0.0.1")]
        await eventually(lambda: role._directors and role._handshakes)
        (served,) = role._directors
        await role.stop(taken_over=False)
        for link in (served, *links):
            link.abort()
        for _ in range(10):
            served.send(FRAME)

    asyncio.run(run())
    assert caplog.text == ""


READ_AS_THE_HELPER = """import json, sys
from pyvrrp.extensions.link.helper_settings import HelperSettings
from pyvrrp.observe.codec import from_json
print(from_json(HelperSettings, json.load(sys.stdin), lenient=True).is_balancer)
"""


@pytest.mark.slow
def test_the_helper_of_the_last_release_reads_the_saved_cleanup_task(tmp_path: Path) -> None:
    """It gets that task after a kill and a downgrade."""
    workers = Mock(vrrp_snapshot=lambda: BACKUP_V)
    instance = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\nkeep_connections\n}\n"
    server = "virtual_server 192.0.2.11 80 {\nlb_algo rr\nreal_server 192.0.2.21 80 {\n}\n}\n"
    ConnectionsProcess(workers, Mock(), Mock()).configure(load(source(instance + server)).config)
    saved = workers.run_helper.call_args.args[1].undo
    assert from_json(HelperSettings, json.loads(saved), lenient=True).resets is None
    command = [sys.executable, "-c", READ_AS_THE_HELPER]
    assert subprocess.check_output(command, input=saved, cwd=unpack(LAST_RELEASE, tmp_path / "old")) == b"True\n"
