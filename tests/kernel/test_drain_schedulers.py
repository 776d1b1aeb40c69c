"""What real clients see with each scheduler while a command keeps a real server at weight 0."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest

from pyvrrp import api
from pyvrrp.cli.drain import drain
from pyvrrp.cli.restart import restart
from pyvrrp.cli.server import change
from pyvrrp.config.lvs.virtual_servers import SCHEDULERS
from tests.kernel.helpers.traffic_bed import NAMES, PORT, VIP, TrafficBed, pool, public, virtual

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 60

CLIENTS = {
    "inet": [f"10.77.0.{number}" for number in range(101, 121)],
    "inet6": [f"fd77::{number}" for number in range(101, 121)],
}
MARK = 7
REFUSED = "-"
RS1 = f"{public('rs1')}:{PORT}"


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TrafficBed]:
    with contextlib.closing(TrafficBed(tmp_path_factory.mktemp("schedulers"))) as made:
        made.hold_vip()
        made.answer_through("DR")
        made.client.run_ip(*(f"address add {client} dev eth0" for clients in CLIENTS.values() for client in clients))
        made.directors["d1"].run("tc", "qdisc", "add", "dev", "eth0", "ingress")
        made.directors["d1"].run(*f"tc filter add dev eth0 ingress matchall action skbedit mark {MARK}".split())
        start(made, conf("rr"))
        yield made


@pytest.fixture
def bed(network: TrafficBed) -> Iterator[TrafficBed]:
    yield network
    for service in api.status(socket=control(network)).virtual_servers:
        for server in service.real_servers:
            if server.drained:
                api.undrain(server.address, socket=control(network))


def conf(scheduler: str, weight: int = 1, family: str = "inet") -> str:
    servers = pool(method="DR", family=family, weights=(weight,) * 3)
    return virtual(servers, scheduler=scheduler, method="DR", family=family)


def start(bed: TrafficBed, text: str) -> None:
    """Start the daemon with the same state directory in all tests."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("STATE_DIRECTORY", str(bed.directory / "state"))
        bed.start(text)


def control(bed: TrafficBed) -> str:
    return bed.daemons["d1"].socket


def answers(bed: TrafficBed, family: str = "inet") -> list[str]:
    """The server that answers each client."""

    def ask(client: str) -> str:
        try:
            with contextlib.closing(bed.connect(family, source=client)) as connection:
                return connection.ask()
        except OSError:
            return REFUSED

    return [ask(client) for client in CLIENTS[family]]


def moved(before: list[str], after: list[str]) -> set[str]:
    """The servers that have lost a client."""
    return {old for old, new in zip(before, after, strict=True) if old != new}


def has_fallback(bed: TrafficBed) -> bool:
    return any("fallback" in rule or "flag-1" in rule for rule in bed.table())


# The test kernel has no twos.
@pytest.mark.parametrize(
    "scheduler",
    [
        pytest.param(name, marks=() if name == "wlc" else pytest.mark.release)
        for name in SCHEDULERS
        if name not in ("sh", "mh", "dh", "twos")
    ],
)
def test_other_servers_get_all_clients(bed: TrafficBed, scheduler: str) -> None:
    bed.reload(conf(scheduler, weight=100))
    assert f"-s {scheduler}" in bed.table()[0]
    used = bed.ask()
    assert api.drain(public(used), socket=control(bed)).warnings == ()
    assert set(answers(bed)) <= set(NAMES) - {used}
    assert not has_fallback(bed)


