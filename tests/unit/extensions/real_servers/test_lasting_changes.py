"""The changes of `pyvrrp server` last until the file changes their server, or has other servers in their pool."""

from __future__ import annotations

import asyncio
import json
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.cli.reload import print_plan
from pyvrrp.core.notes import Level
from pyvrrp.daemon.commands import reload as reload_command
from pyvrrp.extensions.real_servers.server_command import run
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.views import notes
from pyvrrp.reload_plan.plan import ReloadReport
from pyvrrp.supervision.reload.server_overrides import PoolChanges, follow
from tests.linear import Life, assert_linear
from tests.unit.config.helpers.files import loaded
from tests.unit.daemon.commands.helpers.running import Running
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS

A, B, C, D = (f"10.0.0.{number}:80" for number in (1, 2, 3, 4))
FIRST = "real_server 10.0.0.1 80 {\nweight 3\nTCP_CHECK {\n}\n}\n"
SECOND = "real_server 10.0.0.2 80 {\nweight 2\nTCP_CHECK {\nconnect_port 8080\n}\n}\n"
FOURTH = SECOND.replace("10.0.0.2", "10.0.0.4")
WEB = f"virtual_server 192.0.2.10 80 {{\nlb_algo wrr\nlb_kind NAT\nprotocol TCP\n{FIRST}{SECOND}}}\n"
MAIL = WEB.replace(" 80 ", " 25 ").replace("10.0.0.", "10.0.1.")
FILE = f"{WEB}{MAIL}include pyvrrp-servers.conf\n"
REPLACED = {C: 2}
STORED = [{"virtual_server": "[192.0.2.10]:tcp:80", "file": {A: 3, B: 2}, "changes": {C: 2, A: None, B: None}}]


@pytest.fixture
def running(tmp_path: Path) -> Running:
    made = Running(tmp_path, None)
    made.start(FILE)
    return made


def replace_servers(running: Running) -> None:
    for action, server in (("add", C), ("remove", A), ("remove", B)):
        running.command(action, server, save=False)


def reload(running: Running, text: str) -> None:
    Path(running.file).write_text(text)
    planned = running.plan(running.read_new()[0])
    result = asyncio.run(running.reload())
    assert result.applied
    assert (running.config, result.ended) == planned


def weights(running: Running) -> dict[str, int]:
    return running.weights(running.config)


USE = pytest.mark.parametrize("use", [reload, Running.start])


@USE
@pytest.mark.parametrize(
    ("old", "new"),
    [("", ""), ("wrr", "wlc"), ("8080", "8081"), (FIRST + SECOND, SECOND + FIRST), ("10.0.1.2", "10.0.1.3")],
    ids=["nothing", "scheduler", "check", "order", "another pool"],
)
def test_other_edits_keep_them(running: Running, use, old: str, new: str) -> None:
    replace_servers(running)
    before = running.config
    use(running, FILE.replace(old, new))
    assert weights(running) == REPLACED
    assert old or running.config == before, "a reload has nothing to change"


@USE
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [("10.0.0.2", "10.0.0.4", {A: 3, D: 2}), (SECOND, "", {A: 3}), (SECOND, SECOND + FOURTH, {A: 3, B: 2, D: 2})],
)
def test_an_edit_of_the_servers_ends_them_for_good(running: Running, use, old: str, new: str, expected: dict) -> None:
    replace_servers(running)
    use(running, FILE.replace(old, new, 1))
    assert weights(running) == expected
    assert "the changes of [192.0.2.10]:tcp:80 have ended" in str(running.log.call_args_list)
    use(running, FILE)
    assert weights(running) == {A: 3, B: 2}


@USE
@pytest.mark.parametrize("command", [("remove", A), ("weight", A, 9), ("weight", A, 4)])
def test_an_edited_weight_ends_only_the_change_of_its_server(running: Running, use, command: tuple) -> None:
    for each in (("add", C), ("remove", B), command):
        running.command(*each, save=False)
    use(running, FILE.replace("weight 3", "weight 4"))
    assert weights(running) == {A: 4, C: 2}
    assert f"have ended for {A}: the file has another weight" in str(running.log.call_args_list)
    use(running, FILE)
    assert weights(running) == {A: 3, C: 2}


