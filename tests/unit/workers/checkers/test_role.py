"""The role of the checkers worker in a real event loop, with real servers on loopback and a fake kernel."""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial
from ipaddress import ip_address
from pathlib import Path

import pytest

from pyvrrp.core.lvs import reconciler as keeper
from pyvrrp.core.lvs.ipvs_table import AddDestination, Destination, Flush, RemoveService, Service
from pyvrrp.core.lvs.snapshot import LvsSnapshot, RealServerSnapshot, Traffic
from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.saved_settings import SavedSettings, saved_files
from pyvrrp.model.checkers import (
    BfdCheck,
    CheckTiming,
    ConnectOptions,
    FileCheck,
    HttpCheck,
    MiscCheck,
    TcpCheck,
    UdpCheck,
    Url,
)
from pyvrrp.model.config import Config, FlushOnStop, GlobalDefs
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey, VirtualServer
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.model.scripts import Command
from pyvrrp.model.tracked import BfdInstance, TrackFile
from pyvrrp.observe.codec import from_json
from pyvrrp.runtime.options import Options
from pyvrrp.time_units import MILLISECOND, SECOND
from pyvrrp.workers.checkers.role import CheckersRole
from tests.fakes.ipvs import FakeIpvs
from tests.fakes.worker import FakeWorker
from tests.garbage import leaves_no_garbage
from tests.unit.checkers.helpers.single_check import listening
from tests.unit.helpers.ports import closed_udp_port
from tests.waiting import eventually

VIP = ServiceKey.of(Endpoint(ip_address("192.0.2.10"), 80), Protocol.TCP)
FOREIGN = ServiceKey.of(Endpoint(ip_address("192.0.2.99"), 80), Protocol.TCP)
TIMING = CheckTiming(delay_loop=20 * MILLISECOND, retry=1, delay_before_retry=10 * MILLISECOND, warmup=0)
ABSENT = KernelError(2, "initialize ipvs", KernelFault.UNSUPPORTED, "this kernel has no IPVS")


class Backend:
    """A TCP server that can be stopped and started on the same port."""

    def __init__(self) -> None:
        # Reserves the port while no server listens.
        self._holder = self._bound()
        self.endpoint = Endpoint(ip_address("127.0.0.1"), self._holder.getsockname()[1])
        self._listener: socket.socket | None = None
        self.heal()

    def _bound(self, port: int = 0) -> socket.socket:
        made = socket.socket()
        made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        made.bind(("127.0.0.1", port))
        return made

    def heal(self) -> None:
        self._listener = self._bound(self.endpoint.port)
        self._listener.listen(1000)

    def die(self) -> None:
        if self._listener is not None:
            self._listener.close()
            self._listener = None

    def close(self) -> None:
        self.die()
        self._holder.close()


class Hosted(FakeWorker):
    """A role with its fake kernel, and its log lines."""

    def __init__(self, options: Options | None = None) -> None:
        super().__init__(options)
        self.ipvs = FakeIpvs()
        self.role = CheckersRole(self, self.ipvs, seed=1)

    def snapshot(self) -> LvsSnapshot:
        """The snapshot as the supervisor receives it."""
        return from_json(LvsSnapshot, json.loads("".join(self.role.snapshot_pieces(full=True))))

    def server(self, backend: Backend) -> RealServerSnapshot:
        return self.server_at(backend.endpoint)

    def server_at(self, at: Endpoint) -> RealServerSnapshot:
        (virtual,) = self.snapshot().virtual_servers
        return next(server for server in virtual.real_servers if server.address == str(at))

    @property
    def pool(self) -> set[Endpoint]:
        return set(self.ipvs.services[VIP][1]) if VIP in self.ipvs.services else set()

    async def until(self, truth: Callable[[], bool]) -> None:
        await eventually(truth, describe=lambda: self.texts)


@pytest.fixture
def backends() -> Iterator[list[Backend]]:
    made = [Backend(), Backend()]
    yield made
    for backend in made:
        backend.close()


@pytest.fixture
def hosted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hosted]:
    """A role that does not share /run/pyvrrp with other tests, or with a daemon of this machine."""
    for module in "announcer", "ipvs_record":
        monkeypatch.setattr(f"pyvrrp.workers.checkers.{module}.SavedSettings", partial(SavedSettings, str(tmp_path)))
    monkeypatch.setattr("pyvrrp.workers.checkers.role.saved_files", partial(saved_files, str(tmp_path)))
    made = Hosted()
    yield made
    assert made.mails == []