@pytest.mark.parametrize(
    ("scheduler", "weight", "kind"), [("sh", 1, "inet6"), ("sh", 1, "mark"), ("mh", 5, "inet"), ("mh", 1, "group")]
)
def test_only_the_clients_of_the_drained_server_move(bed: TrafficBed, scheduler: str, weight: int, kind: str) -> None:
    family = "inet6" if kind == "inet6" else "inet"
    text = conf(scheduler, weight, family)
    if kind == "group":
        text = f"virtual_server_group G {{\n10.77.0.9 80\n{VIP} 80\n}}\n" + text.replace(f"{VIP} 80", "group G")
    elif kind == "mark":
        text = text.replace(f"{VIP} 80", f"fwmark {MARK}").replace("protocol TCP", "").replace(" 80 {", " {")
    bed.reload(text)
    before = answers(bed, family)
    assert set(before) == set(NAMES)
    assert api.drain(public("rs1", family), socket=control(bed)).warnings == ()
    after = answers(bed, family)
    assert set(after) == {"rs2", "rs3"}
    assert moved(before, after) == {"rs1"}
    api.undrain(public("rs1", family), socket=control(bed))
    assert answers(bed, family) == before
    assert not has_fallback(bed)


@pytest.mark.release
def test_sh_with_weights_moves_other_clients_too(bed: TrafficBed, capsys: pytest.CaptureFixture[str]) -> None:
    bed.reload(conf("sh", weight=5))
    before = answers(bed)
    assert change("weight", RS1, virtual_server=None, weight=0, save=False, socket=control(bed), netns=None) == 0
    assert "can also move clients of other servers" in capsys.readouterr().err
    after = answers(bed)
    assert set(after) == {"rs2", "rs3"}
    assert moved(before, after) > {"rs1"}
    assert change("weight", RS1, virtual_server=None, weight=5, save=False, socket=control(bed), netns=None) == 0
    assert answers(bed) == before
    assert not has_fallback(bed)


def test_an_announced_pool_avoids_an_inhibited_server(bed: TrafficBed) -> None:
    more = "inhibit_on_failure\n announce dev lo\n announce_linger 0"
    bed.reload(virtual(pool(method="DR", more="TCP_CHECK {\n}"), scheduler="mh", method="DR", more=more))
    before = answers(bed)
    bed.answers.die("rs1", "inet")
    try:
        bed.until(lambda: any(RS1 in rule and "-w 0" in rule for rule in bed.table()), what="rs1 has weight 0")
        after = answers(bed)
    finally:
        bed.answers.serve(bed.servers["rs1"], "inet")
    assert REFUSED not in after
    assert moved(before, after) == {"rs1"}
    bed.until(lambda: not any("-w 0" in rule for rule in bed.table()), what="rs1 is back")


def test_dh_refuses_clients_only_after_force(bed: TrafficBed, capsys: pytest.CaptureFixture[str]) -> None:
    bed.reload(conf("dh"))
    server = f"{public(bed.ask())}:{PORT}"
    assert drain(server, virtual_server=None, wait=None, socket=control(bed), netns=None) == 1
    assert "add --force" in capsys.readouterr().err
    assert bed.ask() != REFUSED
    assert drain(server, virtual_server=None, wait=None, socket=control(bed), netns=None, force=True) == 0
    assert f"assigns to {server} are refused" in capsys.readouterr().err
    assert bed.ask() == REFUSED


def test_the_flag_stays_through_reloads_repairs_and_restarts(bed: TrafficBed) -> None:
    bed.reload(conf("rr"))
    api.drain(RS1, socket=control(bed))
    bed.reload(conf("sh"))
    assert set(answers(bed)) == {"rs2", "rs3"}
    bed.directors["d1"].run("ipvsadm", "-E", "-t", f"{VIP}:{PORT}", "-s", "sh")
    bed.until(lambda: "is sh, not sh flag-1" in bed.daemons["d1"].log(), what="the daemon misses the flag")
    bed.until(lambda: has_fallback(bed), what="the flag is restored")
    assert restart(socket=control(bed)) == 0
    assert set(answers(bed)) == {"rs2", "rs3"}
    assert bed.daemons["d1"].stop() == 0
    start(bed, conf("sh"))
    bed.until(lambda: len(bed.table()) == 1 + len(NAMES), what="the pool is in IPVS")
    assert set(answers(bed)) == {"rs2", "rs3"}
