"""The recipes of docs/slow-start.md, and `uthreshold`, with real IPVS."""

from __future__ import annotations

import re
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.kernel.helpers.init_bed import InitBed
from tests.kernel.helpers.traffic_bed import NAMES, VIP, private
from tests.releases import LAST_VERSION
from tests.topology.helpers.commands import add_release
from tests.topology.helpers.daemons import BIN, OURS, Daemon

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 80
PAGE = (Path(__file__).parents[2] / "docs/slow-start.md").read_text()
SHARED, ONE_AT_A_TIME = re.findall(r"```conf\n(.*?)```", PAGE, re.DOTALL)


@pytest.fixture
def bed(tmp_path: Path) -> Iterator[InitBed]:
    with closing(InitBed(tmp_path)) as bed:
        bed.init()
        bed.directors["d1"].set_sysctls(*bed.sysctls)
        yield bed


def start(bed: InitBed, text: str) -> None:
    """Start a director that expects no other one."""
    bed.start(re.sub(r"keep_connections|reset_broken_connections|share_drains", "", text))
    bed.until(lambda: bed.directors["d1"].holds(VIP) and bed.in_use(), what="d1 balances")


def pyvrrp(bed: InitBed, *arguments: str, director: str = "d1") -> subprocess.CompletedProcess[str]:
    command = bed.directors[director].command(str(BIN / "pyvrrp"), *arguments)
    return subprocess.run(command, capture_output=True, text=True, check=False)


def with_recipe(bed: InitBed, recipe: str) -> str:
    """The file of `pyvrrp init` with the recipe's pool, and the addresses and the forwarding method of the bed."""
    recipe = recipe.replace("192.0.2.10", VIP).replace("lb_kind DR", "lb_kind NAT")
    for number, name in enumerate(NAMES, 21):
        recipe = recipe.replace(f"192.0.2.{number}", private(name))
    return bed.files["d1"].partition("\nvirtual_server ")[0] + "\n" + recipe


def assert_clients_go_to(bed: InitBed, *names: str) -> None:
    bed.until(lambda: bed.in_use() >= set(names) and set(bed.asked(4)) == set(names), what=f"clients go to {names}")


@pytest.mark.release
@pytest.mark.parametrize(
    ("recipe", "usual"), [(SHARED, ("rs1", "rs2")), (ONE_AT_A_TIME, ("rs1",))], ids=["sorry server", "fo"]
)
def test_a_standby_is_checked_and_used_last(bed: InitBed, recipe: str, usual: tuple[str, ...]) -> None:
    start(bed, with_recipe(bed, recipe))
    daemon = bed.daemons["d1"]
    assert_clients_go_to(bed, *usual)
    for command in (("check", str(daemon.conf)), ("doctor", "--listen", "0")):
        result = pyvrrp(bed, *command)
        assert result.returncode == 0, result.stdout + result.stderr

    for name in ("rs1", "rs3"):
        bed.answers.die(name, "inet")
    bed.until(lambda: bed.in_use() == {"rs2"}, what="rs1 is down")
    bed.until(lambda: f"Disabling service [{private('rs3')}]" in daemon.log(), what="the standby's check fails")
    assert bed.asked(4) == ["rs2"] * 4

    bed.answers.serve(bed.servers["rs3"], "inet")
    bed.answers.die("rs2", "inet")
    bed.until(lambda: bed.in_use() == {"rs3"}, what="only the standby is in use")
    with closing(bed.connect()) as connection:
        assert connection.ask() == "rs3"
        row = re.search(r"^TCP .* up +(\d+)", pyvrrp(bed, "show", "lvs").stdout, re.MULTILINE)
        assert row is not None
        assert row[1] == "1", "the active connections of the pool"

        bed.answers.serve(bed.servers["rs1"], "inet")
        assert_clients_go_to(bed, "rs1")
        assert connection.ask() == "rs3"


