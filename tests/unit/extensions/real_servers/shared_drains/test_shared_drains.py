"""A director with `share_drains` gets damaged messages, has a failing disk, or has thousands of pools."""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.core.lvs import virtual_server_status
from pyvrrp.core.lvs.drain_orders import MAX_ORDERS, NOT_CONFIGURED
from pyvrrp.core.lvs.snapshot import DrainOrder
from pyvrrp.daemon.commands.table import COMMANDS
from pyvrrp.errors import ProblemClass
from pyvrrp.extensions.link.messages import DRAIN_ORDERS, SERVER_QUERIES, SERVER_REPLIES, Messages
from pyvrrp.extensions.peers.this_director import pack
from pyvrrp.extensions.real_servers import drain_command as drain
from pyvrrp.extensions.real_servers.drains import saved
from pyvrrp.extensions.real_servers.shared_drains import exchange, queries
from pyvrrp.extensions.real_servers.shared_drains.confirmations import Receipts
from pyvrrp.extensions.real_servers.shared_drains.formats import OrderList, read_message, write_messages
from pyvrrp.extensions.services import Services
from pyvrrp.kernel.process.throttle import Throttle
from pyvrrp.model.config import Config
from pyvrrp.observe.codec import to_json_text
from pyvrrp.runtime.options import Options
from pyvrrp.supervision.processes.workers import Workers
from pyvrrp.supervision.reload.overrides import renamed_values, with_overrides
from pyvrrp.supervision.reload.overrides_file import Overrides
from pyvrrp.supervision.reload.running_config import Result
from tests.linear import assert_linear
from tests.releases import LAST_RELEASE, LAST_VERSION, ROOT, unpack
from tests.unit.config.helpers.files import loaded
from tests.unit.core.lvs.helpers.samples import Driver

ORDER = DrainOrder(server="10.0.0.1:80", virtual_server=None, drains=True, time=5, director="192.0.2.2 (far)")
LOCAL = {"10.0.0.2:80": []}


def pool(port: int = 80, real_port: int = 80) -> str:
    servers = "".join(f"real_server {host} {real_port} {{\n}}\n" for host in ("10.0.0.1", "10.0.0.2", "127.0.0.1"))
    return f"virtual_server 192.0.2.10 {port} {{\nprotocol TCP\nlb_algo rr\nlb_kind NAT\n{servers}}}\n"


def message(**changes: object) -> str:
    return to_json_text(OrderList((replace(ORDER, **changes),)))


def health_report(config: Config) -> str:
    """The answer of a checkers worker whose servers are all up."""
    balancer = Driver(config, table={}).balancer
    return json.dumps(
        {"virtual_servers": [virtual_server_status.health_report(virtual) for virtual in balancer.virtual_servers()]}
    )


class SavingSupervisor:
    """Stands for `RunningConfig`, with its real file."""

    def __init__(self, directory: Path, text: str = "", **values: object) -> None:
        directory.mkdir(exist_ok=True)
        (directory / "overrides.json").write_text(json.dumps({"drain": LOCAL, **values}))
        self.overrides, self.log, self.history = Overrides(str(directory)), Mock(), Mock()
        self.config = self._loaded = loaded(text or pool()).config
        self.workers = Mock(runs_checks=True, read_snapshot=AsyncMock(return_value=health_report(self.config)))
        self.workers.read_instances = AsyncMock(return_value=())
        self.workers.instances.return_value = ()
        self.published: dict[str, str] = {}
        self.link = Mock(listeners={}, own_title="here", peers={})
        self.link.publish = self.published.update
        self.shared = exchange.SharedDrains(self, self.link, self.history)
        self.shared.configure(self.config)

    async def override(self, command: str, value: object) -> Result:
        self.overrides.save(command, value)
        values = renamed_values(self.overrides.values, self._loaded, self._loaded)
        self.config = with_overrides(self._loaded, values, self.log)
        self.shared.configure(self.config)
        return Result(True)

    async def receive(self, texts: dict[str, str]) -> None:
        for topic, text in texts.items():
            self.link.listeners[topic]("192.0.2.2", text)
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (exchange, queries):
        monkeypatch.setattr(module, "_THROTTLE", Throttle(factor=0, maximum=0))


DAMAGED = {
    "cut": message()[:-9],
    "no object": "[1]",
    "deep": "[" * 50_000,
    "no zlib": "zlib AAAA",
    "long": message() + " " * 100_000,
    "long when unpacked": pack(message() + " " * 400_000),
    "no action": message(server="10.0.0.2:80").replace('"drains":true,', ""),
    "director": message(server="director"),
    "loopback": message(server="127.0.0.1:80"),
    "time": message(time=1 << 70),
    "unless_last": message().replace('"unless_last":[]', '"unless_last":7'),
    "two lines": message(director="a\nb"),
}


