from __future__ import annotations

import json
import os
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.cli.output import STATUS, print_control_error
from pyvrrp.cli.show import needed_part, show
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.control import OVERVIEW, ControlError, NoDaemonError, named
from pyvrrp.observe.daemon_snapshot import WorkerSnapshot
from pyvrrp.observe.json_times import status_with_times
from pyvrrp.observe.selection import AmbiguousError, find_daemon
from pyvrrp.observe.status import Status
from tests.unit.cli.helpers.commands import PYVRRP, run
from tests.unit.observe.helpers.example_status import DAEMON, EXAMPLE_STATUS, MASTER, PAIR, WORST, envelope, serving

NOBODY = 65534


@pytest.fixture
def sockets(tmp_path: Path) -> Path:
    return tmp_path


def test_the_only_daemon_is_shown(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with serving(sockets / "1.sock"):
        assert show(directory=str(sockets)) == 0
    out, err = capsys.readouterr()
    assert err == ""
    for text in ("NC-MAIN-API-PUB", "MASTER", "192.0.2.10:15000", "10.71.12.76:15000", "connect timed out"):
        assert text in out
    assert "\x1b" not in out


@pytest.mark.parametrize(
    ("name", "there", "missing"),
    [
        ("vrrp", "INSTANCE", "SERVER"),
        ("lvs", "SERVER", "INSTANCE"),
        ("bfd", "There is no BFD session", "INSTANCE"),
        ("NC-MAIN-API-PUB", "transitions", "SERVER"),
        ("10.71.12.69:15000", "10.71.12.69:15000", "10.71.12.76:15000"),
    ],
)
def test_one_object(sockets: Path, capsys: pytest.CaptureFixture[str], name: str, there: str, missing: str) -> None:
    with serving(sockets / "1.sock"):
        assert show(name, directory=str(sockets)) == 0
    out = capsys.readouterr().out
    assert there in out
    assert missing not in out


def document(sockets: Path, capsys: pytest.CaptureFixture[str], name: str | None) -> Any:
    with serving(sockets / "1.sock", WORST):
        assert show(name, json_output=True, directory=str(sockets)) == 0
    (sockets / "1.sock").unlink()
    return json.loads(capsys.readouterr().out)


def read(json: Any) -> Status:
    return from_json(Status, json, lenient=True)  # the times of day are no fields


def test_json_is_the_complete_status(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert read(document(sockets, capsys, None)) == WORST
    halves = document(sockets, capsys, "vrrp"), document(sockets, capsys, "lvs")
    assert read(halves[0]) == replace(WORST, lvs=None, bfd=None)
    assert read(halves[1]) == replace(WORST, vrrp=None, bfd=None, cloud=(), connections=None, internet=None, units=())
    one = document(sockets, capsys, "VI_6")
    assert [instance["name"] for instance in one["vrrp"]["instances"]] == ["VI_6"]
    assert one["lvs"]["virtual_servers"] == []
    assert read(one).daemon == WORST.daemon


def test_json_has_times_of_day_beside_instants(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    shown = document(sockets, capsys, None)
    assert shown["taken_time"] == "2026-09-21T14:13:20.000000Z"
    instance = shown["vrrp"]["instances"][0]
    assert list(instance)[list(instance).index("since") + 1] == "since_time"
    age = datetime.fromisoformat(shown["taken_time"]) - datetime.fromisoformat(instance["since_time"])
    assert age == timedelta(microseconds=shown["taken"] - instance["since"])
    without = [instance for instance in shown["vrrp"]["instances"] if instance["last_advert"] is None]
    assert without
    assert all(shown["last_advert_time"] is None for shown in without)
    assert "advert_int_time" not in instance


def test_json_keys_stay_as_they_are() -> None:
    """Programs depend on these keys. A change needs a new version of the protocol and a line in the changelog."""
    keys: set[str] = set()

    def collect(value: Any, path: str) -> None:
        if isinstance(value, dict):
            for key, member in value.items():
                collect(member, f"{path}.{key}".lstrip("."))
        elif isinstance(value, list):
            if not value:
                keys.add(path)
            for member in value:
                collect(member, f"{path}[]")
        else:
            keys.add(path)

    for status in (WORST, PAIR):
        collect(status_with_times(status), "")
    listing = Path(__file__).parents[2] / "golden" / "show" / "json-keys"
    if os.environ.get("UPDATE_GOLDEN"):
        listing.write_text("".join(f"{key}\n" for key in sorted(keys)))
    assert sorted(keys) == listing.read_text().splitlines()


@pytest.mark.parametrize(
    ("name", "json_output", "part"),
    [
        (None, False, OVERVIEW),
        (None, True, ""),
        ("vrrp", True, OVERVIEW),
        ("bfd", False, OVERVIEW),
        ("lvs", False, ""),
        ("VI_1", True, named("VI_1")),
    ],
)
def test_only_what_is_shown_is_requested(name: str | None, json_output: bool, part: str) -> None:
    assert needed_part(name, json_output=json_output) == part


def test_unknown_names(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with serving(sockets / "1.sock"):
        assert show("NC-MAIN-API-PUP", directory=str(sockets)) == 1
    out, err = capsys.readouterr()
    assert out == ""
    assert err == (
        "pyvrrp: the daemon has no instance, sync group or server called NC-MAIN-API-PUP;"
        " did you mean NC-MAIN-API-PUB or NC-MAIN-API?\n"
    )


def test_several_daemons(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    other = replace(EXAMPLE_STATUS, daemon=replace(DAEMON, pid=2, net_namespace="blue", net_namespace_id=1))
    with serving(sockets / "1.sock"), serving(sockets / "2.sock", other):
        assert show(directory=str(sockets), netns="blue") == 0
        assert "pid 2" in capsys.readouterr().out
        assert show(directory=str(sockets), socket=f"{sockets}/2.sock") == 0
        assert "pid 2" in capsys.readouterr().out
        assert show(directory=str(sockets), netns="green") == 3
    err = capsys.readouterr().err
    assert "there is no network namespace green. Running daemons:\n" in err
    assert "To list them: ip netns" in err
    assert f"--socket {sockets}/2.sock  pid 2, namespace blue, {DAEMON.config_file}" in err


def test_the_user_must_choose_one_of_several_daemons(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    elsewhere = [replace(EXAMPLE_STATUS, daemon=replace(DAEMON, pid=i, net_namespace_id=i)) for i in (1, 2)]
    with serving(sockets / "1.sock", elsewhere[0]), serving(sockets / "2.sock", elsewhere[1]):
        assert show(directory=str(sockets)) == 2
    assert "several pyvrrpd are running" in capsys.readouterr().err


def test_no_daemon(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert show(directory=str(sockets)) == 3
    assert show(socket=str(sockets / "1.sock")) == 3
    err = capsys.readouterr().err
    assert f"pyvrrpd is not running: there is no control socket in {sockets}" in err
    assert "pyvrrpd -f FILE" in err


def test_the_advice_is_for_the_network_namespace(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """A daemon that is started without its name would take the addresses of the host's own interfaces."""
    (tmp_path / "blue").touch()
    status = replace(EXAMPLE_STATUS, daemon=replace(DAEMON, net_namespace_id=1))
    for others in (False, True):
        if others:
            monkeypatch.setattr("pyvrrp.observe.selection.sockets", lambda _: ["1.sock"])
            monkeypatch.setattr("pyvrrp.observe.selection.read_status", lambda *_: status)
        with pytest.raises(NoDaemonError) as caught:
            find_daemon(netns="blue", namespaces=str(tmp_path), directory=str(tmp_path))
        print_control_error(caught.value)
        error = capsys.readouterr().err
        assert "pyvrrpd is not running in the network namespace blue" in error
        assert error.endswith("Start one there: pyvrrpd --namespace=blue -f FILE\n")


def test_a_daemon_of_another_release_or_without_an_answer(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with serving(sockets / "1.sock") as daemon:
        daemon.respond = lambda _: envelope(version=7)
        assert show(directory=str(sockets)) == 5
        daemon.respond = lambda _: b""
        assert show(directory=str(sockets)) == 5
    err = capsys.readouterr().err
    assert "is pyvrrp 9.9 (protocol 7)" in err
    assert "without an answer" in err


def test_every_error_has_its_status() -> None:
    assert set(STATUS) == {*ControlError.__subclasses__()}
    assert STATUS[AmbiguousError] == 2


@contextmanager
def closed(path: Path) -> Iterator[None]:
    """A socket that this process cannot use: root becomes the user nobody, others remove the permission."""
    mode = path.stat().st_mode & 0o777
    if os.geteuid() == 0:
        path.chmod(0o700)
        os.seteuid(NOBODY)
    else:
        path.chmod(0)
    try:
        yield
    finally:
        if os.getuid() == 0:
            os.seteuid(0)
        path.chmod(mode)


@pytest.mark.parametrize("what", ["directory", "socket"])
def test_not_permitted(what: str, capsys: pytest.CaptureFixture[str]) -> None:
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        path = Path(directory, "1.sock")
        with serving(path), closed(path if what == "socket" else Path(directory)):
            assert show(directory=directory) == 4
            assert show(socket=str(path)) == 4
    out, err = capsys.readouterr()
    assert out == ""
    assert err.count("Only root and the group pyvrrp can use it: run the command as root") == 2


@pytest.mark.parametrize(
    "arguments", [["--no-such"], ["show", "a", "b"], ["show", "--watch", "0"], ["show", "-w", "1e400"], ["dance"]]
)
def test_wrong_command_lines(arguments: list[str]) -> None:
    done = run(*arguments)
    assert done.returncode == 2
    assert "Traceback" not in done.stderr


def test_help_lists_the_exit_statuses() -> None:
    done = run("show", "--help")
    assert done.returncode == 0
    text = " ".join(done.stdout.split())
    for words in ("Exit status: 0 shown", "1 nothing has that NAME", "3 no daemon runs", "4 not permitted", "--watch"):
        assert words in text


@pytest.mark.slow
def test_closed_pipe(sockets: Path) -> None:
    assert EXAMPLE_STATUS.lvs is not None
    service = EXAMPLE_STATUS.lvs.virtual_servers[0]
    # More than the 64 KiB that a pipe holds.
    many = replace(service, real_servers=service.real_servers * 1_000)
    status = replace(EXAMPLE_STATUS, lvs=replace(EXAMPLE_STATUS.lvs, virtual_servers=(many,)))
    with serving(sockets / "1.sock", status):
        arguments = [*PYVRRP, "show", "--socket", str(sockets / "1.sock")]
        with subprocess.Popen(arguments, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            assert process.stdout is not None
            assert process.stderr is not None
            assert process.stdout.readline().startswith(b"This machine has ")
            process.stdout.close()
            assert process.wait(60) == 0
            assert process.stderr.read() == b""


def state(*states: str) -> Status:
    assert EXAMPLE_STATUS.vrrp is not None
    instances = tuple(replace(MASTER, name=f"VI_{i}", state=state) for i, state in enumerate(states))
    return replace(EXAMPLE_STATUS, vrrp=replace(EXAMPLE_STATUS.vrrp, instances=instances))


@pytest.mark.parametrize(
    ("status", "name", "expected"),
    [
        (state("MASTER", "MASTER"), None, 0),
        (state("BACKUP", "MASTER"), None, 10),
        (state("BACKUP", "MASTER"), "VI_1", 0),
        (state("INIT"), None, 10),
        (state("MASTER", "FAULT", "BACKUP"), None, 11),
        (state(), None, 12),
        (state("MASTER"), "lvs", 12),
        (state("MASTER"), "VI_9", 1),
    ],
)
def test_the_exit_status_is_the_worst_state(sockets: Path, status: Status, name: str | None, expected: int) -> None:
    with serving(sockets / "1.sock", status):
        assert show(name, directory=str(sockets), exit_code=True) == expected


@pytest.mark.parametrize(("status", "expected"), [(state("MASTER"), 13), (state("BACKUP"), 0), (state(), 12)])
def test_whether_somebody_would_take_over_is_another_question(sockets: Path, status: Status, expected: int) -> None:
    with serving(sockets / "1.sock", status):
        assert show(directory=str(sockets), takeover=True) == expected


def test_the_exit_status_without_a_daemon_or_an_answer(sockets: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert show(directory=str(sockets), exit_code=True) == 3
    worker = WorkerSnapshot(role="vrrp", pid=None, restarts=3, problem="was killed by signal 9")
    silent = replace(EXAMPLE_STATUS, vrrp=None, daemon=replace(DAEMON, workers=(worker,)))
    with serving(sockets / "1.sock", silent):
        assert show(directory=str(sockets), exit_code=True) == 5
    assert "the vrrp worker was killed by signal 9" in capsys.readouterr().err
