"""Announced addresses in the kernel: lifetime, owner, and packets after the withdrawal."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Iterator
from ipaddress import ip_interface
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.core.lvs.messages import AnnounceAddresses
from pyvrrp.kernel.devices.expiring_addresses import LIFETIME, ExpiringAddresses
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import AnnouncedAddress
from pyvrrp.supervision.processes import announced_addresses
from pyvrrp.workers.checkers.announcer import METRIC, Announcer, LocalPackets
from tests.fakes.worker import FakeWorker
from tests.topology.helpers.net import Host, Net, inside
from tests.waiting import eventually

pytestmark = [pytest.mark.root]

FOUR = AnnouncedAddress(ip_interface("192.0.2.10/32"), "lo")
SIX = AnnouncedAddress(ip_interface("2001:db8::10/64"), "lo")
LATER = AnnouncedAddress(ip_interface("192.0.2.11/32"), "dummy0")


@pytest.fixture
def host() -> Iterator[Host]:
    with contextlib.closing(Net()) as net:
        yield net.add_host("director")


def lifetime(host: Host, address: AnnouncedAddress) -> str:
    words = host.run("ip", "address", "show", "dev", address.dev, "to", str(address.interface.ip)).split()
    return words[words.index("valid_lft") + 1] if words else "missing"


def local(host: Host) -> list[str]:
    """Destinations of the local routes that the daemon added."""
    lines = [line for v in "46" for line in host.run("ip", f"-{v}", "route", "show", "table", "local").splitlines()]
    return [line.split()[1] for line in lines if f"metric {METRIC}" in line]


def test_addresses_expire_and_those_of_others_stay(host: Host) -> None:
    with inside(host.namespace):
        addresses = ExpiringAddresses()
    renewal = addresses.add([FOUR, SIX, LATER])
    assert (renewal.added, renewal.foreign) == ((FOUR, SIX), ())
    ((refused, error),) = renewal.refused
    assert (refused, "add 192.0.2.11/32 to dummy0" in str(error)) == (LATER, True)
    assert {int(lifetime(host, address).removesuffix("sec")) <= LIFETIME for address in (FOUR, SIX)} == {True}
    assert addresses.renew([FOUR, SIX]).added == ()
    host.run("ip", "address", "change", "192.0.2.10/32", "dev", "lo")
    assert addresses.renew([FOUR, SIX]).foreign == (FOUR,)
    assert addresses.add([FOUR, SIX]).foreign == (FOUR,)
    assert addresses.remove([SIX]) == []
    assert (lifetime(host, FOUR), lifetime(host, SIX)) == ("forever", "missing")
    assert "2001:db8" not in host.run("ip", "-6", "route", "show", "table", "all")
    addresses.close()


async def test_the_supervisor_renews_addresses_for_a_limited_time(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    """It does so while no checkers worker can. It does not add an address that was withdrawn."""

    def age() -> None:
        for address in (FOUR, SIX):
            host.run(*f"ip address replace {address.interface} dev lo valid_lft 5 preferred_lft 0".split())

    def are_renewed() -> bool:
        return all(lifetime(host, address) in ("9sec", "8sec", "7sec", "6sec") for address in (FOUR, SIX))

    def keeps_renewed() -> bool:
        if not (done := are_renewed()):
            age()  # on a busy machine, they may have expired before the first renewal
        return done

    withdrawn = AnnouncedAddress(ip_interface("192.0.2.12/32"), "lo")
    config: Any = SimpleNamespace(
        virtual_servers=[SimpleNamespace(announce=(FOUR, SIX, LATER, withdrawn))],
        global_defs=SimpleNamespace(ipvs=SimpleNamespace(net_namespace_ipvs=host.namespace)),
    )
    log, is_unattended = Mock(), Mock(return_value=False)
    monkeypatch.setattr(announced_addresses, "_POLL_SECONDS", 0.001)
    supervisor = announced_addresses.AnnouncedAddresses(asyncio.get_running_loop(), log, is_unattended)
    age()
    supervisor.configure(config)
    await eventually(lambda: is_unattended.call_count > 1)
    assert not are_renewed()
    is_unattended.return_value = True
    await eventually(keeps_renewed)
    assert lifetime(host, withdrawn) == "missing"
    log.assert_not_called()

    monkeypatch.setattr(announced_addresses, "_LIMIT_SECONDS", 0)
    age()
    await eventually(lambda: log.called)
    assert "the addresses of announce expire" in log.call_args.args[1]
    assert not are_renewed()
    supervisor.configure(Config())


def test_packets_stay_local_while_the_address_lingers(host: Host) -> None:
    worker = FakeWorker()

    async def run() -> None:
        changes: list[object] = []
        with inside(host.namespace):
            announcer = Announcer(worker, None, changes.append)
        assert announcer.apply(AnnounceAddresses((FOUR, SIX), (FOUR, SIX))) is None
        assert local(host) == ["192.0.2.10", "2001:db8::/64"]
        host.run("ip", "route", "flush", "table", "local", "metric", str(METRIC))
        assert announcer.apply(AnnounceAddresses((), (FOUR,))) is None
        assert (lifetime(host, FOUR), local(host)) == ("missing", ["192.0.2.10"])
        event = announcer.apply(AnnounceAddresses((FOUR, LATER), (FOUR, LATER)))
        assert event is not None
        assert [address for address, _ in event.refused] == [LATER]
        host.run("ip", "address", "del", "192.0.2.10/32", "dev", "lo")
        host.run("ip", "link", "add", "dummy0", "type", "veth", "peer", "name", "other")
        await eventually(lambda: lifetime(host, LATER) != "missing" and bool(changes), describe=lambda: worker.texts)
        assert lifetime(host, FOUR) != "missing"
        assert worker.texts == ["another program removed 192.0.2.10/32 on lo; added it again"]
        announcer.apply(AnnounceAddresses((), ()))
        announcer.close()
        assert local(host) == []

    asyncio.run(run())
    assert host.ledgers() == []


def test_routes_of_killed_processes_are_removed(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyvrrp.workers.checkers.announcer._STALE_ROUTE_SECONDS", 0.1)
    worker = FakeWorker()

    async def run() -> None:
        with inside(host.namespace):
            killed = LocalPackets(worker, None)
            killed.serve([FOUR, SIX])
            assert killed._saved._fd is not None
            os.close(killed._saved._fd)  # as the kernel does
            killed._saved._fd = None
            killed._routing.close()
            successor = LocalPackets(worker, None)
            successor.begin()
        successor.serve([SIX])
        assert local(host) == ["192.0.2.10", "2001:db8::/64"]
        await eventually(lambda: local(host) == ["2001:db8::/64"])
        successor.close()
        assert local(host) == []

    asyncio.run(run())
    assert (host.ledgers(), worker.texts) == ([], [])