@pytest.mark.parametrize("kind", DAMAGED)
async def test_a_damaged_message_changes_nothing_and_is_logged_once(tmp_path: Path, kind: str) -> None:
    director = SavingSupervisor(tmp_path)
    await director.receive(dict.fromkeys((*DRAIN_ORDERS, SERVER_QUERIES, SERVER_REPLIES), DAMAGED[kind]))
    assert director.overrides.values == {"drain": LOCAL}
    director.log.assert_called_once()


async def test_a_repeated_order_gives_one_event_with_its_origin(tmp_path: Path) -> None:
    director = SavingSupervisor(tmp_path)
    for _ in range(2):
        await director.receive({DRAIN_ORDERS[0]: message()})
    director.history.add.assert_called_once()
    (note,) = director.history.add.call_args.args[0]
    assert note.text == "a command on 192.0.2.2 (far) has drained 10.0.0.1:80"


async def test_the_orders_that_0_10_0_has_saved_are_read_whole(tmp_path: Path) -> None:
    stored = json.loads((ROOT / "tests/unit/released/cedd08d5/state/shared-drains/overrides.json").read_text())
    director = SavingSupervisor(tmp_path, pool().replace("10.0.0.", "192.0.2.2"), **stored)
    await director.receive({})
    assert list(director.shared.reports["drain_orders"]) == [DrainOrder(**stored["drain_orders"]["orders"][1])]
    assert director.overrides.values["drain"] == stored["drain"]
    for order in stored["drain_orders"]["orders"]:  # also the undrain, which a director that returns must get
        assert f'"time":{order["time"]}' in "".join(director.published.values())
    director.log.assert_not_called()


async def test_damaged_saved_orders_lose_no_drain(tmp_path: Path) -> None:
    director = SavingSupervisor(tmp_path, drain_orders={"orders": [7]})
    await director.receive({DRAIN_ORDERS[0]: message()})
    assert Overrides(str(tmp_path)).values["drain"] == {**LOCAL, ORDER.server: []}


async def test_a_full_disk_loses_no_drain_and_gives_no_confirmation(tmp_path: Path, monkeypatch) -> None:
    director = SavingSupervisor(tmp_path)
    monkeypatch.setattr(director.overrides, "_write", lambda: Path("/dev/full").write_text("x"))
    await director.receive({DRAIN_ORDERS[0]: message()})
    assert saved(director) == {**LOCAL, ORDER.server: []}
    receipts = Receipts([ORDER])
    receipts.add("here", read_message("".join(director.published.values())))
    assert "cannot save it" in receipts.answers()["here"]


@pytest.mark.parametrize(("time", "answers"), [(4, {}), (5, {"there": ""}), (6, {"there": ""})])
def test_an_older_order_is_no_confirmation(time: int, answers: dict[str, str]) -> None:
    receipts = Receipts([ORDER])
    receipts.add("there", OrderList((replace(ORDER, time=time),)))
    assert receipts.answers() == answers


@pytest.mark.parametrize(
    ("refusal", "lacks_server", "is_refused"),
    [
        ("other words", True, False),
        (NOT_CONFIGURED, False, True),
        ("the configuration does not have this server", None, False),
        ("it is the last server", None, True),
    ],
)
def test_a_director_without_the_server_refuses_nothing(refusal: str, lacks_server: bool | None, is_refused) -> None:
    """Only for an earlier release do the words decide."""
    receipts = Receipts([ORDER])
    receipts.add("there", read_message(message(is_pending=True, refusal=refusal, lacks_server=lacks_server)))
    assert bool(receipts.refusals) is is_refused


@pytest.mark.parametrize(("server", "lacks_server"), [(ORDER.server, False), ("10.0.0.9:80", True)])
async def test_a_director_says_whether_it_lacks_the_server(tmp_path: Path, server: str, lacks_server: bool) -> None:
    director = SavingSupervisor(tmp_path)
    await director.receive({DRAIN_ORDERS[0]: message(server=server)})
    (order,) = read_message("".join(director.published.values())).orders
    assert order.lacks_server is lacks_server


async def test_orders_wait_until_the_saved_drains_are_read(tmp_path: Path) -> None:
    director = SavingSupervisor(tmp_path)
    director.overrides.is_unread, director.overrides._values = True, {}
    await director.receive({DRAIN_ORDERS[0]: message()})
    director.overrides.read()
    director.shared.configure(director.config)
    await director.receive({})
    assert saved(director) == {**LOCAL, ORDER.server: []}