def real_server(backend: Backend, timing: CheckTiming = TIMING) -> RealServer:
    check = TcpCheck(timing=timing, connect=ConnectOptions(target=backend.endpoint, connect_timeout=5 * SECOND))
    return RealServer(endpoint=backend.endpoint, checkers=(check,))


def config(*servers: RealServer, **global_defs: object) -> Config:
    virtual = VirtualServer(key=VIP, scheduler="rr", real_servers=servers)
    return Config(global_defs=replace(GlobalDefs(), **global_defs), virtual_servers=(virtual,))  # type: ignore[arg-type]


async def test_a_failed_server_is_removed_and_added_again_after_recovery(
    hosted: Hosted, backends: list[Backend]
) -> None:
    one, two = backends
    hosted.role.start(config(real_server(one), real_server(two)), None)
    assert hosted.pool == {one.endpoint, two.endpoint}
    await hosted.until(lambda: hosted.server(one).checkers[0].checked)
    one.die()
    await hosted.until(lambda: hosted.pool == {two.endpoint})
    assert not hosted.server(one).alive
    assert hosted.server(one).checkers[0].last_error == "connection refused"
    changes = hosted.changes
    one.heal()
    await hosted.until(lambda: hosted.pool == {one.endpoint, two.endpoint})
    assert hosted.changes > changes
    name = f"[127.0.0.1]:tcp:{one.endpoint.port}"
    # Whether it was withheld until the retry depends on whether this user may send probes.
    story = [text for text in hosted.texts if name in text and "new clients" not in text]
    assert story == [
        f"TCP_CHECK on service {name} failed after 1 retries. Reason: connection refused",
        f"Removing service {name} from VS [192.0.2.10]:tcp:80",
        f"TCP connection to {name} success.",
        f"Adding service {name} to VS [192.0.2.10]:tcp:80",
    ]
    await hosted.role.stop()


@pytest.mark.slow
@pytest.mark.parametrize("value", ["0", "1"])
async def test_the_log_says_that_clients_stay_with_a_failed_server(
    hosted: Hosted, backends: list[Backend], monkeypatch: pytest.MonkeyPatch, value: str
) -> None:
    monkeypatch.setattr("pyvrrp.workers.checkers.role.LinuxSysctls.read", lambda _self, _path: value)
    one, two = backends
    plain = config(replace(real_server(one), inhibit_on_failure=True), real_server(two))
    virtual = replace(plain.virtual_servers[0], persistence_timeout=60)
    hosted.role.start(replace(plain, virtual_servers=(virtual,)), None)
    for _ in range(2):
        one.die()
        await hosted.until(lambda: not hosted.server(one).alive)
        one.heal()
        await hosted.until(lambda: hosted.server(one).alive)
    line = (
        "VS [192.0.2.10]:tcp:80: with inhibit_on_failure, persistent clients stay with a real server that has failed;"
        " to let them change: sysctl -w net.ipv4.vs.expire_quiescent_template=1"
    )
    assert [text for text in hosted.texts if "persistent" in text] == ([line] if value == "0" else [])
    await hosted.role.stop()


async def test_a_server_that_does_not_answer_does_not_delay_others(hosted: Hosted, backends: list[Backend]) -> None:
    alive, silent = backends
    full = socket.create_connection(("127.0.0.1", silent.endpoint.port))
    silent._listener.listen(0)  # type: ignore[union-attr]
    fillers = [socket.socket() for _ in range(4)]
    for filler in fillers:
        filler.setblocking(False)
        with suppress(BlockingIOError):
            filler.connect(("127.0.0.1", silent.endpoint.port))
    hosted.role.start(config(real_server(alive), real_server(silent)), None)
    await hosted.until(lambda: hosted.server(alive).checkers[0].last_run is not None)
    first = hosted.server(alive).checkers[0].last_run
    await hosted.until(lambda: hosted.server(alive).checkers[0].last_run != first)
    assert not hosted.server(silent).checkers[0].checked
    # Stopping does not wait for it either.
    async with asyncio.timeout(2):
        await hosted.role.stop()
    for sock in (full, *fillers):
        sock.close()


async def test_a_check_that_cannot_be_made_leaves_the_server_in_the_pool(
    hosted: Hosted, backends: list[Backend]
) -> None:
    server = real_server(backends[0])
    (check,) = server.checkers
    assert isinstance(check, TcpCheck)
    misbound = replace(check, connect=replace(check.connect, bindto=Endpoint(ip_address("192.0.2.1"), 0)))
    hosted.role.start(config(replace(server, checkers=(misbound,))), None)
    await hosted.until(lambda: any("cannot be checked: cannot bind to 192.0.2.1:0" in text for text in hosted.texts))
    assert hosted.pool == {backends[0].endpoint}
    await hosted.role.stop()


