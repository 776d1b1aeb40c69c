"""What `pyvrrp check` says about hashing schedulers with weight 0, and about a slow track_virtual_servers."""

from __future__ import annotations

import re

import pytest

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.tools.diagnosis.findings.severity import is_minor
from tests.property.pools.helpers.cluster import Cluster, Server, Settings
from tests.unit.config.helpers.files import only
from tests.unit.tools.diagnosis.helpers.examined import examine

INHIBIT, CHECK = "inhibit_on_failure", "TCP_CHECK {\n}"
SORRY = "sorry_server 10.0.0.9 80"


def pool(scheduler: str, lines: str, server: str = CHECK, servers: int = 2) -> str:
    blocks = "".join(f"real_server 10.0.0.{number + 1} 80 {{\n{server}\n}}\n" for number in range(servers))
    return f"virtual_server 192.0.2.1 80 {{\nprotocol TCP\nlb_kind DR\nlb_algo {scheduler}\n{lines}\n{blocks}}}\n"


def refusals(text: str) -> list[ConfigProblem]:
    return [problem for problem in examine(text) if "clients are refused" in problem.effect]


TRAPS = {
    "sh": (pool("sh", INHIBIT), "add `sh-fallback`"),
    "mh": (pool("mh", f"mh-port\n{INHIBIT}"), "add `mh-fallback`"),
    "dh": (pool("dh", f"flag-1\n{INHIBIT}"), "delete `inhibit_on_failure`"),
    "in the real server": (pool("sh", "", f"{INHIBIT}\n{CHECK}"), "add `sh-fallback`"),
    "announce": (pool("dh", f"announce dev lo\n{INHIBIT}"), "delete `inhibit_on_failure`"),
    "one server and a sorry server": (pool("sh", f"{SORRY}\n{INHIBIT}", servers=1), "add `sh-fallback`"),
    "inhibited sorry server": (pool("sh", f"{SORRY}\nsorry_server_inhibit"), "add `sh-fallback`"),
}
HARMLESS = {
    "fallback": pool("sh", f"sh-fallback\n{INHIBIT}"),
    "flag-1": pool("mh", f"flag-1\n{INHIBIT}"),
    "announce": pool("mh", f"announce dev lo\n{INHIBIT}"),
    "wrr": pool("wrr", INHIBIT),
    "not inhibited": pool("sh", SORRY),
    "saved by a command": pool("sh", "") + "server_changes {\n10.0.0.1:80 weight 0 [192.0.2.1]:tcp:80\n}\n",
    "no check": pool("sh", INHIBIT, ""),
    "one server": pool("sh", INHIBIT, servers=1),
}


@pytest.mark.parametrize(("text", "fix"), TRAPS.values(), ids=TRAPS)
def test_a_hashing_scheduler_refuses_the_clients_of_an_inhibited_server(text: str, fix: str) -> None:
    problem = only(refusals(text))
    assert problem.severity is Severity.WARNING
    assert "inhibit" in problem.span.text
    assert fix in str(problem.suggestion)


@pytest.mark.parametrize("text", HARMLESS.values(), ids=HARMLESS)
def test_other_pools_get_no_warning(text: str) -> None:
    assert refusals(text) == []


def test_weight_0_in_the_file_has_the_same_effect() -> None:
    problem = only(refusals(pool("sh", "real_server 10.0.0.7 80 {\nweight 0\n}")))
    assert problem.message == "sh can choose a server with weight 0: 10.0.0.7:80"


def test_doctor_calls_it_a_problem_only_if_a_healthy_pool_refuses_clients() -> None:
    assert is_minor(only(refusals(TRAPS["sh"][0])))
    assert not is_minor(only(refusals(TRAPS["inhibited sorry server"][0])))


@pytest.mark.parametrize(
    ("settings", "seconds"),
    [
        (Settings(), []),
        (Settings(virtual="delay_loop 16"), []),
        (Settings(virtual="delay_loop 17"), [61]),
        (Settings(virtual=""), [147]),
        (Settings(virtual="", urls=1), [216]),
        (Settings(virtual="", urls=1, members=2, pools=((1,), (2,))), [216]),
    ],
)
def test_tracking_that_needs_more_than_a_minute_gets_a_notice(settings: Settings, seconds: list[int]) -> None:
    notices = " ".join(found.message for found in examine(settings.text(100)) if found.severity is Severity.NOTICE)
    assert list(map(int, re.findall(r"track_virtual_servers needs up to (\d+) s", notices))) == seconds


def test_the_time_in_the_notice_is_that_of_the_slowest_takeover() -> None:
    """The servers become silent at different moments between two checks."""
    times = []
    for delay in range(60, 120, 5):
        cluster = Cluster(Settings(virtual="", urls=1))
        cluster.run(delay)
        (backup,) = (director for director in cluster.directors if not director.is_master)
        cluster.master.set_servers(Server.SILENT)
        seconds = 0
        while not backup.is_master and seconds < 300:
            cluster.run(1)
            seconds += 1
        times.append(seconds)
    assert 210 <= max(times) <= 216