@pytest.mark.slow
async def test_a_drain_waits_until_the_health_is_known(tmp_path: Path) -> None:
    director = SavingSupervisor(tmp_path)
    director.workers.read_snapshot.return_value = None
    await director.receive({DRAIN_ORDERS[0]: message()})
    assert saved(director) == LOCAL
    assert "the checkers worker does not answer" in director.log.call_args.args[1]
    director.workers.read_snapshot.return_value = health_report(director.config)
    director.shared.status_changed()
    await director.receive({})
    assert saved(director) == {**LOCAL, ORDER.server: []}


@pytest.mark.slow
@pytest.mark.parametrize("run_checkers", [True, False], ids=["during a stop", "with --vrrp"])
async def test_a_drain_waits_for_a_missing_worker_unless_checks_are_off(
    tmp_path: Path, monkeypatch, run_checkers: bool
) -> None:
    for name in ("SpareDescriptors", "SessionLines", "SharedStarter"):  # they open file descriptors
        monkeypatch.setattr(f"pyvrrp.supervision.processes.workers.{name}", Mock())
    director = SavingSupervisor(tmp_path)
    options = Options(run_checkers=run_checkers)
    director.workers = Workers(options, {}, Mock(), Mock(), Mock(), fail=Mock(), mail=Mock(), changed=Mock())
    await director.receive({DRAIN_ORDERS[0]: message()})
    assert saved(director) == (LOCAL if run_checkers else {**LOCAL, ORDER.server: []})


@pytest.mark.parametrize("drains", [True, False])
async def test_an_order_for_a_drained_server_needs_no_health(tmp_path: Path, drains: bool) -> None:
    director = SavingSupervisor(tmp_path)
    director.workers.read_snapshot.return_value = None
    await director.receive({DRAIN_ORDERS[0]: message(server="10.0.0.2:80", drains=drains)})
    (order,) = read_message("".join(director.published.values())).orders
    assert order.refusal is None
    assert saved(director) == (LOCAL if drains else {})


async def test_loopback_servers_and_earlier_drains_are_not_published(tmp_path: Path) -> None:
    director = SavingSupervisor(tmp_path)
    result = await drain.run(director, {"server": "127.0.0.1"}, director.shared)
    assert result["confirmations"] is None
    assert not any(director.published.values())


@pytest.mark.slow
async def test_undrain_also_ends_the_order_for_a_port_that_a_reload_has_changed(tmp_path: Path) -> None:
    values = {"drain": {"10.0.0.1:8080": []}, "drain_orders": json.loads(message())}
    reloaded, other = SavingSupervisor(tmp_path / "a", pool(real_port=8080), **values), SavingSupervisor(tmp_path / "b")
    await other.receive({DRAIN_ORDERS[0]: message()})
    await drain.undrain(reloaded, {"server": "10.0.0.1"}, reloaded.shared)
    await other.receive(reloaded.published)
    assert saved(other) == LOCAL


async def test_a_command_that_arrives_during_the_start_is_shared(tmp_path: Path, monkeypatch) -> None:
    lines = f"keep_connections\nshare_drains\n{KEY % ''}\nvirtual_ipaddress {{\n192.0.2.10/24\n}}"
    director = SavingSupervisor(
        tmp_path, f"vrrp_instance V {{\ninterface eth0\nvirtual_router_id 5\n{lines}\n}}\n{pool()}"
    )
    unused = ("workers", "history", "service_manager", "read_status", "namespace", "is_replaced")
    services = Services(Mock(), "", "", Mock(), running=director, **dict.fromkeys(unused, Mock()))
    monkeypatch.setattr(services, "_needed", lambda: {"share_drains"})
    monkeypatch.setattr(services, "_make_part", lambda keyword: director.shared)
    daemon = Mock(running=director, services=services)
    command = asyncio.create_task(COMMANDS["drain"].run(daemon, {"server": "10.0.0.1"}))
    await asyncio.sleep(0)
    assert services.reports["drain_orders"] == ()
    services.configure(complete=False)
    assert (await command)["confirmations"] == []
    assert any(director.published.values())


