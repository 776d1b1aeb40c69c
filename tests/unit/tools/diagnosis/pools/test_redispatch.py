"""`pyvrrp check` says where `redispatch` has no effect, and where the limit for all probes makes it slower."""

from __future__ import annotations

import pytest

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.redispatch import PROBES_PER_SECOND
from pyvrrp.tools.diagnosis.examinations import EXAMINATIONS
from pyvrrp.tools.diagnosis.findings.severity import is_minor
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web


def pool(lines: str = "", head: str = "192.0.2.10 80", servers: int = 2) -> str:
    blocks = "".join(f"real_server 10.0.{n // 200}.{n % 200 + 1} 80 {{\nTCP_CHECK {{\n}}\n}}\n" for n in range(servers))
    return f"virtual_server {head} {{\nredispatch\nlb_algo rr\nlb_kind NAT\nprotocol TCP\n{lines}\n{blocks}}}\n"


def problems(text: str) -> list[ConfigProblem]:
    return [problem for problem in examine(text + web(), HOST, EXAMINATIONS) if "redispatch" in problem.message]


@pytest.mark.parametrize("text", [pool(), pool("lb_algo sh\nredispatch off"), pool(servers=PROBES_PER_SECOND // 5)])
def test_nothing_is_said_where_it_works_or_is_off(text: str) -> None:
    assert problems(text) == []


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (pool("persistence_timeout 60"), "has no effect, because persistence"),
        (pool("lb_algo sh"), "has no effect, because lb_algo sh"),
        (pool("protocol UDP"), "has no effect, because the protocol is not TCP"),
        (
            "virtual_server_group g {\n192.0.2.10 80\n192.0.2.10 443\n}\n" + pool("lb_kind DR", "group g"),
            "several ports",
        ),
    ],
)
def test_a_useless_keyword_is_a_warning_but_no_problem_for_doctor(text: str, words: str) -> None:
    (problem,) = problems(text)
    assert words in problem.message
    assert (problem.severity, problem.span.text) == (Severity.WARNING, "redispatch")
    assert is_minor(problem)


def test_a_single_server_is_only_a_notice() -> None:
    assert [problem.severity for problem in problems(pool(servers=1))] == [Severity.NOTICE]


def test_all_pools_share_the_limit() -> None:
    (problem,) = problems("".join(pool(head=f"192.0.2.10 {port}", servers=PROBES_PER_SECOND // 5) for port in (80, 81)))
    assert "only every 0.4 s instead of 0.2 s" in problem.message
    assert problem.severity is Severity.NOTICE
