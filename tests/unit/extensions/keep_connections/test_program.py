"""The order in which the helper of `keep_connections` changes its role, the uplink and its privileges."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.extensions.keep_connections import program
from pyvrrp.extensions.link.helper_settings import PoolSettings, ResetSettings, start_requirements
from pyvrrp.runtime.traits import traits_of
from pyvrrp.supervision.processes.workers import Workers


@dataclass
class Task:
    is_master: bool
    dhcp_address: str | None = None
    messages: tuple = ()
    instance: str = "web"
    is_balancer: bool = False
    has_mixed_families: bool = False
    held_addresses: tuple = ()
    binding_pools: tuple = ()
    resets: ResetSettings | None = None
    pools: PoolSettings | None = None


@pytest.fixture
def play(monkeypatch):
    """Runs the helper with some tasks, and returns its steps after each task and at its end."""
    steps = []

    class Role:
        was_master = False

        def __init__(self, *arguments, **options):
            steps[-1].append(type(self).__name__)

        def hold(self, vips):
            steps[-1].extend(vips)

        def use_pools(self, pools):
            steps[-1].extend(pools)

        async def send_last_changes(self):
            steps[-1].append("last copies")

        async def stop(self, *, taken_over):
            steps[-1].append("keep copies" if taken_over else "stop")
            return {}

    def step(name):
        return AsyncMock(side_effect=lambda *_: steps[-1].append(name))

    def uplink(address, *_):
        return Mock(
            address=address, take=lambda _: steps[-1].append("take"), release=step("release"), remove=step("remove")
        )

    for name in ("Master", "Backup"):
        monkeypatch.setattr(program, name, type(name, (Role,), {}))
    for name in (
        "SupervisorReports",
        "Messages",
        "Conntrack",
        "stop_daemon",
        "stop_stream",
        "create_tracker",
        "become_nobody",
    ):
        monkeypatch.setattr(program, name, Mock())
    monkeypatch.setattr(program, "SavedSettings", lambda suffix: Mock(entries={}, adopt=dict))
    monkeypatch.setattr("pyvrrp.extensions.dhcp.internet.Internet", uplink)
    resets = Mock(configure=lambda settings: steps[-1].append("list"), stop=step("close sockets"))
    monkeypatch.setattr("pyvrrp.extensions.resets.runner.ResetRunner", lambda *_: resets)
    pools = Mock(configure=lambda _: steps[-1].append("new pools"), close=lambda: steps[-1].append("leave pools"))
    monkeypatch.setattr("pyvrrp.extensions.resets.pool_runner.PoolRunner", lambda *_: pools)
    monkeypatch.setattr("pyvrrp.extensions.dhcp.uplink.restore", lambda _: steps[-1].append("restore"))

    async def play(*tasks):
        async def frames():
            for number in range(len(tasks)):
                steps.append([])
                yield str(number)
            steps.append([])

        monkeypatch.setattr(program, "frames", frames)
        monkeypatch.setattr(program, "from_json", lambda _, number, lenient: tasks[number])
        await program._main()
        return steps

    return play


async def test_the_uplink_comes_first_at_a_takeover_and_goes_last(play) -> None:
    assert await play(Task(False, "eth1"), Task(True, "eth1"), Task(False, "eth1")) == [
        ["release", "Backup"],
        ["take", "keep copies", "Master"],
        ["stop", "release", "Backup"],
        ["remove", "restore", "stop"],
    ]


async def test_the_copies_and_the_uplink_do_not_wait_for_the_resets_at_a_stop(play) -> None:
    """The resets wait for the takeover. A copy that arrived after it would come too late for the next packet."""
    steps = await play(Task(True, "eth1", resets=ResetSettings()))
    assert steps[-1] == ["last copies", "remove", "restore", "close sockets", "stop"]


async def test_the_next_master_gets_the_last_list_before_the_link_closes(play) -> None:
    steps = await play(Task(True, resets=ResetSettings()), Task(False, resets=ResetSettings()))
    assert steps[1] == ["list", "stop", "Backup"]


async def test_only_a_master_watches_the_pools_and_a_drain_does_not_restart_it(play) -> None:
    roles = ((True, ()), (True, ("10.0.0.1",)), (False, ()))
    tasks = (Task(is_master, is_balancer=True, pools=PoolSettings(drained=drained)) for is_master, drained in roles)
    assert await play(*tasks) == [["Master"], ["new pools"], ["leave pools", "stop", "Backup"], ["stop"]]
    program.become_nobody.assert_called_once_with("CAP_NET_ADMIN", "CAP_NET_BIND_SERVICE", "CAP_NET_RAW")


async def test_the_checkers_stop_after_the_last_connections_are_copied(monkeypatch: pytest.MonkeyPatch) -> None:
    """With expire_nodest_conn, IPVS drops the connections when that worker removes their servers."""
    for name in ("SpareDescriptors", "SessionLines", "SharedStarter"):
        monkeypatch.setattr(f"pyvrrp.supervision.processes.workers.{name}", Mock())
    workers = Workers(Mock(), {}, Mock(), Mock(), Mock(), fail=Mock(), mail=Mock(), changed=Mock())
    running = {
        role: Mock(role=role, traits=traits_of(role), state=Mock(configs=()))
        for role in ("checkers", "vrrp", "connections")
    }
    workers._workers.update(running)
    stop = asyncio.create_task(workers.stop())
    await asyncio.sleep(0)
    assert [role for role, worker in running.items() if worker.stop.called] == ["vrrp", "connections"]
    workers.ended(running["connections"])
    assert running["checkers"].stop.called
    stop.cancel()


async def test_a_backup_learns_of_a_held_vip_without_a_restart(play) -> None:
    assert await play(Task(False), Task(False, held_addresses=("192.0.2.11",))) == [
        ["Backup"],
        ["192.0.2.11"],
        ["stop"],
    ]


async def test_a_backup_learns_of_new_pools_without_a_restart(play) -> None:
    assert await play(Task(False), Task(False, binding_pools=("pool",))) == [["Backup"], ["pool"], ["stop"]]


async def test_a_new_message_does_not_restart_the_role(play) -> None:
    assert await play(Task(True), Task(True, messages=(("status", "new"),))) == [
        ["Master"],
        [],
        ["last copies", "stop"],
    ]
    program.Messages().publish.assert_called_with({"status": "new"})


async def test_an_edited_uplink_replaces_the_old_one(play) -> None:
    steps = await play(Task(True, "eth1"), Task(True, "eth2"))
    assert steps[1][:2] == ["remove", "take"]


@pytest.mark.parametrize(("uplink", "more"), [(None, ()), ("eth1", ("CAP_NET_RAW",))])
async def test_the_dhcp_client_keeps_raw_sockets(play, uplink, more) -> None:
    await play(Task(False, uplink), Task(True, uplink))
    program.become_nobody.assert_called_once_with("CAP_NET_ADMIN", "CAP_NET_BIND_SERVICE", *more)


@pytest.mark.parametrize(
    ("task", "step"),
    [
        (Task(True, is_balancer=True, pools=PoolSettings()), "leave pools"),
        (Task(True, resets=ResetSettings()), "close sockets"),
        (Task(True, "eth1"), "remove"),
    ],
)
async def test_a_helper_that_first_cleans_up_can_do_the_task_that_follows(play, monkeypatch, task, step) -> None:
    """A killed daemon has left the first task, perhaps with another configuration."""
    monkeypatch.setattr(program, "expected_requirements", start_requirements(task))
    assert step in (await play(Task(False), task))[-1]
    program.become_nobody.assert_called_once_with("CAP_NET_ADMIN", "CAP_NET_BIND_SERVICE", "CAP_NET_RAW")


async def test_the_last_list_for_resets_leaves_before_the_link_closes(play) -> None:
    held, testing = ResetSettings(held=("192.0.2.11",)), ResetSettings(held=("192.0.2.11",), is_testing=True)
    steps = await play(Task(True, resets=held), Task(True, resets=testing), Task(False, resets=ResetSettings()))
    assert steps == [["list", "Master"], ["list"], ["list", "stop", "Backup"], ["close sockets", "stop"]]
    program.become_nobody.assert_called_once_with("CAP_NET_ADMIN", "CAP_NET_BIND_SERVICE", "CAP_NET_RAW")


async def test_a_master_keeps_its_ipvs_connections_across_a_reload(play) -> None:
    await play(Task(True, is_balancer=True), Task(True, instance="renamed", is_balancer=True))
    assert (program.create_tracker.call_count, program.create_tracker.return_value.close.call_count) == (1, 1)
