"""`pyvrrp genhash` has the same output and exit status as genhash of keepalived."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator

import pytest

from tests.topology.helpers.daemons import BIN, KEEPALIVED, PROGRAMS
from tests.topology.helpers.servers import Servers

pytestmark = [pytest.mark.root, pytest.mark.keepalived]

LONG = ["--server", "127.0.0.1", "--port", "{http}", "--url", "/"]
SHORT = ["-s", "127.0.0.1", "-p", "{http}", "-u", "/"]


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    made = Servers(tmp_path_factory.mktemp("servers"))
    yield made
    made.close()


def run(servers: Servers, command: list[str]) -> tuple[int, str]:
    """Exit status and standard output, without times."""
    ports = {"http": servers.web.port, "https": servers.https, "closed": servers.closed}
    argv = [word.format(**ports) for word in command]
    done = subprocess.run(argv, capture_output=True, timeout=60, check=False)
    return done.returncode, re.sub(r"= \d+ usecs", "= N usecs", done.stdout.decode("latin-1"))


def both(servers: Servers, *arguments: str) -> tuple[tuple[int, str], tuple[int, str]]:
    """The results of keepalived's program and of ours."""
    theirs = ["bash", "-c", 'exec -a genhash "$0" "$@"', PROGRAMS[KEEPALIVED]]  # genhash is a link to keepalived
    return run(servers, [*theirs, *arguments]), run(servers, [str(BIN / "genhash"), *arguments])


@pytest.mark.parametrize(
    "arguments",
    [
        SHORT,
        LONG,
        ["--ser", "127.0.0.1", "--po", "{http}", "--ur", "/"],
        [*SHORT, "-P", "1.1"],
        [*SHORT, "-P", "1.0c"],
        [*SHORT, "-V", "a.example"],
        ["-s", "::1", "-p", "{http}", "-u", "/"],
        ["-s", "127.0.0.1", "-p", "{http}", "-u", "/nosuch"],
        ["-S", "-s", "127.0.0.1", "-p", "{https}", "-u", "/"],
        ["-S", "-I", "-V", "b.example", "-s", "127.0.0.1", "-p", "{https}", "-u", "/"],
        [*SHORT, "-t", "3", "-m", "7"],
        # what goes wrong
        [],
        ["-h"],
        ["-x"],
        ["-s", "127.0.0.1", "-p", "{http}"],
        ["-s", "nosuch", "-p", "{http}", "-u", "/"],
        ["-s", "127.0.0.1", "-p", "http", "-u", "/"],
        ["-s", "127.0.0.1", "-p", "65536", "-u", "/"],
        [*SHORT, "-P", "2"],
        [*SHORT, "extra"],
    ],
    ids=" ".join,
)
def test_the_same_digest_and_status(servers: Servers, arguments: list[str]) -> None:
    theirs, ours = both(servers, *arguments)
    assert ours == theirs


def test_verbose_output_has_the_same_layout(servers: Servers) -> None:
    (status, theirs), (own_status, ours) = both(servers, "-v", *SHORT)
    date = re.compile(r"^(00(32|48|64|80) |Date:).*", re.MULTILINE)  # lines of the dump, and the header
    assert (own_status, date.sub("", ours)) == (status, date.sub("", theirs))


def test_an_unreachable_server_is_reported_with_exit_status_0(servers: Servers) -> None:
    theirs, ours = both(servers, "-s", "127.0.0.1", "-p", "{closed}", "-u", "/")
    assert (theirs[0], ours[0]) == (0, 0)
    assert (theirs[1], ours[1]) == ("Connection failed\n", "Connection failed: connection refused\n")


@pytest.mark.parametrize(
    "command",
    [["pyvrrpd", "-T"], ["pyvrrpd", "--genhash"], ["pyvrrpd", "-n", "-T"], ["pyvrrp", "genhash"]],
    ids=" ".join,
)
def test_other_names_of_genhash(servers: Servers, command: list[str]) -> None:
    expected = run(servers, [str(BIN / "genhash"), *SHORT])
    assert expected[0] == 0
    assert run(servers, [str(BIN / command[0]), *command[1:], *SHORT]) == expected