def test_a_server_that_returns_gets_a_tenth_until_the_keyword_is_removed(bed: InitBed) -> None:
    start(bed, bed.files["d1"].replace("protocol TCP", "protocol TCP\nslow_start 9000"))
    bed.answers.statuses["rs3"] = 503
    bed.until(lambda: bed.in_use() == {"rs1", "rs2"}, what="rs3 is down")
    bed.answers.statuses["rs3"] = 200
    bed.until(lambda: bed.in_use() == set(NAMES), what="rs3 is back")
    assert Counter(bed.asked(21)) == {"rs1": 10, "rs2": 10, "rs3": 1}
    assert "slow start: 10 % of its weight" in pyvrrp(bed, "show", "lvs").stdout

    bed.reload(bed.daemons["d1"].conf.read_text().replace("slow_start 9000", ""))
    bed.until(lambda: weights(bed, "d1") == [1, 1, 1], what="the weights are restored")


def weights(bed: InitBed, director: str) -> list[int]:
    return [int(line.split()[-1]) for line in sorted(bed.table(director)) if line.startswith("-a")]


@pytest.mark.release
@pytest.mark.parametrize("backup", [OURS, LAST_VERSION])
def test_a_pair_continues_a_slow_start_and_reports_no_difference(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, backup: str
) -> None:
    its_weights = [10, 10, 1]
    add_release(LAST_VERSION, tmp_path, monkeypatch)
    with closing(InitBed(tmp_path, 2)) as bed:
        bed.init()
        for name, program in (("d1", OURS), ("d2", backup)):
            text = bed.files[name].replace("advert_int 0.2", "advert_int 2")  # a busy machine must cause no failover
            text = text.replace("protocol TCP", "protocol TCP\nslow_start 9000")
            if program != OURS:  # 0.16.0 does not know the keyword
                text = re.sub(r" *redispatch.*\n", "", text)
            bed.daemons[name] = Daemon(program, bed.directors[name], tmp_path, text)
            bed.until(lambda: bed.directors["d1"].holds(VIP), what="d1 is master")
        bed.until(lambda: "copied from" in bed.daemons["d2"].log(), what="the directors are connected")

        assert pyvrrp(bed, "drain", private("rs3"), "--wait", "1m", director="d2").returncode == 0
        for command in (("undrain", private("rs3")), ("reload",), ("restart",)):
            assert pyvrrp(bed, *command).returncode == 0
            bed.until(lambda: weights(bed, "d1") == [10, 10, 1], what=f"the slow start runs after {command[0]}")
        bed.until(lambda: weights(bed, "d2") == its_weights, what="d2 has the order")
        bed.until(lambda: pyvrrp(bed, "status", "--takeover").returncode == 0, what="d2 would take over")
        for name, daemon in bed.daemons.items():
            assert not re.search("differs|another program|ipvsadm", daemon.log())
            assert "differs" not in pyvrrp(bed, "show", director=name).stdout
        assert "slow start of 9000 s begins" in pyvrrp(bed, "events").stdout

        assert pyvrrp(bed, "failover").returncode == 0
        assert Counter(bed.asked(sum(its_weights))) == dict(zip(NAMES, its_weights, strict=True))


@pytest.mark.release
def test_show_and_doctor_tell_that_uthreshold_refuses_clients(bed: InitBed) -> None:
    start(bed, re.sub(r"(real_server .*\{)", r"\1\nuthreshold 2\nlthreshold 1", bed.files["d1"]))
    assert sorted(bed.asked(3)) == list(NAMES)
    assert "uthreshold" not in pyvrrp(bed, "show").stdout

    assert sorted(bed.asked(4)) == ["-", *NAMES]
    shown = pyvrrp(bed, "show").stdout
    assert shown.startswith(f"IPVS refuses new clients of {VIP}:80")
    assert shown.count("uthreshold reached") == len(NAMES)
    doctor = pyvrrp(bed, "doctor", "--listen", "0")
    assert "IPVS refuses new clients" in doctor.stdout
    assert doctor.returncode == 1

    conf = bed.daemons["d1"].conf
    conf.write_text(conf.read_text().replace("uthreshold 2", "uthreshold 3"))
    assert pyvrrp(bed, "reload").returncode == 0
    assert sorted(bed.asked(4)) == ["-", *NAMES], "the advice to raise uthreshold works, and the new limit applies"