@pytest.mark.parametrize(
    ("old", "new", "lines"),
    [
        ("weight 2", "weight 4", [f"{B} with weight 7 in 192.0.2.10:80: the file has another weight"]),
        (WEB, "", [f"{C} added to 192.0.2.10:80: the file no longer has", f"{A} removed from", f"{B} with weight 7"]),
        (SECOND, "", [f"{C} added to 192.0.2.10:80: the file has other servers", f"{A} removed", f"{B} with weight"]),
    ],
    ids=["weight", "pool", "server"],
)
def test_a_reload_and_its_plan_name_each_change_that_ends(running: Running, old, new, lines, capsys) -> None:
    for command in (("add", C), ("remove", A), ("weight", B, 7)):
        running.command(*command, save=False)
    Path(running.file).write_text(FILE.replace(old, new, 1))
    planned, done = (asyncio.run(reload_command.run(running, {"plan": plan})) for plan in (True, False))
    assert planned["ended_changes"] == done["ended_changes"]
    assert len(done["ended_changes"]) == len(lines)
    print_plan(from_json(ReloadReport, planned), previous=False)
    said = " ".join(capsys.readouterr().out.split())
    assert all(line in said for line in ("These changes of pyvrrp server end:", *lines)), said


@pytest.mark.parametrize("command", [("add", D), ("remove", B), ("weight", B, 7), ("weight", C, 7)])
def test_they_survive_a_kill_between_the_two_writes_of_save(running: Running, tmp_path: Path, command: tuple) -> None:
    running.command("add", C, save=False)
    running.command("remove", A, save=False)
    before = (tmp_path / "overrides.json").read_bytes()
    running.command(*command)
    expected = weights(running)
    (tmp_path / "overrides.json").write_bytes(before)
    running.start()
    assert weights(running) == expected


def test_a_server_that_is_added_to_the_saved_file_by_hand_ends_them(running: Running) -> None:
    replace_servers(running)
    running.saved.write_text(f"server_changes {{\n{D} weight 1 [192.0.2.10]:tcp:80\n}}\n")
    reload(running, FILE)
    assert weights(running) == {A: 3, B: 2, D: 1}


def test_they_follow_the_right_one_of_two_pools_with_the_same_servers(running: Running) -> None:
    text = WEB + WEB.replace("192.0.2.10 80", "192.0.2.10 81").replace("weight 3", "weight 9")
    running.start(text)
    asyncio.run(run(running, {"action": "remove", "server": B, "virtual_server": "192.0.2.10:81"}))
    reload(running, text.replace("192.0.2.10", "192.0.2.11"))
    assert [len(pool.real_servers) for pool in running.config.virtual_servers] == [2, 1]


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["one pool", "many pools"])
def test_the_work_is_linear(shape: str) -> None:
    def life(count: int) -> Life:
        names = [f"10.1.{number // 250}.{number % 250 + 1}" for number in range(2 * count)]
        pools = [names] if shape == "one pool" else [names[at : at + 2] for at in range(0, len(names), 2)]
        text, lines, changes = "", "", []
        for port, servers in enumerate(pools, 1):
            name, blocks, added = f"[192.0.2.10]:tcp:{port}", servers[::2], [f"{one}:80" for one in servers[1::2]]
            text += f"virtual_server 192.0.2.10 {port} {{\nprotocol TCP\nlb_kind NAT\n"
            text += "".join(f"real_server {server} 80 {{\nTCP_CHECK {{\n}}\n}}\n" for server in blocks) + "}\n"
            lines += "".join(f"{server} weight 1 {name}\n" for server in added)
            changes.append(PoolChanges(name, {f"{server}:80": 1 for server in blocks}, dict.fromkeys(added, 1)))
        old, moved = loaded(text).config, loaded(text.replace("192.0.2.10", "192.0.2.11")).config
        yield "saved lines", lambda: loaded(f"{text}server_changes {{\n{lines}}}\n")
        yield "lasting changes", lambda: follow(changes, old, old)
        yield "other VIPs", lambda: follow(changes[::-1], old, moved)

    assert_linear(life)


def test_they_follow_a_pool_to_another_address(running: Running) -> None:
    replace_servers(running)
    reload(running, FILE.replace("192.0.2.10", "192.0.2.11"))
    running.start()
    assert weights(running) == REPLACED


