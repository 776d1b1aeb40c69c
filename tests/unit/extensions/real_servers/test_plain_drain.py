"""A plain `drain` keeps the last server of a pool, on simulated directors."""

from __future__ import annotations

import asyncio

import pytest

from pyvrrp.core.lvs.failed_servers import GONE, WITHOUT_WEIGHT
from pyvrrp.extensions.real_servers import ftp_sessions
from tests.unit.core.lvs.helpers.samples import Driver
from tests.unit.extensions.real_servers.helpers.simulated_site import VIP, A, B, SimulatedSite, pool

WEB = pool(A, B)
ON_EACH_DIRECTOR = pytest.mark.parametrize("where", [0, 1], ids=["master", "backup"])
PLAIN = {"unless_last": False}


@pytest.fixture
def play(monkeypatch: pytest.MonkeyPatch):
    """A decorator that plays a story at once. The story gets the site and its directors."""

    def with_site(text: str = WEB, **options: int):
        site = SimulatedSite(monkeypatch, text, **options)
        return lambda story: site.run(story(site, *site.directors))

    return with_site


@ON_EACH_DIRECTOR
@pytest.mark.parametrize("shares", [True, False])
@pytest.mark.parametrize("other", ["down", "drained"])
def test_the_last_server_needs_force(play, where: int, shares: bool, other: str) -> None:
    @play()
    async def _(site, *directors):
        director = directors[where]
        director.shares_drains = shares
        if other == "down":
            site.dead.add(B)
        else:
            assert (await site.drain(director, B, **PLAIN))[0] == 0
        await site.settle()
        status, said = await site.drain(director, A, **PLAIN)
        assert status == 1
        assert f"takes new connections: {B}:80 is {other}. Nothing was changed" in said
        assert "add --force" in said
        await site.settle()
        assert [each.waiting_orders() for each in directors] == [set(), set()]
        assert not site.emptied
        assert (await site.drain(director, A, force=True, **PLAIN))[0] == 0
        assert (A, 80) in director.drained()


@ON_EACH_DIRECTOR
@pytest.mark.parametrize(
    ("text", "dead", "status"),
    [
        pytest.param(pool(A), (), 0, id="single server"),
        pytest.param(WEB, (A, B), 0, id="all are down"),
        pytest.param(pool(A, B, lines="sorry_server 10.0.0.9 80"), (B,), 0, id="sorry server"),
        pytest.param(pool(A, B, lines=f"sorry_server {A} 80"), (B,), 1, id="it is the sorry server"),
        pytest.param(pool(A, B, lines="sorry_server 10.0.0.9 80") + pool(A, B, port=443), (B,), 1, id="second pool"),
    ],
)
def test_pools(play, where: int, text: str, dead: tuple[str, ...], status: int) -> None:
    @play(text)
    async def _(site, *directors):
        site.dead.update(dead)
        await site.settle()
        assert (await site.drain(directors[where], A, **PLAIN))[0] == status
        assert ((A, 80) in directors[where].drained()) is (status == 0)


@pytest.mark.parametrize(("blind", "status"), [(0, 1), (1, 0)], ids=["master", "backup"])
def test_the_view_of_the_master_counts(play, blind: int, status: int) -> None:
    @play()
    async def _(site, master, backup):
        site.directors[blind].unreachable.add(B)
        await site.settle()
        assert (await site.drain(backup, A, **PLAIN))[0] == status
        assert master.drained() == (set() if status else {(A, 80)})
        assert not site.emptied


@pytest.mark.parametrize("silence", ["link", "worker", "master's worker"])
def test_only_a_fact_refuses(play, silence: str) -> None:
    @play()
    async def _(site, master, backup):
        backup.is_connected = silence != "link"
        backup.answers, master.answers = silence != "worker", silence != "master's worker"
        await site.drain(backup, A, **PLAIN)
        assert backup.drained() == {(A, 80)}
        assert (await site.drain(backup, B, **PLAIN))[0] == 1, "it is the last one, whatever its health is"
        assert backup.drained() == {(A, 80)}


