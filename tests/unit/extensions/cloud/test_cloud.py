"""The process that moves addresses in a cloud: when it acts, and what it says if that fails.

tests/topology/cloud/test_cloud.py has the directors and the requests. Nothing here opens a connection.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from time import monotonic, sleep
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock
from urllib.parse import parse_qs

import pytest

from pyvrrp.extensions.cloud import CloudProcess, aws, google, hetzner, program
from pyvrrp.extensions.cloud.provider import METADATA_SERVICE, CloudError, Provider, read_token
from pyvrrp.net import Address
from pyvrrp.observe.status import CloudState
from pyvrrp.runtime import helper_process
from pyvrrp.tools.diagnosis.host.clouds import clouds
from tests.unit.config.helpers.files import loaded
from tests.waiting import eventually

ROOT = Path(__file__).parents[4]
VIP = ip_address("192.0.2.100")


def test_default_services() -> None:
    assert METADATA_SERVICE == "http://169.254.169.254"
    assert hetzner.API == "https://api.hetzner.cloud/v1"
    assert hetzner.METADATA == "http://169.254.169.254/hetzner/v1/metadata"
    assert google.API == "https://compute.googleapis.com/compute/v1"
    assert aws.endpoint("eu-central-1", "amazonaws.com") == "https://ec2.eu-central-1.amazonaws.com"


def test_no_test_can_reach_a_real_cloud() -> None:
    """tests/conftest.py replaces the default services."""
    sources = "".join(path.read_text() for path in (ROOT / "pyvrrp/extensions/cloud").glob("*.py"))
    names = re.findall(r'environ\.get\("(\w+)"\)', sources)
    assert len(names) == sources.count("environ") > 0
    assert {os.environ[name] for name in names} == {"http://127.0.0.1:1"}


def test_the_manual_has_the_rights() -> None:
    page = (ROOT / "docs/cloud.md").read_text()
    assert [json.loads(text) for text in re.findall(r"```json\n(.*?)```", page, re.DOTALL)] == [aws.POLICY]
    assert tuple(re.findall(r"compute\.\w+\.\w+", page)) == google.RIGHTS


class Answers:
    """Answers requests by the end of their URL."""

    def __init__(self, answers: dict[str, tuple[int, object]]) -> None:
        self.answers = answers
        self.asked: list[str] = []

    async def __call__(self, method: str, url: str, *_: object, **options: object) -> tuple[int, bytes]:
        self.asked.append(url)
        status, text = next((self.answers[end] for end in self.answers if url.endswith(end)), (404, ""))
        return status, (text if isinstance(text, str) else json.dumps(text)).encode()


def credentials(hours: float) -> dict[str, str]:
    ends = datetime.now(UTC) + timedelta(hours=hours)
    return {"AccessKeyId": "i", "SecretAccessKey": "s", "Token": "t", "Expiration": ends.strftime("%Y-%m-%dT%H:%M:%SZ")}


IN_AWS: dict[str, tuple[int, object]] = {
    "/latest/api/token": (200, "token"),
    "/macs/": (200, "02:00:00:00:00:01/"),
    "/mac": (200, "02:00:00:00:00:01"),
    "/interface-id": (200, "eni-1"),
    "/vpc-id": (200, "vpc-1"),
    "/subnet-ipv4-cidr-block": (200, "192.0.2.0/24"),
    "/local-ipv4s": (200, "192.0.2.1\n192.0.2.2"),
    "/placement/region": (200, "eu-central-1"),
    "/security-credentials/": (200, "director"),
    "/security-credentials/director": (200, credentials(6)),
    "http://127.0.0.1:1": (
        400,
        "<R><Error><Code>RequestExpired</Code><Message>late</Message></Error></R>",
    ),
}


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        (
            {"/latest/api/token": (403, "")},
            "the metadata service gives no token (status 403)",
        ),
        ({"/security-credentials/": (404, "")}, "this machine has no role: attach an instance profile"),
        (
            {"/security-credentials/director": (200, {"Code": "Failed"})},
            "no credentials for the role director: Failed",
        ),
        ({}, "DescribeNetworkInterfaces: RequestExpired: late"),
        ({"http://127.0.0.1:1": (502, "<html>")}, "DescribeNetworkInterfaces: status 502 from http://127.0.0.1:1"),
    ],
)
async def test_messages_about_aws(
    changes: dict[str, tuple[int, object]], message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(aws, "request", Answers(IN_AWS | changes))
    with pytest.raises(CloudError, match=re.escape(message)):
        await aws.Aws().is_here(VIP, "lo")


async def test_an_elastic_ip_moves_along_with_its_private_address(monkeypatch: pytest.MonkeyPatch) -> None:
    """A request of its own would give it to the primary address."""
    place = f"<privateIpAddress>{VIP}</privateIpAddress><allocationId>a</allocationId>"
    elastic_ip = f"<R><addressesSet><item>{place}</item></addressesSet></R>"
    answers = Answers(IN_AWS | {"http://127.0.0.1:1": (200, elastic_ip)})
    monkeypatch.setattr(aws, "request", answers)
    cloud = aws.Aws()

    async def requests() -> int:
        before = answers.asked.count("http://127.0.0.1:1")
        await cloud.move(ip_address("198.51.100.7"), "lo")
        return answers.asked.count("http://127.0.0.1:1") - before

    assert await requests() == 2
    cloud.moved = frozenset({VIP})
    assert await requests() == 1


async def test_new_credentials_are_read_before_the_old_ones_expire(monkeypatch: pytest.MonkeyPatch) -> None:
    found = "<R><networkInterfaceSet><item/></networkInterfaceSet></R>"
    answers = Answers(IN_AWS | {"http://127.0.0.1:1": (200, found)})
    monkeypatch.setattr(aws, "request", answers)
    cloud = aws.Aws()

    async def readings() -> int:
        assert not await cloud.is_here(VIP, "lo")
        return sum(url.endswith("/security-credentials/director") for url in answers.asked)

    assert [await readings(), await readings()] == [1, 1]
    answers.answers["/security-credentials/director"] = (200, credentials(0.05))
    cloud._credentials = credentials(0.05)
    assert [await readings(), await readings()] == [2, 3]
    answers.answers["/security-credentials/"] = (404, "")
    assert await readings() == 3, "the old ones are still valid"


@pytest.mark.parametrize(
    ("text", "answer", "message"),
    [
        (None, (200, {}), "No such file or directory; correct it, and reload"),
        ("two words", (200, {}), "must have one word, the token, in UTF-8; correct it, and reload"),
        ("t", (401, {"error": {"code": "unauthorized", "message": "no"}}), "the token is not valid"),
        ("t", (403, {"error": {"code": "token_readonly", "message": "no"}}), "the token may only read"),
        ("t", (429, {"error": {"code": "rate_limit_exceeded", "message": "wait"}}), "wait (rate_limit_exceeded)"),
        ("t", (502, "<html>"), "GET /floating_ips: status 502"),
        (
            "t",
            (200, {"floating_ips": [], "meta": {"pagination": {"next_page": None}}}),
            "no floating IP 192.0.2.100",
        ),
        ("t", (200, {}), "GET /floating_ips: the cloud gave an unusual answer (KeyError('floating_ips'))"),
        ("t", (200, None), "GET /floating_ips: the cloud gave an unusual answer"),
        ("t", (200, {"floating_ips": [{}], "meta": {"pagination": {"next_page": None}}}), "an unusual answer"),
        ("t", (200, {"floating_ips": [], "meta": {"pagination": {"next_page": 1}}}), "the answer has no end"),
    ],
)
async def test_messages_about_hetzner(
    text: str | None, answer: tuple[int, object], message: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hetzner, "request", Answers({"page=1": answer}))
    if text is not None:
        (tmp_path / "token").write_text(text)
    with pytest.raises(CloudError, match=re.escape(message)):
        await hetzner.Hetzner(str(tmp_path / "token")).dry_run(VIP, "lo")


async def test_interfaces_that_come_later_or_are_exchanged(monkeypatch: pytest.MonkeyPatch) -> None:
    """eth1 exists after a while, and then another interface gets its name."""
    about = {f"{number}/{what}": (200, f"{what}-{number}") for number in "123" for what in ("interface-id", "vpc-id")}
    answers = Answers({**about, **IN_AWS, "/macs/": (200, "1/\n2/\n3/"), "/mac": (200, "1")})
    monkeypatch.setattr(aws, "request", answers)
    macs = {"eth0": "1", "lo": "00:00:00:00:00:00"}

    def mac_address(device: str) -> str:
        if device not in macs:
            raise CloudError("no such interface")
        return macs[device]

    monkeypatch.setattr(aws, "mac_address", mac_address)
    cloud = aws.Aws()

    async def number(device: str) -> str:
        return (await cloud.interface(device)).id[-1]

    assert [await number("lo"), await number("eth0")] == ["1", "1"]
    with pytest.raises(CloudError, match="no such interface"):
        await cloud.interface("eth1")
    macs["eth1"] = "2"
    assert await number("eth1") == "2"
    macs["eth1"] = "3"
    assert await number("eth1") == "3"
    asked = len(answers.asked)
    assert [await number("eth0"), await number("eth1")] == ["1", "3"]
    assert len(answers.asked) == asked, "known interfaces cause no questions"


async def test_all_pages_of_an_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    def page(table: str, following: str) -> str:
        route = f"<destinationCidrBlock>{VIP}/32</destinationCidrBlock><networkInterfaceId>eni-9</networkInterfaceId>"
        item = f"<item><routeTableId>{table}</routeTableId><routeSet><item>{route}</item></routeSet></item>"
        return f"<R><routeTableSet>{item}</routeTableSet><nextToken>{following}</nextToken></R>"

    moved = []

    async def answer(
        method: str, url: str, headers: dict[str, str], body: bytes = b"", **_: object
    ) -> tuple[int, bytes]:
        asked = parse_qs(body.decode())
        if asked.get("Action") == ["DescribeRouteTables"]:
            return 200, (page("rtb-2", "") if asked.get("NextToken") == ["more"] else page("rtb-1", "more")).encode()
        if asked.get("Action") == ["ReplaceRoute"]:
            moved.extend(asked["RouteTableId"])
        return await Answers(IN_AWS | {"http://127.0.0.1:1": (200, "<R/>")})(method, url)

    monkeypatch.setattr(aws, "request", answer)
    monkeypatch.setitem(IN_AWS, "/subnet-ipv4-cidr-block", (200, "10.0.0.0/24"))
    await aws.Aws().move(VIP, "lo")
    assert moved == ["rtb-1", "rtb-2"]


@pytest.mark.parametrize(
    "content",
    [
        b"secret\r\n",
        b"\xef\xbb\xbfsecret\r\n",
        b'"secret"\n',
        b"HCLOUD_TOKEN=secret\n",
        b"export HCLOUD_TOKEN='secret'\n",
        b'token = "secret"\n',
    ],
)
def test_files_with_a_token(content: bytes, tmp_path: Path) -> None:
    """As people save them: with a byte order mark, in quotes, or as a variable."""
    (tmp_path / "token").write_bytes(content)
    assert read_token(str(tmp_path / "token")) == "secret"


@pytest.mark.parametrize("content", [b"", b"two words", b"TOKEN=", b"'secret\"", b"a=b=c d", "secret".encode("utf-16")])
def test_files_without_a_token(content: bytes, tmp_path: Path) -> None:
    (tmp_path / "token").write_bytes(content)
    with pytest.raises(CloudError, match="must have one word, the token"):
        read_token(str(tmp_path / "token"))


@pytest.mark.parametrize(
    ("peer", "firewalls", "found"),
    [
        ("8.8.8.8", [{"id": 1, "status": "applied"}], ["cloud-firewall"]),
        ("8.8.8.8", [], []),
        ("10.0.0.2", [{"id": 1, "status": "applied"}], []),
    ],
)
def test_doctor_knows_that_hetzners_firewall_drops_vrrp(
    peer: str, firewalls: list[object], found: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "token").write_text("t")
    floating_ips = {
        "floating_ips": [{"id": 1, "ip": str(VIP), "server": 7}],
        "meta": {"pagination": {"next_page": None}},
    }
    answers = {"page=1": (200, floating_ips), "/instance-id": (200, "7")}
    server = {"server": {"public_net": {"firewalls": firewalls}}}
    monkeypatch.setattr(hetzner, "request", Answers({**answers, "/servers/7": (200, server)}))
    text = f"""vrrp_instance V {{
        interface eth0
        virtual_router_id 5
        unicast_peer {{ {peer} }}
        virtual_ipaddress {{ {VIP} }}
        cloud hetzner {tmp_path}/token
    }}"""
    case: Any = SimpleNamespace(instances=loaded(text).config.vrrp_instances, file="k.conf")
    assert [finding.check for finding in clouds(case)] == found


class Contested(Provider):
    """A cloud as one of several directors sees it."""

    holder = ""
    moves: list[tuple[float, str]]

    def __init__(self, name: str) -> None:
        self.name = name

    async def is_here(self, address: Address, device: str) -> bool:
        return Contested.holder == self.name

    async def move(self, address: Address, device: str) -> None:
        Contested.holder = self.name
        Contested.moves.append((monotonic(), self.name))

    async def dry_run(self, address: Address, device: str) -> None:
        raise ZeroDivisionError


@pytest.fixture
def keep(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., program.Keeper]]:
    """Starts a keeper whose times are a hundred times as short."""
    for name in (
        "_BACKOFF_MIN_SECONDS",
        "_RETRY_MAX_SECONDS",
        "_POLL_MAX_SECONDS",
        "_ARRIVAL_TIMEOUT_SECONDS",
        "_RECLAIM_MIN_SECONDS",
        "_POLL_THROTTLE_SECONDS",
    ):
        monkeypatch.setattr(program, name, getattr(program, name) / 100)
    Contested.holder, Contested.moves = "", []
    keepers = []

    def start(name: str, *, master: bool = True, say: Any = lambda *_: None) -> program.Keeper:
        async def confirm() -> None: ...

        keepers.append(program.Keeper(str(VIP), "eth0", Contested(name), master=master, confirm=confirm, say=say))
        return keepers[-1]

    yield start
    for keeper in keepers:
        keeper.stop()


async def test_two_masters_that_do_not_hear_each_other_do_not_fight(keep: Callable[..., program.Keeper]) -> None:
    keep("a")
    await eventually(lambda: Contested.holder == "a")
    b = keep("b")
    await eventually(lambda: len(Contested.moves) >= 7)
    times = [at for at, name in Contested.moves if name == "a"]
    patience = program._RECLAIM_MIN_SECONDS
    assert times[2] - times[1] >= patience
    assert times[3] - times[2] >= 2 * patience
    await eventually(lambda: Contested.holder == "a")
    b.other_master_heard()  # it need not wait any longer
    await eventually(lambda: Contested.holder == "b")


async def test_a_move_that_failed_in_part_is_repeated(
    keep: Callable[..., program.Keeper], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A cloud can refuse to remove the former route after it has added the new one."""
    move, failures = Contested.move, [CloudError("no")] * 2

    async def fail(self: Contested, address: Address, device: str) -> None:
        await move(self, address, device)
        if failures:
            keeper.other_master_heard()
            raise failures.pop()

    monkeypatch.setattr(Contested, "move", fail)
    keeper = keep("a")
    await eventually(lambda: len(Contested.moves) == 3)


