"""What `pyvrrp check` says about nb_get_retry in the checks in which keepalived ignores it."""

from __future__ import annotations

import pytest

from pyvrrp.config.exit_status import exit_status
from pyvrrp.errors import ConfigProblem
from tests.unit.config.helpers.files import loaded, only


def problems_of(kind: str, lines: str, inherited: str = "", servers: int = 1) -> tuple[ConfigProblem, ...]:
    check = f"{kind} {{\n{lines}\nconnect_timeout 3\ndelay_before_retry 3\n}}"
    pool = "".join(f"real_server 10.0.0.{number + 1} 80 {{\n{check}\n}}\n" for number in range(servers))
    options = f"protocol TCP\nlb_algo rr\nlb_kind NAT\ndelay_loop 6\n{inherited}"
    return loaded(f"virtual_server 192.0.2.1 80 {{\n{pool}{options}\n}}\n").problems


@pytest.mark.parametrize(
    ("kind", "lines", "inherited", "times", "retry"),
    [
        ("TCP_CHECK", "nb_get_retry 3", "", "21 to 27 s (keepalived: 9 to 15 s)", 1),
        ("TCP_CHECK", "nb_get_retry 0", "", "3 to 9 s (keepalived: 9 to 15 s)", 1),
        ("TCP_CHECK", "nb_get_retry 3", "retry 2", "21 to 27 s (keepalived: 15 to 21 s)", 2),
        ("UDP_CHECK", "nb_get_retry 3\nrequire_reply", "", "21 to 27 s (keepalived: 9 to 15 s)", 1),
        ("UDP_CHECK", "nb_get_retry 3", "", "9 to 15 s (keepalived: 3 to 9 s)", 1),
    ],
)
def test_both_times_are_given(kind: str, lines: str, inherited: str, times: str, retry: int) -> None:
    problem = only(problems_of(kind, lines, inherited))
    assert problem.effect.endswith(f"counts as down after {times}")
    assert f"`retry {retry}` to keep keepalived's time" in str(problem.suggestion)
    assert exit_status([problem]) == 5


@pytest.mark.parametrize(
    ("kind", "lines", "effect"),
    [
        ("TCP_CHECK", "nb_get_retry 1", "read as `retry`"),
        ("TCP_CHECK", "retry 1\nnb_get_retry 3", "ignored, because the block has `retry`"),
        ("HTTP_GET", "nb_get_retry 3\nurl {\npath /\n}", "read as `retry`"),
    ],
)
def test_no_times_are_given_if_keepalived_has_the_same(kind: str, lines: str, effect: str) -> None:
    assert only(problems_of(kind, lines)).effect == effect


def test_each_of_many_equal_servers_gets_the_times() -> None:
    problems = problems_of("TCP_CHECK", "nb_get_retry 3", servers=50)
    assert sum("21 to 27 s" in problem.effect for problem in problems) == 50
