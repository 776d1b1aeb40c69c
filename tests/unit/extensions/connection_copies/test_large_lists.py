"""Long and incomplete lists of IPVS connections, on their way from a master to a backup. The clock is simulated."""

from __future__ import annotations

import asyncio
from ipaddress import ip_address
from itertools import pairwise
from unittest.mock import ANY

import pytest

from pyvrrp.config import load
from pyvrrp.extensions.connection_copies import backup, feed
from pyvrrp.extensions.connection_copies.feed import Feed
from pyvrrp.extensions.connection_copies.moving import COPY_TIMEOUT_SECONDS
from pyvrrp.extensions.connection_copies.open_connections import OpenConnections
from pyvrrp.extensions.link.director_link import RefusedError
from pyvrrp.extensions.link.helper_settings import has_mixed_families
from pyvrrp.wire import ipvs_connections as ipvs
from pyvrrp.wire.connections import Connection, FourTuple, Kind, encode, frames, key, records
from tests.unit.config.helpers.files import source
from tests.unit.extensions.connection_copies.helpers.simulated_backup import COMPLETE, PARTIAL, Follower
from tests.unit.extensions.connection_copies.helpers.simulated_ipvs import IPV4, IPV6, mark_template, record, row

WAY = FourTuple(bytes((192, 0, 2, 1)), bytes((192, 0, 2, 2)), 1024, 80)
TRACKED = encode(Connection(6, 0, 0, WAY, WAY, 3, (0, 0), 0))


class Link:
    def __init__(self) -> None:
        self.copies: set[bytes] = set()

    def send(self, frame: bytes) -> None:
        self.last, found = records(frame)
        self.copies = self.copies - set(found) if self.last is Kind.ENDED else self.copies | set(found)


def table(count: int) -> OpenConnections:
    connections = OpenConnections()
    for client in range(count):
        connections.add(record(client), 0, 900)
    connections.take_changes()
    return connections


