"""track_script and notify scripts, with pyvrrpd and with keepalived."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.interop.conftest import Pair
from tests.topology.helpers.lab import CALM, Lab, instance

pytestmark = pytest.mark.root

SECURE = "global_defs {\n    enable_script_security\n    script_user root\n}\n"


def check(flag: Path, *more: str) -> str:
    lines = "".join(f"    {line}\n" for line in more)
    return f'vrrp_script fit {{\n    script "/usr/bin/test -e {flag}"\n    interval 1\n    timeout 60\n{lines}}}\n'


def tracked(priority: int, more: str = "") -> str:
    return instance(priority=priority, more=f"track_script {{\n        fit\n    }}\n    {more}")


def test_a_failed_script_causes_a_failover_until_it_succeeds(lab: Lab, pair: Pair, tmp_path: Path) -> None:
    flag = tmp_path / "fit"
    flag.touch()
    lab.start("d1", pair.d1, SECURE, check(flag), tracked(150))
    lab.until_master("d1")
    lab.start("d2", pair.d2, instance(priority=100))
    lab.until_backup("d2")
    flag.unlink()
    lab.until_master("d2")
    flag.touch()
    lab.until_master("d1")


def test_the_weight_of_a_script_changes_the_priority(lab: Lab, pair: Pair, tmp_path: Path) -> None:
    flag = tmp_path / "fit"
    flag.touch()
    lab.start("d1", pair.d1, SECURE, check(flag, "weight -80"), tracked(150))
    lab.until_master("d1")
    lab.start("d2", pair.d2, instance(priority=100))
    lab.until_backup("d2")
    flag.unlink()
    lab.until_master("d2")
    assert {advert.priority for advert in lab.adverts("d1")} >= {150, 70}


@pytest.mark.parametrize("init", ["init_fail", ""], ids=["init_fail", "plain"])
def test_the_initial_state_of_a_script(lab: Lab, program: str, init: str, tmp_path: Path) -> None:
    """The first success counts at once, and nothing reports FAULT before it: notify_fault may shut a database down."""
    notes = tmp_path / "notes"
    notify = f"notify \"/bin/sh -c 'echo $2 >> {notes}'\"\n"
    text = "global_defs {\n    script_user root\n}\n"
    for number, weight in enumerate((0, -50, 50), start=1):
        name, vrid = f"s{number}", 50 + number
        text += (
            f'vrrp_script {name} {{\nscript "/bin/true"\ninterval 1\ntimeout 60\nrise 5\nweight {weight}\n{init}\n}}\n'
        )
        text += instance(
            f"V{number}",
            priority=150,
            interval=CALM,  # the first success must precede the first advertisement
            vrid=vrid,
            vips=(f"192.0.2.{vrid}/24",),
            more=f"track_script {{\n{name}\n}}\n{notify}",
        )
    lab.start("d1", program, text)

    def priorities(vrid: int) -> list[int]:
        return list(dict.fromkeys(advert.priority for advert in lab.adverts("d1", vrid=vrid)))

    wanted = {51: [150], 52: [150], 53: [200]}
    lab.until(lambda: {vrid: priorities(vrid) for vrid in wanted} == wanted, what=f"{wanted}")
    lab.until(lambda: notes.exists() and notes.read_text().count("MASTER") == 3, what="all scripts have run")
    assert "FAULT" not in notes.read_text()


def test_notify_scripts_have_the_arguments_of_keepalived(lab: Lab, program: str, tmp_path: Path) -> None:
    # Not below the test's own directory: script security demands that only root can change each parent directory.
    notes = tmp_path / "notes"
    said = f"/bin/sh -c 'echo $0 $* >> {notes}'"
    more = f'notify_master "{said} master"\n    notify_backup "{said} backup"\n    notify "{said} all"'
    lab.start("d1", program, "global_defs {\n    script_user root\n}\n", instance(priority=150, more=more))
    wanted = {"backup", "master", "all INSTANCE VI_1 BACKUP 150", "all INSTANCE VI_1 MASTER 150"}

    def noted() -> set[str]:
        return set(notes.read_text().splitlines()) if notes.exists() else set()

    lab.until(lambda: noted() == wanted, what=f"{wanted} in {notes}")
    lab.stop("d1")
    lab.until(lambda: "all INSTANCE VI_1 STOP 150" in noted(), what="the stop is reported")
