"""Which workers run without work, and which of their scripts are checked."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.config.exit_status import check_status
from pyvrrp.errors import Severity
from pyvrrp.runtime.options import Options
from pyvrrp.runtime.role import ROLES, config_for, wanted_roles
from pyvrrp.supervision.configuration import check_scripts
from tests.unit.config.helpers.files import loaded, only

AS_KEEPALIVED = Options(command_line=("keepalived",))
FIFO = "global_defs {\nnotify_fifo /run/events\nnotify_fifo_script /bin/cat\n}\n"


def wanted(text: str, options: Options, running: tuple[str, ...] = ()) -> set[str]:
    found = loaded(text)
    return wanted_roles(found.config, options, found.blocks, running)


@pytest.mark.parametrize(
    ("text", "roles"),
    [
        ("virtual_server 192.0.2.1 80 {\n}\n", {"checkers"}),
        ("virtual_server fwmark 1 {\nsorry_server 192.0.2.2 80\n}\n", {"checkers"}),
        ("virtual_server 192.0.2.1 80 {\nreal_server wrong 80 {\n}\n}\n", {"checkers"}),
        ("virtual_server group missing {\n}\n", {"checkers"}),
        ("virtual_server_group alone {\n192.0.2.1 80\n}\n", set()),
        ("static_rules {\n}\n", {"vrrp"}),
        ("bfd_instance B {\n}\n", {"bfd"}),
        (FIFO, set()),
    ],
)
def test_a_block_without_work_has_its_worker_as_in_keepalived(text: str, roles: set[str]) -> None:
    assert wanted(text, Options()) == roles
    assert wanted(text, Options(run_vrrp=False, run_checkers=False, run_bfd=False)) == set()


@pytest.mark.parametrize(
    ("text", "options", "roles"),
    [("", Options(), set()), ("", AS_KEEPALIVED, set(ROLES)), (FIFO, Options(), {"vrrp", "checkers"})],
)
def test_the_workers_that_stay_without_their_last_block(text: str, options: Options, roles: set[str]) -> None:
    assert wanted(text, options, tuple(ROLES)) == roles


def test_a_checkers_worker_without_work_starts_the_only_reader_of_the_shared_fifo() -> None:
    config = loaded(FIFO).config
    parts = [config_for(role, config, Options(), {"vrrp", "checkers"}) for role in ("vrrp", "checkers")]
    assert [bool(part.global_defs.fifos.notify_fifo_script) for part in parts] == [False, True]


@pytest.mark.parametrize("fifo", ["notify_fifo", "vrrp_notify_fifo", "lvs_notify_fifo"])
def test_an_unsafe_script_of_an_idle_fifo_is_refused_with_a_notice(fifo: str, tmp_path: Path) -> None:
    script = tmp_path / "reader"
    script.write_text("#!/bin/sh\n")
    script.chmod(0o777)
    text = f"global_defs {{\nenable_script_security\nscript_user root\n{fifo} /run/f\n{fifo}_script {script}\n}}\n"
    checked = check_scripts(loaded(text), 60)
    assert getattr(checked.config.global_defs.fifos, f"{fifo}_script") is None
    assert only(checked.problems).severity is Severity.NOTICE
    assert check_status(checked.problems) == 0
