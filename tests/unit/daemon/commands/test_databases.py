"""The refusal of a database: on this director, on a connected one, and with the option that allows it."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.config import load
from pyvrrp.daemon.commands import databases
from pyvrrp.daemon.commands.databases import DRAIN, DatabaseQuestions, check_other_directors, check_this_director
from pyvrrp.daemon.commands.names import ALLOW_DATABASE
from pyvrrp.daemon.commands.table import COMMANDS
from pyvrrp.daemon.connections.messages import DATABASE_ANSWERS, DATABASE_QUESTIONS
from pyvrrp.observe.control import BadRequestError, RefusedError
from pyvrrp.tools.failover_client import send_to_any_release
from pyvrrp.units import MINUTE
from tests.unit.config.helpers.files import source
from tests.unit.tools.diagnosis.helpers.hosts import web

PROMOTING = web(more='notify_master "/bin/true pg_ctl promote"')


@pytest.fixture(autouse=True)
def only_the_configuration_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    """The machine that runs the tests may have a database."""

    async def in_this_process(function: Any, limit: float) -> Any:
        return function()

    monkeypatch.setattr(databases, "in_child", in_this_process)
    for reader in ("read_programs", "read_listeners", "read_tcp_sockets", "read_own_addresses"):
        monkeypatch.setattr(databases, reader, lambda *_: ())
    monkeypatch.setattr(databases, "_PAUSE_SECONDS", 0)


class AskedDirector:
    """One end of the connection between the directors."""

    is_configured = True

    def __init__(self, address: str, conf: str) -> None:
        self.address = address
        self.config = load(source(conf)).config
        self.others: list[AskedDirector] = []
        self.database_questions: Any = DatabaseQuestions(self)

    @property
    def directors(self) -> list[str]:
        return [other.address for other in self.others]

    def expects_director(self, at: int) -> bool:
        return False

    def publish(self, texts: Mapping[str, str]) -> None:
        for other in self.others:
            for topic, text in texts.items():
                asyncio.get_running_loop().call_soon(other.database_questions.receive, topic, self.address, text)


def master_of(*confs: str) -> Any:
    master = AskedDirector("192.0.2.1", web())
    for number, conf in enumerate(confs, 2):
        backup = AskedDirector(f"192.0.2.{number}", conf)
        backup.others.append(master)
        master.others.append(backup)
    return master


@pytest.mark.parametrize(
    ("command", "arguments", "harm"),
    [
        ("failover-test", {}, "can lose the writes in between"),
        ("failover-test", {"drain": MINUTE, "force": True}, "can lose the writes in between"),
        ("failover", {"drain": MINUTE, "force": True}, "Run the command without --drain"),
        ("resume", {"drain": MINUTE}, "Make sure that the database here has all writes"),
    ],
)
async def test_a_command_refuses_before_it_does_anything(command: str, arguments: dict[str, Any], harm: str) -> None:
    running = Mock(["config"], config=load(source(PROMOTING)).config)
    daemon = Mock(running=running, services=Mock(["run_later"], run_later=asyncio.create_task))
    with pytest.raises(BadRequestError, match="on this director, notify_master /bin/true changes the role") as raised:
        await COMMANDS[command].run(daemon, {"name": "web", **arguments})
    assert harm in str(raised.value)
    assert str(raised.value).endswith("add --allow-database")


async def test_the_option_allows_the_signs_of_all_directors() -> None:
    arguments: dict[str, Any] = {"name": "web", ALLOW_DATABASE: True}
    await check_this_director(load(source(PROMOTING)).config, arguments, DRAIN)
    await check_other_directors(master_of(PROMOTING), arguments, DRAIN)


async def test_a_search_that_fails_does_not_count_as_safe(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(databases, "in_child", Mock(side_effect=TimeoutError(110, "no answer from the disk")))
    with pytest.raises(BadRequestError, match=r"cannot be read \(no answer from the disk\)"):
        await check_this_director(load(source(web())).config, {"name": "web"}, DRAIN)


async def test_the_sign_of_any_connected_director_counts_whatever_it_calls_the_instance() -> None:
    master = master_of(web(), PROMOTING.replace("web", "shop"))
    with pytest.raises(BadRequestError, match=r"on 192\.0\.2\.3, notify_master /bin/true changes the role"):
        await check_other_directors(master, {"name": "web"}, DRAIN)


async def test_the_sign_of_another_vip_does_not_count() -> None:
    await check_other_directors(master_of(PROMOTING.replace("192.0.2.10", "192.0.2.11")), {"name": "web"}, DRAIN)


async def test_two_commands_at_once_get_their_own_answers() -> None:
    master = master_of(PROMOTING)
    other_vip = load(source(web("192.0.2.11/24"))).config
    questions = (master.database_questions.ask(config.vrrp_instances) for config in (master.config, other_vip))
    assert [list(signs) for signs in await asyncio.gather(*questions)] == [["192.0.2.2"], []]


async def test_an_older_director_ignores_the_question(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(databases, "_ACCEPT_SECONDS", 0.01)
    master = master_of(PROMOTING)
    master.others[0].database_questions = Mock()
    await check_other_directors(master, {"name": "web"}, DRAIN)


async def test_a_director_that_accepts_the_question_must_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(databases, "_ANSWER_SECONDS", 0.01)
    monkeypatch.setattr(databases, "in_child", lambda *_: asyncio.Event().wait())
    with pytest.raises(BadRequestError, match=r"on 192\.0\.2\.2, the search for a database has not ended"):
        await check_other_directors(master_of(web()), {"name": "web"}, DRAIN)


@pytest.mark.parametrize("topic", [DATABASE_QUESTIONS, DATABASE_ANSWERS])
@pytest.mark.parametrize("text", ["", "{", "[]", '{"token": 1}', '{"token": "", "sign": "old"}'])
async def test_a_damaged_message_changes_nothing(topic: str, text: str) -> None:
    master = master_of(web())
    master.database_questions.receive(topic, "192.0.2.2", text)
    assert await master.database_questions.ask(master.config.vrrp_instances) == {}


def test_a_daemon_that_lacks_the_option_gets_the_command_without_it() -> None:
    refusal = RefusedError("failover has no argument 'allow-database'; its arguments are name, force, drain")
    send = Mock(side_effect=[refusal, "done"])
    assert send_to_any_release(send, {"name": "web", ALLOW_DATABASE: True}) == "done"
    send.assert_called_with({"name": "web"})


def test_another_refusal_is_final() -> None:
    send = Mock(side_effect=[RefusedError("web is BACKUP here"), "done"])
    with pytest.raises(RefusedError):
        send_to_any_release(send, {"name": "web", ALLOW_DATABASE: True})