@pytest.mark.parametrize(("vip", "is_master"), [("127.0.0.1:80", True), ("192.0.2.99:80", False)])
async def test_a_missing_interface_is_a_kept_result_only_on_the_master(
    hosted: Hosted, backends: list[Backend], vip: str, is_master: bool
) -> None:
    server = real_server(backends[0], replace(TIMING, retry=0))
    (check,) = server.checkers
    assert isinstance(check, TcpCheck)
    server = replace(server, checkers=(replace(check, connect=replace(check.connect, bind_if="absent0")),))
    (pool,) = config(server).virtual_servers
    pool = replace(pool, key=replace(VIP, endpoint=Endpoint.parse(vip)))
    hosted.role.start(replace(config(), virtual_servers=(pool,)), None)
    kept = hosted.role._balancer._kept_results
    await hosted.until(lambda: bool(kept.snapshot(lambda _: False)))
    assert bool(hosted.snapshot().kept_results) is is_master
    await hosted.role.stop()


async def test_udp_servers_are_checked_too(hosted: Hosted) -> None:
    with closed_udp_port() as port:
        gone = Endpoint(ip_address("127.0.0.1"), port)
        connect = ConnectOptions(target=gone, connect_timeout=50 * MILLISECOND)
        server = RealServer(endpoint=gone, checkers=(UdpCheck(timing=TIMING, connect=connect),))
        hosted.role.start(config(server), None)
        await hosted.until(lambda: hosted.pool == set())
    await hosted.role.stop()


async def test_a_file_check_notices_a_changed_link(hosted: Hosted, tmp_path: Path) -> None:
    link = tmp_path / "load"
    for name, number in (("good", 0), ("bad", -(1 << 31))):
        (tmp_path / name).write_text(f"{number}\n")
    link.symlink_to("good")
    server = RealServer(
        endpoint=Endpoint(ip_address("127.0.0.1"), 9), checkers=(), tracked_checks=(FileCheck(track_file="F"),)
    )
    files = (TrackFile(name="F", file=str(link), weight=1),)
    hosted.role.start(replace(config(server), track_files=files), None)
    assert hosted.pool == {server.endpoint}
    for name, pool in (("bad", set()), ("good", {server.endpoint})):
        (tmp_path / "new").symlink_to(name)
        (tmp_path / "new").rename(link)
        await hosted.until(lambda pool=pool: hosted.pool == pool)  # type: ignore[misc]
    await hosted.role.stop()


async def test_an_http_server_is_up_again_after_all_urls_succeed(hosted: Hosted) -> None:
    status = 200

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.0 %d X\r\n\r\n" % status)

    async with listening(answer) as port:
        at = Endpoint(ip_address("127.0.0.1"), port)
        check = HttpCheck(timing=TIMING, connect=ConnectOptions(target=at), urls=(Url(path="/a"), Url(path="/b")))
        hosted.role.start(config(RealServer(endpoint=at, checkers=(check,))), None)
        await hosted.until(lambda: hosted.server_at(at).checkers[0].checked)
        assert hosted.pool == {at}
        status = 503
        await hosted.until(lambda: hosted.pool == set())
        assert hosted.server_at(at).checkers[0].kind == "HTTP_GET"
        status = 200
        await hosted.until(lambda: hosted.pool == {at})
        assert f"Remote Web server [127.0.0.1]:tcp:{at.port} succeed on service." in hosted.texts
        await hosted.role.stop()


async def test_without_ipvs_servers_are_checked_and_the_table_is_filled_later(
    hosted: Hosted, backends: list[Backend]
) -> None:
    one, two = backends
    one.die()
    hosted.ipvs.absent = ABSENT
    hosted.role.start(config(real_server(one), real_server(two)), None)
    await hosted.until(lambda: not hosted.server(one).alive)
    snapshot = hosted.snapshot()
    assert not snapshot.ipvs_ready
    assert snapshot.ipvs_problem == "Can't initialize ipvs: this kernel has no IPVS"
    assert snapshot.virtual_servers[0].in_kernel is None
    loud = [text for level, text in hosted.said if level == Level.ERROR]
    assert len(loud) == 2
    assert "No load balancing" in loud[1]
    hosted.ipvs.set_absent(None)
    await hosted.until(lambda: hosted.pool == {two.endpoint})
    assert hosted.snapshot().ipvs_ready

    hosted.ipvs.set_absent(ABSENT)
    await hosted.until(lambda: not hosted.snapshot().ipvs_ready)
    assert len([text for level, text in hosted.said if level == Level.ERROR]) == 4
    hosted.ipvs.services.clear()
    hosted.ipvs.set_absent(None)
    await hosted.until(lambda: hosted.pool == {two.endpoint})
    await hosted.role.stop()


