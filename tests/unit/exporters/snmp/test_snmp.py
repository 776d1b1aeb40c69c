"""What the SNMP process serves and changes, and where it connects."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from pyvrrp.exporters.snmp import Settings, changed, observers, serves
from pyvrrp.exporters.snmp.agent import AddressError, Agent, parse_address
from pyvrrp.exporters.snmp.mibs.mib import Change
from pyvrrp.exporters.snmp.mibs.source import subtrees
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.model.globals import Observers
from pyvrrp.model.real_server import RealServer
from pyvrrp.runtime.options import Options
from pyvrrp.time_units import SECOND
from tests.unit.daemon.helpers.samples import VIRTUAL_SERVER, VRRP_INSTANCE
from tests.unit.observe.helpers.example_status import MASTER
from tests.unit.observe.helpers.snmp_sources import change, source
from tests.waiting import eventually

CONFIG = Config(vrrp_instances=(VRRP_INSTANCE, replace(VRRP_INSTANCE, name="other")))


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("/run/a", "/run/a"),
        ("unix:/run/a", "/run/a"),
        ("tcp:127.0.0.1:7050", ("127.0.0.1", 7050)),
        ("tcp6:[::1]:7050", ("::1", 7050)),
        ("localhost:7050", ("localhost", 7050)),
        ("localhost", ("localhost", 705)),
        ("tcp:[::1]", ("::1", 705)),
        ("7050", ("localhost", 7050)),
    ],
)
def test_addresses(text: str, address: object) -> None:
    assert parse_address(text) == address


@pytest.mark.parametrize("text", ["udp:127.0.0.1:705", "tcp:127.0.0.1:x", "tcp:127.0.0.1:70000", "0"])
def test_addresses_that_are_refused(text: str) -> None:
    with pytest.raises(AddressError):
        parse_address(text)


def test_snmp_is_off_by_default() -> None:
    assert not serves(observers(CONFIG, Options()))


def test_the_option_enables_the_tables_of_all_running_workers() -> None:
    found = observers(CONFIG, Options(snmp=True, snmp_socket="/a"))
    assert (found.snmp_socket, found.enable_traps, len(subtrees(found))) == ("/a", False, 4)
    both = replace(CONFIG, virtual_servers=(VIRTUAL_SERVER,))
    assert len(subtrees(observers(both, Options(snmp=True)))) == 5


def test_the_keyword_for_one_table() -> None:
    asked = replace(CONFIG, global_defs=GlobalDefs(observers=Observers(enable_snmp_rfcv3=True)))
    assert subtrees(observers(asked, Options())) == ((1, 3, 6, 1, 2, 1, 207),)


def test_a_change_concerns_only_one_instance() -> None:
    new = changed(CONFIG, Change(instance="other", field="preempt", value=0))
    assert new.vrrp_instances[0] is CONFIG.vrrp_instances[0]
    assert new.vrrp_instances[1].preempt is False


async def test_changes_from_before_a_restart_are_not_reported_again(monkeypatch: pytest.MonkeyPatch) -> None:
    now = time.monotonic_ns() // 1000
    changes = change("A", now - 3600 * SECOND, "INIT", "BACKUP"), change("A", now, "BACKUP", "MASTER")
    found, sent = source(replace(MASTER, name="A", transitions=changes)), list[object]()

    async def read(agent: Agent) -> None:
        agent._source = found

    monkeypatch.setattr(Agent, "_read", read)
    agent = Agent()
    agent._settings = Settings(config=found.config, observers=found.observers, control_socket="")
    agent._session = SimpleNamespace(is_open=True, notify=sent.append)
    agent.changed()
    notifying = asyncio.create_task(agent._notify())
    await eventually(lambda: sent)
    notifying.cancel()
    assert len(sent) == 2, "the instance and its group are MASTER"


def test_a_change_of_a_weight() -> None:
    endpoint = VIRTUAL_SERVER.key.endpoint
    assert endpoint is not None
    service = replace(VIRTUAL_SERVER, real_servers=(RealServer(endpoint=endpoint),))
    wish = Change(virtual_server=str(service.key), real_server=str(endpoint), field="weight", value=7)
    assert changed(Config(virtual_servers=(service,)), wish).virtual_servers[0].real_servers[0].weight == 7
