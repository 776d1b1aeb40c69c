"""A misplaced brace costs the same blocks as in keepalived 2.2.7, whose processes skip each other's blocks."""

from __future__ import annotations

import pytest

from pyvrrp.errors import Severity
from tests.unit.config.helpers.files import loaded

MAIL = "global_defs {\nnotification_email a@example.org\nrouter_id one\n}\n"


def instance(number: int, more: str = "") -> str:
    lines = f"interface eth0\nvirtual_router_id {number}\nvirtual_ipaddress {{\n10.0.0.{number}\n}}\n{more}"
    return f"vrrp_instance V{number} {{\n{lines}}}\n"


def server(port: int, check: str = "TCP_CHECK {\n}\n") -> str:
    return f"virtual_server 10.0.0.1 {port} {{\nprotocol TCP\nreal_server 10.0.1.1 80 {{\n{check}}}\n}}\n"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (MAIL + instance(1) + instance(2), "V1 V2"),
        (MAIL + server(80) + server(81) + instance(1), "V1 80 81"),
        (server(80, "TCP_CHECK\n") + instance(1) + instance(2), "V1 V2 80"),
        (server(80, "TCP_CHECK\n") + instance(1) + server(81), "V1 80 81"),
        (instance(1, "track_interface eth1\n") + server(80), "V1 80"),
        (instance(1, "authentication\n") + server(80) + instance(2), "V1 V2 80"),
        # The process that misreads a block loses the next one of its own.
        (instance(1, "authentication\n") + instance(2) + instance(3), "V1 V3"),
        # The parent process sees no virtual server, and starts no checker process.
        (MAIL + server(80) + instance(1), "V1"),
        # The other processes skip the rest of the file.
        (server(80)[:-2] + instance(1) + instance(2), "80"),
        (instance(1)[:-2] + server(80) + server(81), "V1"),
    ],
)
def test_the_blocks_that_run(text: str, expected: str) -> None:
    result = loaded(text)
    names = [found.name for found in result.config.vrrp_instances]
    names += [str(found.key.endpoint.port) for found in result.config.virtual_servers]
    assert " ".join(names) == expected
    assert not result.fatal
    assert any(problem.severity is Severity.ERROR for problem in result.problems)


def test_a_script_after_the_mistake_is_tracked() -> None:
    result = loaded(MAIL + "vrrp_script s {\nscript /bin/true\n}\n" + instance(1, "track_script {\ns\n}\n"))
    assert [track.name for track in result.config.vrrp_instances[0].track_script] == ["s"]
    assert len(result.scripts) == 1


def test_problems_name_the_mistake_and_the_errors_of_a_used_block() -> None:
    result = loaded(MAIL + instance(1, "track_file {\nf\n}\nprioritty 5\n") + instance(2))
    by_line = {problem.span.line: problem for problem in result.problems}
    assert by_line[2].suggestion == "write `notification_email { a@example.org }`"
    assert by_line[5].effect == "this block is used nevertheless (as in keepalived)"
    assert by_line[14].message == "`prioritty` is not a keyword of vrrp_instance"
    assert not result.fatal


def test_a_skipped_block_is_named() -> None:
    result = loaded(server(80)[:-2] + instance(1) + instance(2))
    messages = [problem.message for problem in result.problems]
    assert "`vrrp_instance V2` is inside an earlier block, which is not closed" in messages


def test_a_mistake_in_a_lost_block_still_counts_as_damage() -> None:
    """A reload refuses a damaged file."""
    result = loaded(server(80).replace("}\n}\n}", "}\n} {\n}") + MAIL)
    assert [problem.span.line for problem in result.problems if problem.damage] == [9, 9]
