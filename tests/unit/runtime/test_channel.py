"""The messages between the supervisor and its workers."""

from __future__ import annotations

import asyncio
import pickle
import socket
from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.core.lvs.snapshot import LvsSnapshot
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey, VirtualServer
from pyvrrp.model.real_server import RealServer
from pyvrrp.observe.codec import from_json, to_json_chunks
from pyvrrp.runtime import channel
from pyvrrp.runtime.channel import Channel
from pyvrrp.runtime.compact_pickle import compact_pickle
from pyvrrp.runtime.messages import (
    Failed,
    Ready,
    Reload,
    Reloaded,
    SendSnapshot,
    SnapshotReport,
    Start,
    Stop,
    apply_reload,
    make_reload,
    order_frame,
    read_order,
    read_report,
    report_frame,
)
from pyvrrp.runtime.options import Options
from pyvrrp.runtime.snapshot_text import PLAIN, SnapshotText, plain
from tests.unit.config.helpers.files import loaded
from tests.unit.config.helpers.repeated_blocks import SERVERS, text
from tests.unit.daemon.helpers.samples import VIRTUAL_SERVER, VRRP_INSTANCE

CONFIG = Config(vrrp_instances=(VRRP_INSTANCE,), virtual_servers=(VIRTUAL_SERVER,))


@pytest.mark.parametrize(
    "order",
    [Start(Options(log_detail=1), "n", CONFIG, b"{}"), Reload(CONFIG, (0, -1)), SendSnapshot(3), Stop()],
    ids=str,
)
def test_orders_are_received_unchanged(order: Start | Reload | SendSnapshot | Stop) -> None:
    assert read_order(order_frame(order)) == order


@pytest.mark.parametrize(
    "body", [Ready(), Failed("no\nroot"), Reloaded(None), Reloaded("x"), SnapshotReport(None), SnapshotReport(5)]
)
def test_reports_are_received_unchanged(body: Ready | Failed | Reloaded | SnapshotReport) -> None:
    snapshot = LvsSnapshot(ipvs_ready=True, ipvs_problem=None) if isinstance(body, SnapshotReport) else None
    sent = b"" if snapshot is None else "".join(to_json_chunks(snapshot)).encode()
    reported, text = read_report(report_frame(body, sent))
    assert reported == body
    if snapshot is not None:
        import json

        assert from_json(LvsSnapshot, json.loads(text)) == snapshot


@pytest.mark.parametrize("frame", [b"", b"{}", b'{"body": {"kind": "Order"}}', b"\x80\x05."])
def test_invalid_reports_are_refused(frame: bytes) -> None:
    with pytest.raises(ValueError):  # noqa: PT011 - any of its kinds
        read_report(frame)


def ends() -> tuple[Channel, Channel]:
    ours, theirs = socket.socketpair()
    return Channel(ours), Channel(theirs)


async def test_frames_of_any_size_arrive_in_order_both_ways() -> None:
    ours, theirs = ends()
    frames = [b"", b"a", b"x" * 3_000_000, b"end"]
    got: dict[str, list[bytes]] = {"ours": [], "theirs": []}
    done = asyncio.Event()

    def collect(name: str, frame: bytes) -> None:
        got[name].append(frame)
        if all(len(list_) == len(frames) for list_ in got.values()):
            done.set()

    loop = asyncio.get_running_loop()
    for frame in frames[:2]:
        ours.send(frame)  # before there is a reader
    for end, name in ((ours, "ours"), (theirs, "theirs")):
        end.attach(loop, lambda frame, name=name: collect(name, frame), lambda: None)  # type: ignore[misc]
    for frame in frames[2:]:
        ours.send(frame)
    assert ours.backlog > 0  # a socket does not hold 3 MB, and nothing waited for it to
    for frame in frames:
        theirs.send(frame)
    async with asyncio.timeout(10):
        await done.wait()
    assert got == {"ours": frames, "theirs": frames}
    ours.close()
    theirs.close()


def test_the_other_end_may_close_before_it_has_read_everything() -> None:
    ours, theirs = ends()
    ours.send(b"unread")
    theirs.close()
    assert ours.receive() is None
    ours.close()


async def test_the_end_is_reported_once_and_after_all_frames() -> None:
    ours, theirs = ends()
    received: list[str] = []
    ended = asyncio.Event()

    def closed() -> None:
        received.append("closed")
        ended.set()

    theirs.send(b"last")
    theirs.close()
    ours.attach(asyncio.get_running_loop(), lambda frame: received.append(frame.decode()), closed)
    async with asyncio.timeout(10):
        await ended.wait()
    assert received == ["last", "closed"]
    ours.send(b"into the void")
    ours.close()


async def test_data_after_the_first_frame_is_not_lost() -> None:
    ours, theirs = ends()
    ours.send(b"first")
    ours.send(b"second")
    assert theirs.receive() == b"first"
    got: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
    theirs.attach(asyncio.get_running_loop(), got.set_result, lambda: None)
    async with asyncio.timeout(10):
        assert await got == b"second"
    ours.close()
    theirs.close()


async def test_reading_is_repeated_after_a_lack_of_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(channel, "_RETRY_SECONDS", 0.01)
    ours, theirs = ends()
    ours.send(b"first")
    read, attempts = theirs._read, []

    def without_memory() -> bool:
        attempts.append(1)
        if len(attempts) < 3:
            raise MemoryError
        return read()

    monkeypatch.setattr(theirs, "_read", without_memory)
    got: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
    theirs.attach(asyncio.get_running_loop(), got.set_result, lambda: None)
    async with asyncio.timeout(10):
        assert await got == b"first"
    ours.close()
    theirs.close()


