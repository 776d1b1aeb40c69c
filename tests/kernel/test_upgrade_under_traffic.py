"""A pair of load balancers is upgraded from the last release and downgraded again, while clients use it."""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from pyvrrp import __version__
from tests.kernel.helpers.copying_pair import INSIDE, configuration, copied
from tests.kernel.helpers.traffic_bed import CLIENT, VIP, Connection, TrafficBed, private
from tests.releases import LAST_RELEASE, LAST_VERSION, ROOT, unpack
from tests.topology.helpers import daemons
from tests.topology.helpers.commands import install_program, own_package, replace_files
from tests.topology.helpers.net import monitored

pytestmark = [pytest.mark.uml, pytest.mark.root, pytest.mark.release]
FAMILIES = ("inet", "inet6")


def run(bed: TrafficBed, director: str, *words: str) -> str:
    done = daemons.pyvrrp(*words, "--socket", bed.daemons[director].socket)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@contextmanager
def unharmed(bed: TrafficBed) -> Iterator[None]:
    """All new connections get an answer, and the VIP does not move."""
    answers, done = [], threading.Event()

    def ask() -> None:
        while not done.wait(0.2):
            answers.extend(map(bed.ask, FAMILIES))

    client = threading.Thread(target=ask)
    with monitored(bed.directors["d1"], "address") as first, monitored(bed.directors["d2"], "address") as second:
        client.start()
        try:
            yield
        finally:
            done.set()
            client.join()
    assert not [line for line in (*first, *second) if f"{VIP}/" in line]
    assert answers
    assert "-" not in answers


def test_both_mixed_pairs_keep_the_vip_the_connections_and_a_drain(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = unpack(LAST_RELEASE, tmp_path / "release")
    with closing(TrafficBed(tmp_path, directors=2)) as bed, ExitStack() as stack:

        def until_copied(backup: str) -> None:
            bed.until(lambda: copied(bed, backup) >= len(opened), what=f"{backup} has the connections")

        def switch(name: str, source: Path, version: str) -> None:
            bed.until(lambda: own_package(bed.daemons[name].pid), what=f"{name} has copied its program")
            table = bed.table(name)
            with unharmed(bed):
                replace_files(tmp_path / f"site-{name}", source)
                assert re.match(rf"pyvrrpd {version} .*No state has changed", run(bed, name, "restart"), re.DOTALL)
            assert bed.table(name) == table, "the drained server keeps its weight 0"
            assert [connection.ask() for connection in opened] == servers

        def fail_over_and_back() -> None:
            for command, master, backup in (("failover", "d2", "d1"), ("resume", "d1", "d2")):
                until_copied(master)
                run(bed, "d1", command)
                bed.until(lambda name=master: bed.directors[name].holds(VIP), what=f"{master} is master")
                until_copied(backup)
                assert [connection.ask() for connection in opened] == servers, bed.describe()

        bed.answer_through("DR")
        for server in bed.servers.values():
            server.run_ip(f"route replace {CLIENT}/32 via {INSIDE}")
        for name, priority, adverts in (("d1", 150, 30), ("d2", 100, 100)):
            replace_files(tmp_path / f"site-{name}", old)
            install_program(tmp_path / f"pyvrrpd-{name}", tmp_path / f"site-{name}")
            monkeypatch.setitem(daemons.PROGRAMS, daemons.OURS, str(tmp_path / f"pyvrrpd-{name}"))
            bed.start(configuration(priority, adverts=adverts, signed=True), name)
            bed.until(lambda name=name: len(bed.table(name)) == 12, what=f"{name} has the pools")
            bed.until(lambda: bed.directors["d1"].holds(VIP), what="d1 is master")
        run(bed, "d1", "drain", f"{private('rs3')}:80", "--from", f"{VIP}:80")
        opened: list[Connection] = [stack.enter_context(closing(bed.connect(family))) for family in FAMILIES]
        servers = [connection.ask() for connection in opened]

        switch("d2", ROOT, __version__)
        fail_over_and_back()
        switch("d1", ROOT, __version__)
        switch("d2", old, LAST_VERSION)
        fail_over_and_back()
        switch("d1", old, LAST_VERSION)