async def test_an_unexpected_answer_does_not_end_the_work(
    keep: Callable[..., program.Keeper], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(helper_process, "_channel", Mock(), raising=False)
    said: list[object] = []
    keep("a", master=False, say=lambda *words: said.append(words))
    await eventually(lambda: len(said) >= 2)
    assert said[0] == (str(VIP), CloudState.REFUSED, "unexpected error: ZeroDivisionError()")


@pytest.mark.slow
async def test_a_director_that_is_no_longer_master_moves_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    """The supervisor does not confirm it."""
    Contested.holder, Contested.moves = "", []
    monkeypatch.setattr(program, "_POLL_MAX_SECONDS", 0.1)

    asked: list[str] = []

    async def confirm() -> None:
        asked.append(Contested.holder)
        raise CloudError("no")

    keeper = program.Keeper(str(VIP), "eth0", Contested("a"), master=True, confirm=confirm, say=lambda *_: None)
    await eventually(lambda: Contested.holder == "a")
    Contested.holder = "b"
    await eventually(lambda: asked.count("b") >= 3)
    keeper.stop()
    assert (Contested.holder, len(Contested.moves)) == ("b", 1)


def test_the_supervisor_does_not_wait_for_the_disk_of_a_token(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyvrrp.extensions.cloud._version", lambda path: sleep(1000))
    text = "interface eth0\nvirtual_router_id 5\nvirtual_ipaddress {\n192.0.2.9\n}\ncloud hetzner /token"
    workers = Mock(vrrp_snapshot=lambda: None)
    CloudProcess(workers, Mock(), Mock()).configure(loaded(f"vrrp_instance V {{\n{text}\n}}\n").config)


def test_a_backup_gets_a_new_token_too(tmp_path: Path) -> None:
    """Nothing else has changed. The process may not read the file itself."""
    token = tmp_path / "token"
    token.write_text("old")
    workers = Mock(vrrp_snapshot=Mock(return_value=None))
    process = CloudProcess(workers, Mock(), Mock())
    text = "interface eth0\nvirtual_router_id 5\nvirtual_ipaddress {\n192.0.2.9\n}"
    config = loaded(f"vrrp_instance V {{\n{text}\ncloud hetzner {token}\n}}\n").config
    process.configure(config)
    process.configure(config)
    assert workers.run_helper.call_count == 1
    token.write_text("a new one")
    process.configure(config)
    (_, before, _), (_, after, _) = (call.args for call in workers.run_helper.call_args_list)
    assert before.frame == after.frame
    assert before.privileges != after.privileges
