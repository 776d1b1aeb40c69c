from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.observe.control import DAEMON as THE_DAEMON
from pyvrrp.observe.control import (
    ControlError,
    NoDaemonError,
    PartRequest,
    Request,
    SilentError,
    read_request,
    read_status,
    status_line,
)
from pyvrrp.observe.selection import AmbiguousError, find_daemon, own_namespace
from pyvrrp.observe.status import Status
from tests.unit.observe.helpers.example_status import DAEMON, EXAMPLE_STATUS, FakeDaemon, serving
from tests.waiting import WITHIN


class Host:
    """A machine's control sockets and named network namespaces, in a directory of the test's."""

    def __init__(self, path: Path) -> None:
        self.sockets, self.namespaces = path / "sockets", path / "netns"
        self.sockets.mkdir()
        self.namespaces.mkdir()
        self.stack = ExitStack()
        self._hanging: set[str] = set()

    def run(self, pid: int, *, namespace: int, name: str | None = None, config: str = "/etc/a.conf") -> FakeDaemon:
        daemon = replace(DAEMON, pid=pid, net_namespace_id=namespace, net_namespace=name, config_file=config)
        return self.stack.enter_context(serving(self.sockets / f"{pid}.sock", replace(EXAMPLE_STATUS, daemon=daemon)))

    def hang(self, pid: int, *, namespace: int) -> None:
        self.run(pid, namespace=namespace).respond = lambda _: None
        self._hanging.add(f"{self.sockets}/{pid}.sock")

    def read_status(self, path: str, timeout: float, part: str) -> Status:
        """The short timeout is for daemons that hang. The others may need longer on a busy machine."""
        return read_status(path, timeout if path in self._hanging else WITHIN, part)

    def find(self, netns: str | None = None, like: Status | None = None, path: str | None = None) -> int:
        """Process id of the daemon chosen."""
        found = find_daemon(
            path=path,
            netns=netns,
            like=like.daemon if like else None,
            directory=str(self.sockets),
            namespaces=str(self.namespaces),
            timeout=0.2,
        )
        return found.status.daemon.pid


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Host]:
    host = Host(tmp_path)
    monkeypatch.setattr("pyvrrp.observe.selection.read_status", host.read_status)
    with host.stack:
        yield host


def test_no_daemon_runs(host: Host) -> None:
    with pytest.raises(NoDaemonError, match=f"there is no control socket in {re.escape(str(host.sockets))}"):
        host.find()


def test_the_only_daemon_is_found_in_any_namespace(host: Host) -> None:
    with serving(host.sockets / "9.sock"):
        pass  # leaves its socket behind
    with pytest.raises(NoDaemonError):
        host.find()
    host.run(10, namespace=1)
    assert host.find() == 10


def test_the_only_daemon_in_this_namespace_is_found(host: Host) -> None:
    host.run(10, namespace=1)
    host.run(11, namespace=own_namespace())
    assert host.find() == 11


def test_other_daemons_do_not_write_their_whole_status(host: Host) -> None:
    requests: dict[int, list[Request]] = {10: [], 11: []}
    for pid, namespace in ((10, 1), (11, own_namespace())):
        daemon = host.run(pid, namespace=namespace)

        def respond(line: bytes, pid: int = pid, daemon: FakeDaemon = daemon) -> bytes:
            requests[pid].append(read_request(line))
            return status_line(daemon.picture)

        daemon.respond = respond
    assert host.find() == 11
    assert requests == {10: [PartRequest(THE_DAEMON)], 11: [PartRequest(THE_DAEMON), "picture"]}


def test_the_user_chooses_between_two_daemons_in_this_namespace(host: Host) -> None:
    own = own_namespace()
    host.run(9, namespace=1)
    host.run(10, namespace=own)
    host.run(11, namespace=own, name="blue", config="/etc/b.conf")
    with pytest.raises(AmbiguousError) as caught:
        host.find()
    assert str(caught.value) == (
        "several pyvrrpd are running; choose one with --socket or --netns:\n"
        f"  --socket {host.sockets}/10.sock  pid 10, namespace {own}, /etc/a.conf\n"
        f"  --socket {host.sockets}/11.sock  pid 11, namespace blue, /etc/b.conf"
    )
    assert host.find(path=f"{host.sockets}/10.sock") == 10


def test_several_daemons_in_other_namespaces_are_listed(host: Host) -> None:
    host.run(10, namespace=1)
    host.run(11, namespace=2)
    with pytest.raises(AmbiguousError, match=r"(?s)10\.sock.*11\.sock"):
        host.find()


def test_netns_by_name_and_by_inode(host: Host) -> None:
    (host.namespaces / "red").write_text("")
    host.run(10, namespace=1, name="blue")
    host.run(11, namespace=(host.namespaces / "red").stat().st_ino)
    assert host.find(netns="blue") == 10
    assert host.find(netns="red") == 11
    with pytest.raises(NoDaemonError, match=r"(?s)no network namespace green. Running daemons:.*10\.sock.*11\.sock"):
        host.find(netns="green")


def test_netns_is_respected_if_only_one_daemon_runs(host: Host) -> None:
    host.run(10, namespace=1, name="blue")
    with pytest.raises(NoDaemonError):
        host.find(netns="green")


def test_after_a_restart_the_same_daemon_is_found(host: Host) -> None:
    before = host.run(10, namespace=1, name="blue").picture
    host.run(11, namespace=2, name="red")
    assert host.find(like=before) == 10
    host.run(12, namespace=3, name="green")
    restarted = replace(before, daemon=replace(before.daemon, config_file="/etc/gone.conf"))
    with pytest.raises(NoDaemonError, match=r"with /etc/gone\.conf"):
        host.find(like=restarted)


def test_a_hanging_daemon_does_not_hide_others(host: Host) -> None:
    host.run(10, namespace=own_namespace())
    host.hang(11, namespace=1)
    assert host.find() == 10


def test_only_the_chosen_daemon_gets_a_long_timeout(host: Host, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise a hanging daemon would delay each reload of another one by a minute."""
    asked = []

    def note_timeout(path: str, timeout: float, part: str) -> Status:
        asked.append((Path(path).name, timeout))
        return host.read_status(path, 0.2, part)

    monkeypatch.setattr("pyvrrp.observe.selection.read_status", note_timeout)
    host.run(10, namespace=own_namespace())
    find_daemon(directory=str(host.sockets), timeout=60)
    assert asked == [("10.sock", 60)]
    asked.clear()
    host.hang(11, namespace=1)
    find_daemon(directory=str(host.sockets), timeout=60)
    assert asked == [("10.sock", 5), ("11.sock", 5), ("10.sock", 60)]


@pytest.mark.parametrize(("netns", "kind"), [(None, AmbiguousError), ("blue", SilentError)])
def test_a_hanging_daemon_is_listed_if_it_may_be_meant(host: Host, netns: str | None, kind: type[ControlError]) -> None:
    host.run(10, namespace=1)
    host.hang(11, namespace=1)
    with pytest.raises(kind, match=r"(?s)10\.sock  pid 10.*11\.sock  the daemon at .* did not answer"):
        host.find(netns=netns)


def test_only_hanging_daemons(host: Host) -> None:
    host.hang(11, namespace=1)
    with pytest.raises(SilentError):
        host.find()
