"""`drain --unless-last`, and the other decisions of a deployment, on simulated directors."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from pyvrrp.core.lvs.messages import CheckFinished
from pyvrrp.core.notes import Level
from pyvrrp.extensions.real_servers.drains import saved
from pyvrrp.observe.control import RefusedError
from tests.unit.config.helpers.files import loaded
from tests.unit.extensions.real_servers.helpers.simulated_site import (
    VIP,
    A,
    B,
    C,
    SimulatedSite,
    SimulatedSupervisor,
    pool,
)

WEB = pool(A, B)
ANNOUNCED = pool(A, B, vip="198.51.100.10", lines="announce dev lo")
ON_EACH_DIRECTOR = pytest.mark.parametrize("where", [0, 1], ids=["master", "backup"])


@pytest.fixture
def play(monkeypatch: pytest.MonkeyPatch):
    """A decorator that plays a story at once. The story gets the site and its directors."""

    def with_site(text: str = WEB, **options: int):
        site = SimulatedSite(monkeypatch, text, **options)
        return lambda story: site.run(story(site, *site.directors))

    return with_site


def assert_drained(site: SimulatedSite, *drains: tuple[str, int]) -> None:
    for director in site.directors:
        assert director.drained() == set(drains), director.address
        assert director.waiting_orders() == set(), director.address


def skip_the_question(director: SimulatedSupervisor) -> None:
    """Like release 0.10.0, it says nothing about a drain before it gets the order."""
    answer = director.shared.queries._answer
    director.shared.queries._answer = lambda query: answer(replace(query, unless_last=False))


@ON_EACH_DIRECTOR
def test_the_last_server_stays_and_the_others_are_named(play, where: int) -> None:
    @play(pool(A, B, C) + pool(A, C, port=443).replace(C, "10.0.0.4"))
    async def _(site, *directors):
        await site.drain(directors[0], C)
        site.dead.add(B)
        await site.settle()
        orders, events = directors[where].shared.orders, directors[where].history.note.call_count
        began = site.micros()
        status, said = await site.drain(directors[where], A, wait=20)
        assert status == 1
        assert 20 <= (site.micros() - began) / 1e6 < 22
        assert f"cannot drain {A} after 20s: " in said
        assert f"takes new connections: {B}:80 is down and {C}:80 is drained. Nothing was changed" in said
        assert said.count("Waiting to drain") == 1
        assert directors[where].shared.orders == orders
        assert directors[where].history.note.call_count == events
        assert_drained(site, (C, 80))


@ON_EACH_DIRECTOR
def test_it_drains_when_another_server_is_back(play, where: int) -> None:
    @play()
    async def _(site, *directors):
        site.dead.add(B)
        await site.settle()
        asyncio.get_running_loop().call_later(5, site.dead.clear)
        status, said = await site.drain(directors[where], A, wait=20)
        assert status == 0, said
        await site.settle()
        assert_drained(site, (A, 80))
        (event,) = directors[where].history.note.call_args_list
        assert event.args[2] == f"pyvrrp drain {A} --unless-last"


@ON_EACH_DIRECTOR
@pytest.mark.parametrize(
    ("text", "dead", "drained"),
    [
        (WEB + pool(A, port=8080), (), None),
        (pool(A).replace("real_server", f"real_server {A} 81 {{\n}}\nreal_server"), (), None),
        (WEB, (A, B), None),
        (WEB, (A,), B),
        (WEB, (B,), A),
        (pool(A, B, lines="fail_open"), (A, B), None),
    ],
    ids=["alone in a pool", "two ports of one machine", "all down", "down", "drained already", "fail_open has another"],
)
def test_a_repair_is_possible(play, where: int, text: str, dead: tuple[str, ...], drained: str | None) -> None:
    @play(text)
    async def _(site, *directors):
        if drained:
            await site.drain(directors[0], drained)
        site.dead.update(dead)
        await site.settle()
        status, said = await site.drain(directors[where], A, wait=3)
        assert status == 0, said
        assert ("was drained already" in said) == (drained == A)
        for director in directors:
            assert all(A not in machines for machines in director.serving().values())
            assert director.waiting_orders() == set()


@ON_EACH_DIRECTOR
@pytest.mark.parametrize("dead", [(A, B), (B,)], ids=["it is used although down", "it would prevent fail_open"])
def test_fail_open_keeps_its_last_server(play, where: int, dead: tuple[str, ...]) -> None:
    @play(pool(A, B, lines="fail_open"))
    async def _(site, *directors):
        if A in dead:
            await site.drain(directors[0], B)
        site.dead.update(dead)
        await site.settle()
        assert (await site.drain(directors[where], A))[0] == 1
        assert directors[0].serving() == {f"{VIP}:80": {A}}


def test_a_server_with_weight_0_is_no_replacement(play) -> None:
    @play(WEB.replace(f"{B} 80 {{", f"{B} 80 {{\nweight 0"))
    async def _(site, master, backup):
        assert f"{B}:80 has weight 0" in (await site.drain(master, A))[1]
        assert_drained(site)


def test_a_weight_of_0_from_a_check_counts_too(play) -> None:
    script = 'MISC_CHECK {\nmisc_path "/bin/true"\nmisc_dynamic\n}\n'

    @play(pool(A, B, check="").replace(f"{B} 80 {{\n", f"{B} 80 {{\n{script}"), directors=1)
    async def _(site, director):
        driver = director.driver
        check = driver.next_check()
        driver.handle(CheckFinished(driver.at, check.id, None, status=2))
        assert director.serving() == {f"{VIP}:80": {A}}
        assert f"{B}:80 has weight 0" in (await site.drain(director, A))[1]


def test_a_server_that_has_its_weight_only_from_a_check_counts(play) -> None:
    script = 'weight 0\nMISC_CHECK {\nmisc_path "/bin/true"\nmisc_dynamic\n}\n'

    @play(pool(A, B, check="").replace(f"{B} 80 {{\n", f"{B} 80 {{\n{script}"), directors=1)
    async def _(site, director):
        driver = director.driver
        assert f"{B}:80 has weight 0" in (await site.drain(director, A))[1]
        check = driver.next_check()
        driver.handle(CheckFinished(driver.at, check.id, None, status=7))
        await site.drain(director, A, unless_last=False)
        assert director.serving() == {f"{VIP}:80": {B}}
        assert f"{A}:80 is drained" in (await site.drain(director, B))[1]
        await site.undrain(director, A)
        assert (await site.drain(director, A))[0] == 0


def test_the_orders_for_the_ports_of_the_only_machine_can_arrive_apart(play) -> None:
    @play(pool(A).replace("real_server", f"real_server {A} 81 {{\n}}\nreal_server"))
    async def _(site, master, backup):
        backup.is_connected = False
        await site.drain(master, A)
        messages = {topic: text for topic, text in master.published.items() if text}
        assert len(messages) == 2
        for topic, text in messages.items():
            backup.listeners[topic](master.address, text)
            await site.settle()
        assert backup.serving() == {f"{VIP}:80": set()}
        assert backup.waiting_orders() == set()


def test_only_the_pools_of_from_count(play) -> None:
    @play(WEB + pool(A, C, port=443))
    async def _(site, master, backup):
        await site.drain(master, C)
        assert (await site.drain(backup, A, limit=f"{VIP}:443"))[0] == 1
        assert (await site.drain(backup, A, limit=f"{VIP}:80"))[0] == 0
        assert_drained(site, (A, 80), (C, 443))


@ON_EACH_DIRECTOR
@pytest.mark.parametrize(("blind", "expected"), [(0, 1), (1, 0)], ids=["down for the master", "down for the backup"])
def test_the_view_of_the_master_counts(play, where: int, blind: int, expected: int) -> None:
    @play()
    async def _(site, *directors):
        directors[blind].unreachable.add(B)
        await site.settle()
        assert (await site.drain(directors[where], A, wait=3))[0] == expected
        assert directors[0].drained() == (set() if expected else {(A, 80)})
        assert directors[1].drained() == set(), "the backup keeps the only server that it reaches"


@pytest.mark.parametrize("places", [(0, 0), (0, 1), (1, 1), (1, 2)])
@pytest.mark.parametrize("seed", range(3))
def test_of_two_jobs_at_once_one_passes(play, places: tuple[int, int], seed: int) -> None:
    @play(WEB + pool(A, B, C, port=443), directors=3, seed=seed)
    async def _(site, *directors):
        results = await asyncio.gather(site.drain(directors[places[0]], A), site.drain(directors[places[1]], B))
        assert sorted(status for status, _ in results) == [0, 1], results
        winner = A if results[0][0] == 0 else B
        await site.settle()
        assert_drained(site, (winner, 80), (winner, 443))
        assert site.emptied == []


def test_two_jobs_without_share_drains(play) -> None:
    @play(directors=1)
    async def _(site, director):
        director.shares_drains = False
        results = await asyncio.gather(site.drain(director, A), site.drain(director, B))
        assert sorted(status for status, _ in results) == [0, 1]
        assert len(director.drained()) == 1


def test_each_master_judges_its_own_pools(play) -> None:
    @play(WEB + pool(A, B, port=443, vip="192.0.2.11"))
    async def _(site, first, second):
        site.masters["192.0.2.11"] = second
        second.unreachable.add(B)
        await site.settle()
        for director in (first, second):
            status, said = await site.drain(director, A)
            assert status == 1
            assert "last server of [192.0.2.11]:tcp:443" in said
        assert_drained(site)


@pytest.mark.parametrize("earlier", [None, f"{VIP}:8080"], ids=["not drained", "drained in another pool"])
def test_an_order_that_the_master_refuses_is_taken_back(play, earlier: str | None) -> None:
    text = (
        (WEB + pool(A, C, port=443) + pool(A, C, port=8080))
        .replace(f"{A} 443", f"{A} 80")
        .replace(f"{A} 8080", f"{A} 80")
    )

    @play(text, directors=3)
    async def _(site, master, backup, third):
        skip_the_question(master)
        if earlier:
            assert (await site.drain(backup, A, limit=earlier))[0] == 0
        master.unreachable.add(B)
        await site.settle()
        status, said = await site.drain(backup, A)
        assert status == 1
        assert f"the master {master.address} has refused the order" in said
        expected = [(A, 8080)] if earlier else []
        assert_drained(site, *expected)
        master.unreachable.clear()
        await site.settle()
        assert_drained(site, *expected)


def test_an_order_that_the_master_does_not_confirm_is_taken_back(play) -> None:
    @play()
    async def _(site, master, backup):
        backup.history.note.side_effect = lambda *_: setattr(master, "is_connected", False)
        status, said = await site.drain(backup, A)
        assert (status, "has not confirmed the order" in said) == (1, True)
        site.connect(master)
        await site.settle()
        assert_drained(site)


def delay_orders(director: SimulatedSupervisor, seconds: float) -> None:
    """It answers questions, but applies no order for this time, as if its disk hung."""
    director.overrides.is_unread = True
    asyncio.get_running_loop().call_later(seconds, setattr, director.overrides, "is_unread", False)


def test_taking_an_order_back_keeps_the_drain_of_a_later_command(play) -> None:
    @play()
    async def _(site, master, backup):
        delay_orders(master, 40)
        first = asyncio.create_task(site.drain(backup, A))
        await asyncio.sleep(10)
        assert (await site.drain(backup, A, unless_last=False))[0] == 0
        status, said = await first
        assert (status, "has not confirmed the order" in said) == (1, True)
        await asyncio.sleep(20)
        assert_drained(site, (A, 80))


@pytest.mark.parametrize("workers_answer", [True, False], ids=["Ctrl-C", "the daemon stops"])
def test_an_interrupted_command_takes_its_order_back(play, workers_answer: bool) -> None:
    @play(directors=3)
    async def _(site, master, backup, third):
        async def save_and_hang(command: str, value: object) -> None:
            backup.overrides.save(command, value)
            await asyncio.sleep(3600)

        delay_orders(master, 20)
        command = asyncio.create_task(backup.command("drain", {"server": A, "unless-last": True}))
        await asyncio.sleep(10)
        assert third.drained() == {(A, 80)}
        if not workers_answer:
            backup.override = save_and_hang
        command.cancel()
        await asyncio.wait([command], timeout=2)
        assert command.cancelled()
        if not workers_answer:
            backup.reload(backup.loaded)  # as at its next start
        await asyncio.sleep(20)
        assert_drained(site)


@ON_EACH_DIRECTOR
def test_with_announce_each_director_is_asked_first(play, where: int) -> None:
    @play(ANNOUNCED)
    async def _(site, *directors):
        here, other = directors[where], directors[1 - where]
        other.unreachable.add(B)
        await site.settle()
        status, said = await site.drain(here, A, wait=60)
        assert status == 1
        assert f"{other.address}, it is the last server" in said
        assert here.shared.orders == (), "no attempt has drained the server"
        other.unreachable.clear()
        await site.settle()
        began = site.micros()
        assert (await site.drain(here, A))[0] == 0
        assert site.micros() - began < 3e6, "it waits for no timeout"
        assert_drained(site, (A, 80))


def test_with_announce_a_director_that_cannot_be_asked_can_refuse_the_order(play) -> None:
    @play(ANNOUNCED)
    async def _(site, here, other):
        skip_the_question(other)
        other.unreachable.add(B)
        await site.settle()
        status, said = await site.drain(here, A)
        assert status == 1
        assert f"{other.address} has refused the order" in said
        assert_drained(site)


@pytest.mark.parametrize(
    ("fault", "reason"), [("is_connected", "does not answer this"), ("answers", "does not answer")]
)
@ON_EACH_DIRECTOR
def test_nothing_is_drained_without_the_view_of_the_master(play, fault: str, reason: str, where: int) -> None:
    @play()
    async def _(site, *directors):
        setattr(directors[0], fault, False)
        status, said = await site.drain(directors[where], A)
        is_decided = (fault, where) == ("is_connected", 0)
        assert status == (0 if is_decided else 1)
        assert is_decided or reason in said
        assert directors[where].drained() == ({(A, 80)} if is_decided else set())


def test_a_director_that_returns_later_keeps_its_last_undrained_server(play) -> None:
    @play()
    async def _(site, master, backup):
        backup.is_connected = False
        site.dead.add(A)
        await site.settle()
        await site.drain(backup, B, unless_last=False, force=True)
        await site.drain(master, A)
        site.connect(backup)
        await site.settle()
        assert backup.drained() == {(B, 80)}


def test_force_empties_a_pool(play) -> None:
    @play()
    async def _(site, master, backup):
        await site.drain(master, A, unless_last=False)
        status, said = await site.drain(master, B, wait=5, unless_last=False, force=True)
        assert (status, master.serving()) == (0, {f"{VIP}:80": set()})
        assert f"{VIP}:80 has no other server that takes new connections" in said


def test_a_wrong_name_is_not_retried(play) -> None:
    @play()
    async def _(site, master, backup):
        began = site.micros()
        status, said = await site.drain(backup, C, wait=60)
        assert (status, site.micros()) == (1, began)
        assert f"there is no real server {C}" in said
        with pytest.raises(RefusedError, match="cannot be combined"):
            await master.command("drain", {"director": True, "unless-last": True})
        with pytest.raises(RefusedError, match="cannot be combined"):
            await master.command("drain", {"server": A, "force": True, "unless-last": True})


@pytest.mark.parametrize("error", [-3600, 3600], ids=["behind", "ahead"])
def test_the_later_command_wins_although_a_clock_is_wrong(play, monkeypatch: pytest.MonkeyPatch, error: int) -> None:
    @play()
    async def _(site, master, backup):
        for director, command, expected in [
            (master, site.drain, [(A, 80)]),
            (backup, site.undrain, []),
            (master, site.drain, [(A, 80)]),
        ]:
            offset = 86400 + (error if director is backup else 0)
            monkeypatch.setattr("time.time_ns", lambda offset=offset: site.micros() * 1000 + offset * 10**9)
            assert (await command(director, A))[0] == 0
            await site.settle()
            assert_drained(site, *expected)


# `--wait` on a backup, and the confirmations


def test_a_silent_master_does_not_mean_that_there_are_no_connections(play) -> None:
    @play()
    async def _(site, master, backup):
        master.is_connected = False
        status, said = await site.drain(backup, A, wait=10, unless_last=False)
        assert status == 1
        assert f"cannot count the clients of {A}: the master of {VIP} does not answer this director" in said


def test_the_refusal_and_the_report_of_the_master_count(play) -> None:
    @play()
    async def _(site, master, backup):
        master.unreachable.add(B)
        await site.settle()
        status, said = await site.drain(backup, A, wait=3, unless_last=False, force=True)
        assert status == 1
        assert f"not confirmed by {master.address}: {A}:80 is not drained there, because it is the last" in said
        assert f"{A} is not drained in [{VIP}]:tcp:80 on the master {master.address}" in said


def test_an_order_for_a_missing_pool_waits_for_the_reload(play) -> None:
    both = loaded(WEB + pool(A, B, vip="192.0.2.11")).config

    @play()
    async def _(site, master, backup):
        master.reload(both)
        _, said = await site.drain(master, A, limit="192.0.2.11", unless_last=False)
        assert "because the configuration does not have this server in that virtual server" in said
        backup.reload(both)
        await site.settle()
        assert saved(backup) == saved(master) == {f"{A}:80": ["192.0.2.11"]}


# Reloads


def test_a_drain_from_a_vip_covers_its_new_pool_on_all_directors(play) -> None:
    more = loaded(WEB + pool(A, B, port=81).replace(f"{A} 81", f"{A} 80")).config

    @play(directors=3)
    async def _(site, master, backup, away):
        away.is_connected = False
        await site.drain(master, A, limit=VIP)
        for director in site.directors:
            director.reload(more)
        site.connect(away)
        await site.settle()
        assert_drained(site, (A, 80), (A, 81))


def test_after_a_change_of_the_port_the_same_command_shares_the_drain_again(play) -> None:
    """The reference states this limit."""
    changed = loaded(WEB.replace(f"{A} 80", f"{A} 8080")).config

    @play()
    async def _(site, master, away):
        away.is_connected = False
        await site.drain(master, A)
        for director in site.directors:
            director.reload(changed)
        site.connect(away)
        await site.settle()
        assert (master.drained(), away.drained()) == ({(A, 80)}, set())
        await site.drain(master, A)
        assert_drained(site, (A, 80))


def test_a_new_director_does_not_warn_of_a_server_that_was_removed(play) -> None:
    @play(pool(A, B, C))
    async def _(site, master, new):
        new.is_connected = False
        await site.drain(master, C)
        for director in site.directors:
            director.reload(loaded(WEB).config)
        site.connect(new)
        await site.settle()
        assert new.shared.reports == {"drain_orders": ()}
        assert [level for level, _ in new.logged] == [Level.INFO]
        await site.undrain(new, C)
        assert saved(master) == {}