async def test_refused_operations_are_logged_and_retried(
    hosted: Hosted, backends: list[Backend], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(keeper, "RETRY", 50 * MILLISECOND)
    hosted.ipvs.refuses = lambda operation: isinstance(operation, AddDestination)
    hosted.role.start(config(real_server(backends[0])), None)
    assert any(level == Level.ERROR and "Invalid argument" in text for level, text in hosted.said)
    hosted.ipvs.refuses = lambda operation: False
    await hosted.until(lambda: hosted.pool == {backends[0].endpoint})
    await hosted.role.stop()


async def test_a_reload_keeps_the_states(hosted: Hosted, backends: list[Backend]) -> None:
    one, two = backends
    one.die()
    hosted.role.start(config(real_server(one)), None)
    await hosted.until(lambda: not hosted.server(one).alive)
    hosted.role.reload(config(real_server(one), real_server(two)))
    assert hosted.pool == {two.endpoint}
    one.heal()
    await hosted.until(lambda: hosted.pool == {one.endpoint, two.endpoint})
    await hosted.role.stop()


@pytest.mark.slow
async def test_reloads_create_no_reference_cycles(hosted: Hosted, backends: list[Backend]) -> None:
    """The worker runs no garbage collection, so objects that a reload replaced must be freed without it."""
    one, two = backends
    hosted.role.start(config(real_server(one), real_server(two)), None)
    timings = [replace(TIMING, delay_loop=pause * MILLISECOND) for pause in (10, 20, 30)]
    with leaves_no_garbage():
        for timing in timings:
            hosted.role.reload(config(real_server(one, timing), real_server(two)))
            await hosted.until(lambda: hosted.server(two).checkers[0].checked)
            hosted.role.reload(config(real_server(one)))
    await hosted.role.stop()


async def test_a_new_worker_takes_over_states_and_table(backends: list[Backend]) -> None:
    one, two = backends
    one.die()
    first = Hosted()
    first.role.start(config(real_server(one), real_server(two)), None)
    await first.until(lambda: not first.server(one).alive)
    reported: LvsSnapshot = first.snapshot()
    second = Hosted()
    second.ipvs.services = first.ipvs.services
    second.role.start(config(real_server(one), real_server(two)), reported)
    assert second.ipvs.applied == []
    assert not second.server(one).alive
    for host in (first, second):
        await host.role.stop()


async def test_only_a_handover_has_the_arguments_of_scripts(backends: list[Backend]) -> None:
    """The next worker finds the state of each check by them."""

    def scripted(*arguments: str) -> Config:
        timing = CheckTiming(warmup=100 * SECOND)
        checks = (MiscCheck(timing=timing, command=Command(("/bin/check", word)), timeout=SECOND) for word in arguments)
        return config(RealServer(endpoint=backends[0].endpoint, checkers=tuple(checks)))

    def targets(snapshot: LvsSnapshot) -> list[str]:
        return [check.target for check in snapshot.virtual_servers[0].real_servers[0].checkers]

    first, second = Hosted(), Hosted()
    first.role.start(scripted("one", "two"), None)
    first.role.freeze()
    handover = first.snapshot()
    assert targets(handover) == ["/bin/check one", "/bin/check two"]
    assert targets(first.snapshot()) == ["/bin/check", "/bin/check"]

    (virtual,) = handover.virtual_servers
    (server,) = virtual.real_servers
    failed = replace(server, checkers=(server.checkers[0], replace(server.checkers[1], up=False, checked=True)))
    second.role.start(scripted("two"), replace(handover, virtual_servers=(replace(virtual, real_servers=(failed,)),)))
    assert not second.server(backends[0]).alive
    for host in (first, second):
        await host.role.stop()


async def test_the_snapshot_has_the_kernels_counters(hosted: Hosted, backends: list[Backend]) -> None:
    hosted.role.start(config(real_server(backends[0])), None)
    hosted.ipvs.traffic[VIP, backends[0].endpoint] = Traffic(connections=7)
    assert hosted.server(backends[0]).traffic == Traffic(connections=7)
    await hosted.role.stop()


@pytest.mark.parametrize(
    ("leave", "flush", "left"),
    [
        (False, FlushOnStop.NO, {FOREIGN}),
        (False, FlushOnStop.SERVICES, {FOREIGN}),
        (False, FlushOnStop.ALL, set()),
        (True, FlushOnStop.NO, {FOREIGN, VIP}),
    ],
)
async def test_a_stop_removes_our_services(
    backends: list[Backend], leave: bool, flush: FlushOnStop, left: set[ServiceKey]
) -> None:
    hosted = Hosted(options=Options(dont_release_ipvs=leave))
    hosted.ipvs.services[FOREIGN] = (Service(key=FOREIGN, scheduler="lc"), {})
    hosted.role.start(config(real_server(backends[0]), lvs_flush_on_stop=flush), None)
    assert set(hosted.ipvs.services) == {FOREIGN, VIP}
    await hosted.role.stop()
    assert set(hosted.ipvs.services) == left


async def test_lvs_flush_empties_the_table_at_start(hosted: Hosted, backends: list[Backend]) -> None:
    hosted.ipvs.services[FOREIGN] = (Service(key=FOREIGN, scheduler="lc"), {})
    hosted.role.start(config(real_server(backends[0]), lvs_flush=True), None)
    assert set(hosted.ipvs.services) == {VIP}
    assert hosted.ipvs.applied[0] == Flush()
    await hosted.role.stop()


async def test_unknown_destinations_are_removed_and_logged(hosted: Hosted, backends: list[Backend]) -> None:
    stranger = Destination(endpoint=backends[1].endpoint, forwarding=Forwarding.NAT, weight=1)
    hosted.ipvs.services[VIP] = (Service(key=VIP, scheduler="rr"), {stranger.endpoint: stranger})
    hosted.role.start(config(real_server(backends[0])), None)
    assert hosted.pool == {backends[0].endpoint}
    assert any(f"Removing destination {stranger.endpoint} from VS" in text for text in hosted.texts)
    await hosted.role.stop()
    assert RemoveService(VIP) in hosted.ipvs.applied


async def test_servers_depend_on_bfd_sessions(hosted: Hosted, backends: list[Backend]) -> None:
    one, two = backends
    near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    hosted.session_lines = (far,)
    followed = RealServer(endpoint=one.endpoint, tracked_checks=(BfdCheck(name="B"),))
    session = BfdInstance(name="B", neighbor_ip=ip_address("192.0.2.9"))
    given = replace(config(followed, RealServer(endpoint=two.endpoint)), bfd_instances=(session,))
    hosted.role.start(given, None)
    assert hosted.pool == {one.endpoint, two.endpoint}, "up until the session says otherwise"
    near.send(json.dumps([("B", None, "not up yet")]).encode())
    near.send(json.dumps([("B", False, "no packet")]).encode())
    await hosted.until(lambda: hosted.pool == {two.endpoint})
    hosted.role.reload(given)
    assert hosted.pool == {two.endpoint}
    near.send(json.dumps([("B", True, "")]).encode())
    await hosted.until(lambda: hosted.pool == {one.endpoint, two.endpoint})
    asyncio.get_running_loop().remove_reader(far)
    near.close()
    far.close()
    await hosted.role.stop()


@pytest.mark.slow
async def test_a_failed_script_shows_its_error_line_and_begins_an_outage(hosted: Hosted, tmp_path: Path) -> None:
    script, broken, place = tmp_path / "check", tmp_path / "broken", Endpoint(ip_address("127.0.0.1"), 80)
    script.write_text(f"echo first >&2\necho NOT_SERVING >&2\ntest ! -e {broken}\n")
    broken.touch()
    check = MiscCheck(command=Command(("/bin/sh", str(script))), timing=TIMING, timeout=30 * SECOND)
    hosted.role.start(config(RealServer(endpoint=place, checkers=(check,))), None)

    def pool_states() -> list[str | None]:
        return [note.state for note in hosted.history if note.kind == "pool"]

    await hosted.until(lambda: pool_states() == ["DOWN"])
    (checker,) = hosted.server_at(place).checkers
    assert (checker.last_error, checker.stderr) == ("exited with status 1", "NOT_SERVING")
    assert [text for text in hosted.texts if "NOT_SERVING" in text] == [
        "Misc check for [[127.0.0.1]:tcp:80 VS [192.0.2.10]:tcp:80] by [/bin/sh] wrote: NOT_SERVING"
    ]
    assert "NOT_SERVING" not in repr(hosted.history)
    broken.unlink()
    await hosted.until(lambda: pool_states() == ["DOWN", "UP"])
    assert hosted.server_at(place).checkers[0].stderr == ""
    await hosted.role.stop()
