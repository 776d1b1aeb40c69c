"""`pyvrrp drain` with real connections through IPVS."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator

import pytest

from pyvrrp.cli.drain import drain, undrain
from pyvrrp.time_units import SECOND
from tests.kernel.helpers.traffic_bed import TrafficBed, pool, virtual

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 15

RS1, RS2 = "10.71.12.11:80", "10.71.12.12:80"
Run = Callable[..., tuple[int, str, str]]


@pytest.fixture(scope="module")
def bed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TrafficBed]:
    with contextlib.closing(TrafficBed(tmp_path_factory.mktemp("drain"))) as made:
        made.hold_vip()
        made.answer_through("NAT")
        yield made


@pytest.fixture
def run(bed: TrafficBed, capsys: pytest.CaptureFixture[str]) -> Run:
    """Runs a command. Returns the exit status, the output and the errors."""

    def run(command: Callable[..., int], server: str, **options: object) -> tuple[int, str, str]:
        capsys.readouterr()
        status = command(server, socket=bed.daemons["d1"].socket, netns=None, **options)
        return (status, *capsys.readouterr())

    return run


def configure(bed: TrafficBed, conf: str, weights: list[int]) -> None:
    (bed.reload if bed.daemons else bed.start)(conf)
    bed.until(lambda: weights_of(bed) == weights, what=f"the weights in IPVS are {weights}")


def weights_of(bed: TrafficBed) -> list[int]:
    return [int(rule.split()[-1]) for rule in sorted(bed.table()) if rule.startswith("-a")]


def test_a_drained_server_keeps_its_connections(bed: TrafficBed, run: Run) -> None:
    configure(bed, virtual(pool()), [1, 1, 1])
    connections = [bed.connect() for _ in range(3)]
    first = next(connection for connection in connections if connection.ask() == "rs1")
    status, output, errors = run(drain, RS1, virtual_server=None, wait=None)
    assert (status, errors) == (0, "")
    assert output == (
        f"{RS1} gets no new connections until you run: pyvrrp undrain {RS1}\nActive connections of {RS1}: 1\n"
    )
    assert weights_of(bed) == [0, 1, 1]
    assert set(bed.asked(4)) == {"rs2", "rs3"}
    assert first.ask() == "rs1"

    # Another program changes the weight.
    daemon = bed.daemons["d1"]
    bed.directors["d1"].run("ipvsadm", "-e", "-t", "10.77.0.1:80", "-r", RS2, "-m", "-w", "0")
    bed.until(lambda: weights_of(bed) == [0, 1, 1], what="the weight is restored")
    bed.until(lambda: f"pyvrrp drain {RS2} --from 10.77.0.1:80" in daemon.log(), what="the log names the command")

    daemon.reload(virtual(pool(weights=(1, 2, 1))))
    bed.until(lambda: weights_of(bed) == [0, 2, 1], what="the new weight is in effect")
    assert first.ask() == "rs1"
    status, output, errors = run(drain, RS1, virtual_server="10.77.0.1", wait=SECOND // 10)
    assert (status, "still has active connections" in errors) == (1, True)
    first.close()
    assert run(drain, RS1, virtual_server=None, wait=30 * SECOND)[::2] == (0, "")

    assert run(undrain, RS1) == (0, f"{RS1} gets new connections again\n", "")
    assert weights_of(bed) == [1, 2, 1]
    assert run(undrain, RS1) == (0, f"{RS1} was not drained\n", "")
    for opened in connections:
        opened.close()

    for name, limit, message in (
        ("10.71.12.99:80", None, f"there is no real server 10.71.12.99:80; the configuration has {RS1}, {RS2}"),
        (RS1, "10.77.0.9", "there is no virtual server 10.77.0.9; the configuration has 10.77.0.1:80"),
        ("rs1", None, "rs1 is not an address and a port"),
    ):
        status, output, errors = run(drain, name, virtual_server=limit, wait=None)
        assert (status, output, message in errors) == (1, "", True), errors


def test_persistent_clients(bed: TrafficBed, run: Run) -> None:
    """They return to a drained server, unless a kernel setting sends them to another one."""
    configure(bed, virtual(pool(), more="persistence_timeout 300"), [1, 1, 1])
    (name,) = set(bed.asked(3))
    server = f"10.71.12.1{name[2:]}:80"
    status, _, errors = run(drain, server, virtual_server=None, wait=None)
    assert (status, "return for up to 300 s" in errors) == (0, True)
    assert set(bed.asked(3)) == {name}
    bed.directors["d1"].set_sysctls("net.ipv4.vs.expire_quiescent_template=1")
    assert run(drain, server, virtual_server=None, wait=None)[::2] == (0, "")
    (other,) = set(bed.asked(3))
    assert other not in (name, "-")
    assert run(undrain, server)[0] == 0
    assert bed.daemons["d1"].stop() == 0