@pytest.mark.parametrize("seed", range(10))
def test_of_two_commands_at_once_one_is_refused(play, seed: int) -> None:
    @play(seed=seed)
    async def _(site, master, backup):
        results = await asyncio.gather(site.drain(master, A, **PLAIN), site.drain(backup, B, **PLAIN))
        await site.settle()
        assert sorted(status for status, _ in results) == [0, 1]
        assert master.drained() == backup.drained() == {(B if results[0][0] else A, 80)}


@pytest.mark.parametrize("is_repaired", [False, True])
def test_after_a_start_a_waiting_order_waits_for_the_checks(play, is_repaired: bool) -> None:
    @play()
    async def _(site, master, backup):
        site.dead.add(B)
        await site.settle()
        await site.drain(backup, A, force=True, **PLAIN)
        assert master.waiting_orders() == {f"{A}:80"}
        if is_repaired:
            site.dead.clear()
        # A new worker counts each server as up. Its first checks come later, and their success is no new status.
        run_checks, master.run_checks = master.run_checks, lambda: None
        master.driver = Driver(master.config, table={})
        master.shared.status_changed()
        await site.settle()
        assert master.serving() == {f"{VIP}:80": {A, B}}
        master.shared.status_changed = lambda: None
        master.run_checks = run_checks
        await site.settle()
        assert master.serving() == {f"{VIP}:80": {B if is_repaired else A}}


@ON_EACH_DIRECTOR
@pytest.mark.parametrize("unless_last", [False, True])
def test_a_scheduler_that_would_refuse_clients_needs_force(play, where: int, unless_last: bool) -> None:
    @play(WEB + pool(A, B, port=443, lines="lb_algo dh"))
    async def _(site, *directors):
        status, said = await site.drain(directors[where], A, unless_last=unless_last)
        assert status == 1
        assert f"{VIP}:443 uses lb_algo dh" in said
        assert ("replace --unless-last with --force" if unless_last else "add --force") in said
        await site.settle()
        assert [director.drained() for director in directors] == [set(), set()]
        assert (await site.drain(directors[where], f"{A}:80", unless_last=unless_last))[0] == 0
        assert (await site.drain(directors[where], A, force=True, **PLAIN))[0] == 0
        assert directors[where].drained() == {(A, 80), (A, 443)}
        assert (await site.drain(directors[where], A, **PLAIN))[0] == 0, "a repeat changes nothing"


@pytest.mark.parametrize(
    ("port", "lines", "module_ports", "sysctl", "status", "warns"),
    [
        (21, "", {21}, GONE, 1, True),
        (2121, "persistence_timeout 60", {21, 2121}, GONE, 1, True),
        (21, "", {21}, WITHOUT_WEIGHT, 0, False),
        (21, "", set(), GONE, 0, False),
        (80, "", {21}, GONE, 0, False),
        (21, "lb_kind DR", {21}, GONE, 0, False),
        (21, "persistence_timeout 60", {21}, GONE, 0, False),
        (21, "lb_kind DR\npersistence_timeout 60", set(), WITHOUT_WEIGHT, 0, True),
    ],
)
def test_no_drain_breaks_ftp_transfers_silently(
    play,
    monkeypatch: pytest.MonkeyPatch,
    port: int,
    lines: str,
    module_ports: set,
    sysctl: str,
    status: int,
    warns: bool,
) -> None:
    monkeypatch.setattr(ftp_sessions, "_read_module_ports", lambda: module_ports)
    monkeypatch.setattr(ftp_sessions, "_is_on", lambda setting: setting == sysctl)

    @play(pool(A, B, port=port, lines=lines))
    async def _(site, master, backup):
        result, said = await site.drain(master, A, **PLAIN)
        assert (result, bool(master.drained())) == (status, not status)
        assert ("is an FTP service" in said) is warns
        result, said = await site.drain(master, A, force=True, **PLAIN)
        assert (result, "is an FTP service" in said) == (0, warns)


def test_a_single_server_needs_no_force_with_dh(play) -> None:
    @play(pool(A, lines="lb_algo dh"))
    async def _(site, master, backup):
        assert (await site.drain(master, A, **PLAIN))[0] == 0
