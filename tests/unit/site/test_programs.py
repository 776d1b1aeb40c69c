"""The table of programs has no contradictions."""

from __future__ import annotations

import pytest

from pyvrrp.site.programs import POSTGRES, PROGRAMS, REDIS, UNKNOWN, Program, by_name, by_process
from pyvrrp.tools.database_checks import BY_DATABASE


def test_each_name_finds_its_row() -> None:
    assert [name for program in PROGRAMS for name in program.names if by_name(name) is not program] == []


def test_rows_that_share_a_process_agree_about_its_data() -> None:
    for program in PROGRAMS:
        for other in map(by_process, program.processes):
            assert (other.store, other.is_proxy) == (program.store, program.is_proxy), program.names


def test_a_store_has_a_port_and_no_role() -> None:
    assert [program.names for program in PROGRAMS if program.store and (program.role or not program.ports)] == []


def test_each_database_check_exists() -> None:
    assert {program.database_check for program in PROGRAMS} - {""} == set(BY_DATABASE)


@pytest.mark.parametrize(
    ("name", "program"),
    [("postgresql@15-main.service", POSTGRES), ("PostgreSQL-16", POSTGRES), ("redis_6379", REDIS), ("", UNKNOWN)],
)
def test_a_name_can_have_an_instance_or_a_version(name: str, program: Program) -> None:
    assert by_name(name) is program