def test_changes_overtake_a_long_first_list(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(feed, "_BATCH", 2)
    link, connections = Link(), table(4)
    sender = Feed(link, [], connections)
    sender.send_backlog()
    sender.send_heartbeat(is_complete=True)
    assert link.last is Kind.PARTIAL
    connections.end(record(3))
    connections.add(record(9), 0, 900)
    sender.send(*connections.take_changes())
    assert record(9) in link.copies
    sender.send_backlog()
    sender.send_heartbeat(is_complete=True)
    assert link.last is Kind.COMPLETE
    assert link.copies == set(map(record, (0, 1, 2, 9)))


async def test_copies_are_renewed_for_as_long_as_the_list_is_partial(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup, "_RENEWALS_PER_HEARTBEAT", 1)
    old = list(map(record, range(80)))  # as many steps as the largest list needs
    follower = Follower(monkeypatch, [*old, TRACKED])
    await follower.follow(*[PARTIAL] * 3 * COPY_TIMEOUT_SECONDS)
    assert list(follower.copies.values()) == old
    gaps = [end - start for copy in old for start, end in pairwise([0, *follower.written[copy], follower.now])]
    assert max(gaps) < COPY_TIMEOUT_SECONDS / 2
    assert len(follower.states) == 3 * COPY_TIMEOUT_SECONDS
    assert follower.states[-1].at is None
    assert follower.states[-1].text == "80 copied from 127.0.0.1; the master has not sent all IPVS connections yet"


async def test_a_complete_list_ends_the_other_copies(monkeypatch: pytest.MonkeyPatch) -> None:
    follower = Follower(monkeypatch, [record(1), record(2)])
    await follower.follow(PARTIAL, *frames(Kind.PRESENT, [record(1)]), COMPLETE)
    assert follower.states[-1].text == "1 copied from 127.0.0.1"
    assert ipvs.ended(record(2)) in follower.written


async def test_a_connection_that_ends_during_a_takeover_becomes_inactive(monkeypatch: pytest.MonkeyPatch) -> None:
    """It is no longer among the copies, so the takeover would miss it in a table that is too large to be listed."""
    follower, copies = Follower(monkeypatch, []), [record(1), record(1, port=0)]
    await follower.follow(*frames(Kind.PRESENT, copies))
    follower.written.clear()
    follower._role._has_taken_over = True
    await follower.follow(*frames(Kind.ENDED, copies))
    assert list(follower.written) == [ipvs.uncertain(row(1).split())]


@pytest.mark.parametrize("prefix", [IPV4, IPV6])
@pytest.mark.parametrize("order", ["end first", "end last", "complete list", "partial list"])
async def test_a_template_gets_its_new_server(monkeypatch: pytest.MonkeyPatch, prefix: str, order: str) -> None:
    old, new = (record(1, port=0, server=server, prefix=prefix) for server in (21, 22))
    (end,), (add,) = frames(Kind.ENDED, [old]), frames(Kind.PRESENT, [new])
    follower = Follower(monkeypatch, [])
    await follower.follow(*frames(Kind.PRESENT, [old]), COMPLETE)
    changes = {"end first": [end, add], "end last": [add, PARTIAL, PARTIAL, end]}.get(order, [add])
    await follower.follow(*changes, *3 * [COMPLETE if order == "complete list" else PARTIAL])
    assert follower.kernel.records(follower.now) == [new]


async def test_a_template_from_before_a_restart_gets_its_new_server(monkeypatch: pytest.MonkeyPatch) -> None:
    follower, new = Follower(monkeypatch, []), record(1, port=0, server=22)
    follower.kernel.add([record(1, port=0)], 0)
    follower.can_list = True
    await follower.follow(*frames(Kind.PRESENT, [new]), *3 * [COMPLETE])
    assert follower.kernel.records(follower.now) == [new]


async def test_a_former_master_detaches_the_connections_of_an_old_template(monkeypatch: pytest.MonkeyPatch) -> None:
    """A template does not expire while it has local connections."""
    follower, old = Follower(monkeypatch, []), record(1, port=0)
    follower.kernel.add([old], 0)
    follower.can_list = True
    await follower.follow(*frames(Kind.PRESENT, [record(1, port=0, server=22)]), COMPLETE)
    follower.receiver.detach.assert_called_once_with([ipvs.ended(old)], set(), ANY)


@pytest.mark.parametrize("prefix", [IPV4, IPV6])
def test_only_the_connections_of_the_same_service_are_detached(prefix: str) -> None:
    own = row(1, "ESTABLISHED LOCAL", prefix=prefix)
    rows = [own, own.replace(b"0A 0050", b"0A 01BB"), own.replace(b"0A 0050", b"0B 0050")]
    all_ports = ipvs.encode(row(1, port=0, prefix=prefix).replace(b"0050", b"0000").split(), {})
    for count, template in enumerate((record(1, port=0, prefix=prefix), all_ports, mark_template(21, prefix)), 1):
        assert [line for line in rows if any(ipvs.detached([line.split()], [template], {}))] == rows[:count]


@pytest.mark.parametrize("prefix", [IPV4, IPV6])
@pytest.mark.parametrize("kind", ["connection", "template", "mark"])
async def test_the_entries_of_a_held_vip_stay(monkeypatch: pytest.MonkeyPatch, prefix: str, kind: str) -> None:
    live, other = (
        mark_template(server, prefix)
        if kind == "mark"
        else record(1, server=server, prefix=prefix, port=0 if kind == "template" else 1024)
        for server in (21, 22)
    )
    follower = Follower(monkeypatch, [live])
    follower.kernel.add([live], 0)
    follower.can_list = kind != "connection"
    follower.used_marks = {ipvs.virtual_address(live)}
    follower._role.hold((str(ip_address(ipvs.virtual_address(record(1, prefix=prefix)))),))
    for change in (Kind.PRESENT, Kind.ENDED, Kind.PRESENT):
        await follower.follow(*frames(change, [other]), *5 * [COMPLETE])
        assert list(map(key, follower.kernel.records(follower.now))) == [key(live)]
    follower.receiver.detach.assert_not_called()

    follower._role.hold(())
    follower._role._compare_at = 0
    await follower.follow(*5 * [PARTIAL])
    assert follower.kernel.records(follower.now) == [other]
    assert follower.receiver.doubt.call_count == 2, "at the start, and for the released VIP"


async def test_the_first_client_of_a_mark_stays_before_it_is_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    follower, live = Follower(monkeypatch, []), mark_template(21, IPV4)
    follower.kernel.add([live], 0)
    follower.can_list = True
    follower._role.hold(("192.0.2.10",))
    await follower.follow(*frames(Kind.PRESENT, [mark_template(22, IPV4)]), *5 * [COMPLETE])
    assert follower.kernel.records(follower.now) == [live]


async def test_the_last_connections_of_the_former_holder_arrive(monkeypatch: pytest.MonkeyPatch) -> None:
    follower = Follower(monkeypatch, [])
    follower._role.hold(("192.0.2.10",))
    await follower.follow(*frames(Kind.PRESENT, [record(1)]), COMPLETE)
    assert follower.kernel.records(follower.now) == [ipvs.inactive(record(1))]


async def test_a_held_vip_does_not_affect_other_services(monkeypatch: pytest.MonkeyPatch) -> None:
    old, new = ([record(1, server=server), mark_template(server, IPV4)] for server in (21, 22))
    follower = Follower(monkeypatch, [])
    follower._role.hold(("192.0.2.11",))
    await follower.follow(*frames(Kind.PRESENT, old))
    await follower.follow(*frames(Kind.PRESENT, new), *3 * [COMPLETE])
    assert follower.kernel.records(follower.now) == new


async def test_a_takeover_writes_the_templates_that_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    follower, new = Follower(monkeypatch, []), record(1, port=0, server=22)
    await follower.follow(*frames(Kind.PRESENT, [record(1, port=0)]), *frames(Kind.PRESENT, [new]))
    follower.now += 1
    follower._role._work = asyncio.create_task(asyncio.sleep(0))
    await follower._role.stop(taken_over=True)
    assert follower.kernel.records(follower.now) == [new]


async def test_ended_copies_make_room_for_new_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup, "MAX_IPVS_CONNECTIONS", 1)
    follower = Follower(monkeypatch, [])
    changes = [(kind, [record(client)]) for client in range(5) for kind in (Kind.PRESENT, Kind.ENDED)]
    await follower.follow(*(frame for change in changes for frame in frames(*change)))
    assert not follower.copies


async def test_unconfirmed_copies_give_way_before_a_master_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup, "MAX_IPVS_CONNECTIONS", 1)
    follower, new = Follower(monkeypatch, [record(1), record(2)]), [record(3), record(4)]
    with pytest.raises(RefusedError, match="more than 1 IPVS"):
        await follower.follow(*frames(Kind.PRESENT, new), *frames(Kind.PRESENT, [record(5)]))
    assert list(follower.copies.values()) == new


@pytest.mark.parametrize(("server", "is_mixed"), [("192.0.2.21", False), ("fd00::21", True)])
def test_a_tunnel_to_another_ip_version_is_found(server: str, is_mixed: bool) -> None:
    text = f"virtual_server 192.0.2.10 80 {{\nlb_algo rr\nlb_kind TUN\nreal_server {server} 80 {{\n}}\n}}\n"
    assert has_mixed_families(load(source(text)).config) is is_mixed