def test_receiving_ends_when_the_channel_is_closed() -> None:
    ours, theirs = ends()
    ours.close()
    assert theirs.receive() is None
    theirs.close()


def test_drain_reads_waiting_frames_and_does_not_block() -> None:
    one, other = socket.socketpair()
    ours, theirs = Channel(one), Channel(other)
    received: list[bytes] = []
    loop = asyncio.new_event_loop()
    ours.attach(loop, received.append, lambda: None)
    theirs.send(b"a")
    theirs.send(b"b")
    ours.drain()
    ours.drain()
    assert received == [b"a", b"b"]
    ours.close()
    theirs.close()
    loop.close()


# ---- A worker gets the same configuration, in a short message even for thousands of servers.


HEAD = "protocol TCP\nlb_algo rr\nlb_kind NAT\n"
OTHERS = {
    "a group": "virtual_server_group G {\n10.0.0.1-9 80\nfwmark 7\n}\nvirtual_server group G {\n%s}\n",
    "a firewall mark": "virtual_server fwmark 3 {\n%s}\n",
    "IPv6": "virtual_server 2001:db8::1 80 {\n%s}\n",
}


@pytest.mark.parametrize("kind", SERVERS)
def test_servers_are_the_same(kind: str) -> None:
    config = loaded(text(SERVERS[kind])).config
    assert config.virtual_servers
    assert pickle.loads(compact_pickle(config)) == config


@pytest.mark.parametrize("kind", OTHERS)
def test_virtual_servers_are_the_same(kind: str) -> None:
    address = "2001:db8::%d" if kind == "IPv6" else "10.1.0.%d"
    checks = ("TCP_CHECK {\n}\n", "TCP_CHECK {\n}\n", "SMTP_CHECK {\n}\n", "")
    servers = "".join(f"real_server {address % at} 80 {{\n{check}}}\n" for at, check in enumerate(checks, 2))
    config = loaded(OTHERS[kind].replace("%s", HEAD + servers)).config
    assert config.virtual_servers
    assert pickle.loads(compact_pickle(config)) == config


def test_a_server_takes_a_few_bytes() -> None:
    def size(servers: int) -> int:
        blocks = "".join(
            f"real_server 10.1.{at >> 8}.{at & 255} 80 {{\nTCP_CHECK {{\n}}\n}}\n" for at in range(servers)
        )
        return len(compact_pickle(loaded(f"virtual_server 10.0.0.1 80 {{\n{HEAD}{blocks}}}\n").config))

    assert size(1002) - size(2) < 12 * 1000


# ---- The message of a reload has only the changed servers, with the same result as a complete one.


def virtual(number: int, *servers: int) -> VirtualServer:
    key = ServiceKey.of(Endpoint(ip_address(f"192.0.2.{number}"), 80), Protocol.TCP)
    pool = tuple(RealServer(endpoint=Endpoint(ip_address(f"10.0.0.{server}"), 80)) for server in servers)
    return VirtualServer(key=key, real_servers=pool)


def sent(reload: Reload) -> Reload:
    order = read_order(order_frame(reload))
    assert isinstance(order, Reload)
    return order


def test_only_changed_virtual_servers_are_sent() -> None:
    old = Config(virtual_servers=(virtual(1, 1), virtual(2, 1), virtual(3, 1)))
    new = Config(virtual_servers=(virtual(3, 1), virtual(4, 1), virtual(2, 1, 2), virtual(1, 1)))
    order = sent(make_reload(old, new))
    assert [str(server.key) for server in order.config.virtual_servers] == ["[192.0.2.4]:tcp:80", "[192.0.2.2]:tcp:80"]
    meant = apply_reload(order, old)
    assert meant == new
    assert meant.virtual_servers[0] is old.virtual_servers[2]
    assert meant.virtual_servers[3] is old.virtual_servers[0]


def test_reload_without_changes_and_without_virtual_servers() -> None:
    old = Config(virtual_servers=(virtual(1, 1),))
    assert apply_reload(sent(make_reload(old, old)), old) == old
    assert apply_reload(sent(make_reload(old, Config())), old) == Config()
    other = replace(old, virtual_servers=(virtual(2, 1),))
    assert apply_reload(sent(make_reload(old, other)), old) == other


# ---- A large snapshot is compressed, and read back unchanged.


@pytest.mark.parametrize("pieces", [1, 3 * PLAIN // 10])
@pytest.mark.parametrize("compress", [True, False])
def test_the_text_is_the_same(pieces: int, compress: bool) -> None:
    text = SnapshotText(compress=compress)
    for piece in ("{", *["0123456789"] * pieces, "}"):
        text.add(piece)
    snapshot = text.finish()
    assert plain(snapshot) == b"{" + b"0123456789" * pieces + b"}"
    assert (snapshot != plain(snapshot)) == (compress and pieces > 1)


def test_no_snapshot() -> None:
    assert plain(None) is None


class Scarce(bytearray):
    """A buffer that has no memory for the second piece."""

    pieces = 0

    def __iadd__(self, data: bytes) -> Scarce:
        self.pieces += 1
        if self.pieces == 2:
            raise MemoryError
        self.extend(data)
        return self


def test_a_lack_of_memory_corrupts_no_frame() -> None:
    ours, theirs = ends()
    ours._out, theirs._in = Scarce(), Scarce()
    with pytest.raises(MemoryError):
        ours.send(b"lost")
    got: list[bytes] = []
    theirs._received = got.append
    ours.send(b"first")
    theirs.drain()
    ours.send(b"second")
    with pytest.raises(MemoryError):
        theirs.drain()
    theirs.drain()
    assert got == [b"first", b"second"]
    ours.close()
    theirs.close()