def test_the_file_decides_if_no_check_fits_an_added_server_any_more(running: Running) -> None:
    replace_servers(running)
    reload(running, FILE.replace("TCP_CHECK {", "TCP_CHECK {\nconnect_ip 10.0.9.9"))
    assert weights(running) == {A: 3, B: 2}


def test_the_undo_of_a_reload_brings_them_back(running: Running) -> None:
    replace_servers(running)
    reload(running, FILE.replace("weight 3", "weight 4"))
    assert running.weights(running.plan(running.read_previous()[0], is_previous=True)[0]) == REPLACED
    assert asyncio.run(running.undo_reload()).applied
    assert weights(running) == REPLACED
    reload(running, FILE)
    assert weights(running) == REPLACED


def test_the_undo_of_an_earlier_reload_keeps_them(running: Running) -> None:
    reload(running, FILE.replace("wrr", "wlc"))
    replace_servers(running)
    assert asyncio.run(running.undo_reload()).applied
    assert (running.config.virtual_servers[0].scheduler, weights(running)) == ("wrr", REPLACED)


@pytest.mark.parametrize(
    ("command", "opposite"),
    [(("add", C), ("remove", C)), (("remove", B), ("add", B)), (("weight", A, 0), ("weight", A, 3))],
)
def test_the_opposite_command_undoes_one(running: Running, command: tuple, opposite: tuple) -> None:
    assert running.command(*command, save=False)["differs"]
    assert not running.command(*opposite, save=False)["differs"]
    assert weights(running) == {A: 3, B: 2}
    assert running.config.virtual_servers[0].real_servers[1].checkers[0].connect.target.port == 8080, "its own check"
    assert (running.status.server_changes, running.overrides.values) == ((), {})


def test_save_keeps_the_other_changes(running: Running) -> None:
    running.command("add", C, 5, save=False)
    running.command("remove", A, save=False)
    running.command("weight", C, 6)
    running.command("weight", B, 7)
    for use in (reload, Running.start):
        use(running, FILE)
        assert weights(running) == {B: 7, C: 6}
        assert [change.server for change in running.status.server_changes] == [A]


def test_a_pool_keeps_a_server(running: Running) -> None:
    replace_servers(running)
    for save in (False, True):
        with pytest.raises(BadRequestError, match=f"{C} is the last real server"):
            running.command("remove", C, save=save)
    assert weights(running) == REPLACED


def test_the_two_families_of_a_firewall_mark_are_two_pools(running: Running) -> None:
    mark = WEB.replace("192.0.2.10 80", "fwmark 7")
    running.start(mark + mark.replace("10.0.0.", "fd00::"))
    running.command("weight", "[fd00::1]:80", 9, save=False)
    running.command("weight", B, 8, save=False)
    running.start()
    assert [[real.weight for real in pool.real_servers] for pool in running.config.virtual_servers] == [[3, 8], [9, 2]]


def test_show_marks_them(running: Running) -> None:
    for command in (("add", C), ("remove", A), ("weight", B, 0)):
        running.command(*command, save=False)
    status = replace(
        EXAMPLE_STATUS, daemon=replace(EXAMPLE_STATUS.daemon, server_changes=running.status.server_changes)
    )
    shown = " ".join(piece.text for note in notes(status) for piece in note)
    assert f"{C} is added to 192.0.2.10:80 by pyvrrp server, and is not in the file" in shown
    assert f"{A} is removed from 192.0.2.10:80 by pyvrrp server" in shown
    assert f"{B} has weight 0 in 192.0.2.10:80 by pyvrrp server, but 2 in the file" in shown


def test_the_stored_format(running: Running, tmp_path: Path) -> None:
    """Each later release must read this."""
    replace_servers(running)
    assert json.loads((tmp_path / "overrides.json").read_text()) == {"server": STORED}


@pytest.mark.parametrize(
    "value",
    [{}, [7], [STORED[0] | {"file": None}], [STORED[0] | {"changes": {"x": 1}}], [STORED[0] | {"changes": {A: -1}}]],
)
def test_a_damaged_value_is_reported(running: Running, tmp_path: Path, value: object) -> None:
    (tmp_path / "overrides.json").write_text(json.dumps({"server": value, "drain": {A: []}}))
    running.start()
    assert [(real.weight, real.drained) for real in running.config.virtual_servers[0].real_servers] == [
        (3, True),
        (2, False),
    ]
    assert running.log.call_args.args[0] is Level.ERROR