async def test_a_peer_gets_a_limited_number_of_answers(tmp_path: Path, monkeypatch) -> None:
    director = SavingSupervisor(tmp_path)
    monkeypatch.setattr(director.shared.queries, "_answer", AsyncMock(return_value="{}"))
    many = [{"token": f"{number:016}", "server": "10.0.0.1"} for number in range(500)]
    await director.receive({SERVER_QUERIES: json.dumps({"queries": many})})
    assert director.published[SERVER_REPLIES].count("\n") == 50
    await director.receive({SERVER_QUERIES: '{"queries": []}'})
    assert director.published[SERVER_REPLIES] == ""


@pytest.mark.parametrize("topic", [DRAIN_ORDERS[3], SERVER_QUERIES, SERVER_REPLIES])
@pytest.mark.parametrize("is_master", [True, False])
@pytest.mark.parametrize("has_key", [True, False])
def test_only_a_director_with_the_key_is_heard(topic: str, is_master: bool, has_key: bool) -> None:
    messages, link = Messages(Mock()), Mock(peer="192.0.2.2", is_master=is_master, is_known=has_key)
    messages.join(link)
    messages.receive(link, topic, "text")
    assert messages.heard.called == has_key


@pytest.mark.slow
def test_the_largest_list_fits_into_the_messages() -> None:
    long = replace(ORDER, virtual_server="[2001:db8:1234:5678::10]:tcp:443", director="d" * 64, refusal="r" * 100)
    orders = [
        replace(long, server=f"[2001:db8:1234:5678::1]:{port}", time=port**4) for port in range(1, MAX_ORDERS + 1)
    ]
    texts = write_messages(orders, is_saved=True).values()
    assert {order for text in texts for order in read_message(text).orders} == set(orders)


@pytest.mark.slow
@pytest.mark.parametrize("has_one_port", [True, False])
def test_the_cost_is_linear_up_to_2500_pools(tmp_path: Path, has_one_port: bool) -> None:
    def life(count: int):
        text = "".join(pool(port, 80 if has_one_port else port) for port in range(1, count + 1))
        sender, receiver = SavingSupervisor(tmp_path / "a", text), SavingSupervisor(tmp_path / "b", text)
        limited = {"server": "10.0.0.1", "from": "192.0.2.10:1"}
        yield "drain", lambda: asyncio.run(drain.run(sender, {"server": "10.0.0.1"}, sender.shared))
        yield "receive", lambda: asyncio.run(receiver.receive(sender.published))
        yield "undrain --from", lambda: asyncio.run(drain.undrain(sender, limited, sender.shared))
        yield "receive that", lambda: asyncio.run(receiver.receive(sender.published))
        assert receiver.config == sender.config
        guarded = {"server": "10.0.0.1", "unless-last": True}
        yield "drain --unless-last", lambda: asyncio.run(drain.run(sender, guarded, sender.shared))

    assert_linear(life, few=250)


@pytest.mark.slow
def test_the_release_before_keeps_the_drains_after_a_downgrade(tmp_path: Path) -> None:
    director = SavingSupervisor(tmp_path / "state")
    asyncio.run(director.receive({DRAIN_ORDERS[0]: message()}))
    (tmp_path / "pool.conf").write_text(pool())
    program = """
import pyvrrp.api
from pyvrrp.supervision.reload.overrides import with_overrides
from pyvrrp.supervision.reload.overrides_file import Overrides
config = with_overrides(pyvrrp.api.read_config("pool.conf"), Overrides("state").values, lambda *_: None)
print(pyvrrp.__version__, *(real.endpoint for real in config.virtual_servers[0].real_servers if real.drained))
"""
    output = subprocess.check_output([sys.executable, "-c", program], cwd=unpack(LAST_RELEASE, tmp_path), text=True)
    assert output == f"{LAST_VERSION} 10.0.0.1:80 10.0.0.2:80\n"


KEY = f"auth_hmac {{\nkey 1 {'k' * 32}\nactive_key 1\n%s\n}}"


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        (KEY % "", "needs keep_connections"),
        ("keep_connections", "needs auth_hmac,"),
        ("keep_connections\n" + KEY % "mode receive-only", "with `mode enforce`"),
        ("keep_connections\n" + KEY % "", None),
    ],
)
def test_check_says_why_nothing_is_shared(lines: str, reason: str | None) -> None:
    vip = "virtual_ipaddress {\n192.0.2.10/24\n}"
    found = loaded(f"vrrp_instance V {{\ninterface eth0\nvirtual_router_id 5\nshare_drains\n{lines}\n{vip}\n}}\n")
    problems = [problem for problem in found.problems if "share_drains" in problem.message]
    assert found.config.shares_drains == (reason is None)
    assert [(reason in problem.message, problem.kind) for problem in problems] == [(True, ProblemClass.OK)] * bool(
        reason
    )
