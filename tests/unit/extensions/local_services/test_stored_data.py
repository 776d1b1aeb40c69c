"""The refusal of stored data: on this director, on a connected one, and with the option that allows it."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from typer.testing import CliRunner

from pyvrrp.cli.parser import app
from pyvrrp.config import load
from pyvrrp.daemon.commands.table import COMMANDS
from pyvrrp.extensions.failover import drain_command as failover_drain
from pyvrrp.extensions.link.messages import DIRECTOR, STORED_DATA_ANSWERS, STORED_DATA_QUESTIONS, UNITS
from pyvrrp.extensions.local_services import stored_data
from pyvrrp.extensions.local_services.stored_data import (
    DRAIN,
    StoredDataQuestions,
    check_other_directors,
    check_this_director,
)
from pyvrrp.extensions.peers.other_directors import OtherDirectors, Peer
from pyvrrp.observe.control import BadRequestError
from pyvrrp.supervision.command_names import ALLOW_STORED_DATA
from pyvrrp.time_units import MINUTE
from tests.unit.config.helpers.files import source
from tests.unit.extensions.failover.drain_timeout.helpers.supervisor import MASTER
from tests.unit.tools.diagnosis.helpers.hosts import web

PROMOTING = web(more='notify_master "/bin/true pg_ctl promote"')


@pytest.fixture(autouse=True)
def only_the_configuration_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    """The machine that runs the tests may have a database."""

    async def in_this_process(function: Any, limit: float) -> Any:
        return function()

    monkeypatch.setattr(stored_data, "in_child", in_this_process)
    for reader in ("read_programs", "read_listeners", "read_ports_in_use", "read_own_addresses"):
        monkeypatch.setattr(stored_data, reader, lambda *_: ())
    monkeypatch.setattr(stored_data, "_PAUSE_SECONDS", 0)


class AskedDirector:
    """One end of the connection between the directors."""

    is_configured = True

    def __init__(self, address: str, conf: str) -> None:
        self.address = address
        self.config = load(source(conf)).config
        self.others: list[AskedDirector] = []
        self.stored_data_questions: Any = StoredDataQuestions(self)
        self.topics = [DIRECTOR, UNITS]
        """What it has sent to the others since it connected."""

    @property
    def directors(self) -> list[str]:
        return [other.address for other in self.others]

    @property
    def peers(self) -> dict[str, Peer]:
        known = OtherDirectors()
        for other in self.others:
            for topic in other.topics:
                known.heard(topic, other.address, "")
        return known.peers

    def expects_director(self, at: int) -> bool:
        return False

    def publish(self, texts: Mapping[str, str]) -> None:
        for other in self.others:
            for topic, text in texts.items():
                asyncio.get_running_loop().call_soon(other.stored_data_questions.receive, topic, self.address, text)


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
    assert str(raised.value).endswith("add --allow-stored-data")


async def test_the_option_allows_the_signs_of_all_directors() -> None:
    arguments: dict[str, Any] = {"name": "web", ALLOW_STORED_DATA: True}
    await check_this_director(load(source(PROMOTING)).config, arguments, DRAIN)
    await check_other_directors(master_of(PROMOTING), arguments, DRAIN)


async def test_a_search_that_fails_does_not_count_as_safe(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored_data, "in_child", Mock(side_effect=TimeoutError(110, "no answer from the disk")))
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
    questions = (master.stored_data_questions.ask(config.vrrp_instances) for config in (master.config, other_vip))
    assert [bool(answers["192.0.2.2"].sign) for answers in await asyncio.gather(*questions)] == [True, False]


async def ask_busy_backup(conf: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The backup reads the question only after the time for accepting it."""
    monkeypatch.setattr(stored_data, "_ACCEPT_SECONDS", 0)
    master = master_of(conf)
    backup = master.others[0]
    later = partial(asyncio.get_running_loop().call_later, 0.02, backup.stored_data_questions.receive)
    backup.stored_data_questions = Mock(receive=later)
    await check_other_directors(master, {"name": "web"}, DRAIN)


async def test_the_command_waits_for_a_busy_director(monkeypatch: pytest.MonkeyPatch) -> None:
    await ask_busy_backup(web(), monkeypatch)
    with pytest.raises(BadRequestError, match=r"on 192\.0\.2\.2, notify_master /bin/true changes the role"):
        await ask_busy_backup(PROMOTING, monkeypatch)


