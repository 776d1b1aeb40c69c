"""What a director asks for another one that runs `pyvrrp failover --test`. The link must not be a port scanner."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from dataclasses import replace
from ipaddress import ip_address
from typing import Any

import pytest

from pyvrrp.extensions.link.messages import ANSWERS, QUESTIONS
from pyvrrp.extensions.local_services import port_questions as questions
from pyvrrp.model.config import Config
from pyvrrp.reachability.answers import Port, PortAnswer, Result, Vip, VipAnswer
from tests.conformance.helpers.play import instance
from tests.unit.observe.helpers import example_status

VIP, MASTER, STRANGER = "192.0.2.100", "192.0.2.1", "192.0.2.66"


class AskedBackup:
    def __init__(self) -> None:
        self.state = replace(example_status.MASTER, name="V", state="BACKUP", master_address=MASTER)
        self.asked: list[tuple[str, str, bool]] = []
        self.sent: list[Mapping[str, str]] = []
        config = replace(Config(), vrrp_instances=(instance(),))
        workers: Any = self
        self.questions = questions.Questions(workers, lambda level, text: None, lambda: config, self.sent.append)  # type: ignore[arg-type]

    async def read_instances(self) -> tuple[object, ...]:
        return (self.state,)

    async def ask(self, vips: list[Vip], virtual: object, *, thorough: bool) -> list[VipAnswer]:
        self.asked += ((str(vip.address.ip), str(port), vip.is_here) for vip in vips for port in vip.ports)
        return [
            VipAnswer(
                vip=vip, source=None, device="", macs=None, ports=tuple(PortAnswer(p, Result.SILENT) for p in vip.ports)
            )
            for vip in vips
        ]

    async def hear(self, peer: str, *ports: tuple[str, str], token: str = "") -> list[tuple[str, str, bool]]:
        self.asked = []
        self.questions.receive(QUESTIONS, peer, json.dumps({"token": token or str(len(self.sent)), "ports": ports}))
        await asyncio.sleep(0)
        return self.asked


@pytest.fixture
def director(monkeypatch: pytest.MonkeyPatch) -> AskedBackup:
    made = AskedBackup()
    monkeypatch.setattr(questions, "ask_in_child", made.ask)
    return made


async def test_a_backup_asks_only_its_own_vips_and_only_for_their_master(director: AskedBackup) -> None:
    ports = (VIP, "80/tcp"), (MASTER, "22/tcp"), ("127.0.0.1", "22/tcp"), ("example", "1"), (VIP, "0/tcp")
    assert await director.hear(STRANGER, *ports) == []
    assert await director.hear(MASTER, *ports) == [(VIP, "80/tcp", False)]
    assert json.loads(director.sent[-1][ANSWERS])["answers"] == [[VIP, "80/tcp", "SILENT", None, ""]]


async def test_a_master_asks_itself_only_what_it_has_asked_as_backup(director: AskedBackup) -> None:
    await director.hear(MASTER, (VIP, "80/tcp"))
    director.state = replace(director.state, state="MASTER")
    assert await director.hear(STRANGER, (VIP, "80/tcp")) == []
    assert await director.hear(MASTER, (VIP, "80/tcp"), (VIP, "22/tcp")) == [(VIP, "80/tcp", True)]


async def test_limits(director: AskedBackup) -> None:
    assert len(await director.hear(MASTER, *((VIP, f"{port}/tcp") for port in range(1, 1000)), token="a")) == 256
    assert await director.hear(MASTER, (VIP, "80/tcp"), token="a") == [], "it comes again when the link reconnects"
    assert sum([len(await director.hear(MASTER, (VIP, "80/tcp"))) for _ in range(100)]) == 29


@pytest.mark.parametrize("topic", [QUESTIONS, ANSWERS])
@pytest.mark.parametrize(
    "text", ["", "{", "[]", "[" * 50_000, '{"token": 1}', '{"token": "a", "ports": [[1]]}'], ids=range(6)
)
async def test_damaged_messages_are_ignored(director: AskedBackup, topic: str, text: str) -> None:
    director.questions.receive(topic, MASTER, text)
    await asyncio.sleep(0)
    assert director.sent == []


async def test_an_older_release_does_not_answer(director: AskedBackup) -> None:
    assert await director.questions.ask([(ip_address(VIP), Port(80))], 0.01) == {}
    assert director.sent[-1] == {QUESTIONS: ""}


async def test_only_answers_to_the_question_count(director: AskedBackup) -> None:
    place = ip_address(VIP), Port(80)
    asking = asyncio.create_task(director.questions.ask([place], 30))
    await asyncio.sleep(0)
    token = json.loads(director.sent[0][QUESTIONS])["token"]
    answers = [[VIP, "80/tcp", "SILENT", -7, "new"], [VIP, "81/tcp", "SILENT", 0, ""], [VIP, "80/tcp", "new", 0, ""]]
    director.questions.receive(ANSWERS, STRANGER, json.dumps({"token": "old", "answers": answers}))
    director.questions.receive(ANSWERS, MASTER, json.dumps({"token": token, "answers": answers}))
    assert await asking == {MASTER: {place: PortAnswer(Port(80), Result.SILENT)}}
