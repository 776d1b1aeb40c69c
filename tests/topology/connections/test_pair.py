"""What directors with `keep_connections` know of each other."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from pyvrrp.observe.events import find_events
from pyvrrp.observe.known_directors import FILE
from tests.topology.helpers.daemons import KEEPALIVED, OURS, pyvrrp, show
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root


def first_lines(lab: Lab, name: str) -> str:
    """Those of `pyvrrp show`, which say who has the addresses."""
    return show("--socket", lab.daemons[name].socket).stdout.partition("\npyvrrpd ")[0]


@pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)
def test_each_of_three_directors_knows_the_others(lab: Lab) -> None:
    """Each one is master of an address, and two of them are connected to the third one only."""
    names = list(lab.hosts)
    configurations = {}
    for number, name in enumerate(names):
        configurations[name] = [
            instance(
                f"V{role}",
                vrid=51 + role,
                priority=200 if role == number else 100 - 10 * ((role - number) % 3),
                vips=(f"192.0.2.{101 + role}/24",),
                more="keep_connections" if role == 0 else "",
            )
            for role in range(3)
        ]
        lab.start(name, OURS, *configurations[name])
    for number, name in enumerate(names):
        other = lab.address(names[(number + 2) % 3])
        text = f"This machine has 192.0.2.{101 + number}; {other} would take over."
        lab.until(lambda: text in first_lines(lab, name), within=40, what=f"{name} says: {text}")  # noqa: B023
    socket = lab.daemons["d2"].socket

    def owners(address: str = "192.0.2.103") -> list[str]:
        """The last ones of an address, as the second director knows them."""
        said = pyvrrp("events", "--timeline", "--json", address, "--socket", socket).stdout.splitlines()
        return json.loads(said[-1])["owners"] if said else []

    lab.until(lambda: owners() == [lab.address("d3")], within=40, what="d2 knows the events of d3")
    Path(find_events(socket=socket), FILE).unlink(missing_ok=True)
    lab.until(lambda: owners() == [lab.address("d3")], what="the daemon has the events that the file lacks")
    lab.reload("d2", *(conf.replace("192.0.2.102/24", "192.0.2.102/24\n 192.0.2.109") for conf in configurations["d2"]))
    lab.until(lambda: owners("192.0.2.109") == ["this machine"], what="it knows the new address")
    assert pyvrrp("events", "192.0.2.109", "--socket", socket).stdout


def test_a_new_director_with_a_fault_finds_the_master(lab: Lab) -> None:
    """It has never heard an advertisement."""
    script = "vrrp_script web {\n script /bin/false\n interval 1\n}\n"
    lab.start("d1", OURS, instance(priority=150, more="keep_connections"))
    lab.until_master("d1")
    lab.start("d2", OURS, script, instance(more="keep_connections\ntrack_script {\n web\n }"))
    text = f"{lab.address('d2')} would not take over: its track_script web fails"
    lab.until(lambda: text in first_lines(lab, "d1"), within=40, what=f"d1 says: {text}")

    def known() -> list[tuple[str, bool]]:
        return [(other["address"], other["is_there"]) for other in lab.daemons["d2"].show()["other_directors"] or ()]

    lab.until(lambda: known() == [(lab.address("d1"), True)], within=40, what="d2 knows d1")


@pytest.mark.keepalived
def test_a_failover_to_a_keepalived_whose_priority_fell_warns(lab: Lab, tmp_path: Path) -> None:
    """Its advertisements do not show whether a check or a reload has lowered the priority."""
    health = tmp_path / "runs"
    health.touch()
    for name, program, priority, command in (("d1", KEEPALIVED, 101, f"-e {health}"), ("d2", OURS, 100, "1")):
        script = f'vrrp_script web {{\n script "/usr/bin/test {command}"\n interval 1\n weight 2\n user root\n}}\n'
        lab.start(name, program, script, instance(priority=priority, more="track_script {\n web\n }"))
    lab.until(lambda: lab.daemons["d2"].instance("VI_1")["master_priority"] == 103, what="d2 follows d1")
    health.unlink()
    text = "track_script web probably failed there: its priority fell from 103 to 101"
    lab.until(lambda: f"may take over, but {text}" in first_lines(lab, "d2"), what="d2 knows why it is master")
    done = pyvrrp("failover", "--socket", lab.daemons["d2"].socket)
    assert (done.returncode, text in done.stderr) == (0, True)
    lab.until_master("d1")