async def test_a_silent_director_does_not_count_as_safe(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored_data, "_ACCEPT_SECONDS", 0.01)
    monkeypatch.setattr(stored_data, "_ANSWER_SECONDS", 0.01)
    master = master_of(web(), web())
    master.others[0].stored_data_questions = Mock()
    with pytest.raises(BadRequestError, match=r"it is not known .*: on 192\.0\.2\.2, the daemon does not answer"):
        await check_other_directors(master, {"name": "web"}, DRAIN)


async def test_a_backup_waits_for_no_director_that_it_knows_only_through_the_master() -> None:
    master = master_of(web(), web())
    backup = master.others[0]
    link = Mock(directors=backup.directors, peers=backup.peers | master.peers, publish=backup.publish)
    backup.stored_data_questions = StoredDataQuestions(link)
    assert list(await backup.stored_data_questions.ask(backup.config.vrrp_instances)) == ["192.0.2.1"]


@pytest.mark.parametrize(
    ("members", "verdict"),
    [
        ({}, "web may be in front of a database"),
        ({"kind": "file server"}, "web may be in front of a file server"),
        ({"kind": "{queue}"}, "it is not known whether web is in front of stored data"),
    ],
    ids=["release 0.14.0", "this release", "a later release"],
)
async def test_the_refusal_names_what_the_other_director_stores(members: dict[str, str], verdict: str) -> None:
    master = master_of(web())

    def answer(topic: str, peer: str, text: str) -> None:
        if text:
            reply = json.dumps({"token": json.loads(text)["token"], "sign": "{x}", **members})
            master.stored_data_questions.receive(STORED_DATA_ANSWERS, "192.0.2.2", reply)

    master.others[0].stored_data_questions = Mock(receive=answer)
    with pytest.raises(BadRequestError) as raised:
        await check_other_directors(master, {"name": "web"}, stored_data.TEST)
    assert str(raised.value).startswith(f"{verdict}: on 192.0.2.2, {{x}}. Nothing was changed.")


@pytest.mark.parametrize(
    ("command", "state"), [("failover-test", "MASTER"), ("failover", "MASTER"), ("resume", "BACKUP")]
)
async def test_each_drain_asks_the_other_director(command: str, state: str, monkeypatch: pytest.MonkeyPatch) -> None:
    link = master_of(PROMOTING)
    link.drains = Mock([])  # a command that goes on fails
    snapshot = replace(
        MASTER, name="web", state=state, preempt=True, gives_way="pyvrrp failover", master_address="192.0.2.2"
    )
    monkeypatch.setattr(failover_drain.failover, "read_states", AsyncMock(return_value=[snapshot]))
    monkeypatch.setattr(failover_drain, "check_way_back", Mock())
    daemon = Mock(running=Mock(config=link.config, test=None), services=Mock(link=link, run_later=asyncio.create_task))
    with pytest.raises(BadRequestError, match=r"on 192\.0\.2\.2, notify_master /bin/true changes the role"):
        await COMMANDS[command].run(daemon, {"name": "web", "drain": MINUTE})


@pytest.mark.parametrize("option", ["--allow-stored-data", "--allow-database"])
@pytest.mark.parametrize(
    ("words", "function"),
    [("failover --test", "try_failover"), ("failover --drain 1m", "failover"), ("resume --drain 1m", "resume")],
)
def test_the_option_has_two_names(
    option: str, words: str, function: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    work = Mock(return_value=0)
    monkeypatch.setattr(f"pyvrrp.cli.failover.{function}", work)
    assert CliRunner().invoke(app, [*words.split(), option, "--socket", str(tmp_path / "socket")]).exit_code == 0
    assert work.call_args.kwargs["allow_stored_data"] is True


async def test_a_director_that_accepts_the_question_must_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored_data, "_ANSWER_SECONDS", 0.01)
    monkeypatch.setattr(stored_data, "in_child", lambda *_: asyncio.Event().wait())
    with pytest.raises(BadRequestError, match=r"on 192\.0\.2\.2, the daemon does not answer"):
        await check_other_directors(master_of(web()), {"name": "web"}, DRAIN)


@pytest.mark.parametrize("topic", [STORED_DATA_QUESTIONS, STORED_DATA_ANSWERS])
@pytest.mark.parametrize("text", ["", "{", "[]", '{"token": 1}', '{"token": "", "sign": "old"}'])
async def test_a_damaged_message_changes_nothing(topic: str, text: str) -> None:
    master = master_of(web())
    master.stored_data_questions.receive(topic, "192.0.2.2", text)
    answers = await master.stored_data_questions.ask(master.config.vrrp_instances)
    assert [answer.sign for answer in answers.values()] == [""]
