"""`announce`: the director has the address while the real servers are healthy; IPVS serves clients a little longer."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterator

import pytest

from pyvrrp.cli.drain import drain_director, undrain
from tests.kernel.helpers.status_line import StatusLine
from tests.kernel.helpers.traffic_bed import NAMES, VIP, VIP6, TrafficBed, pool, virtual
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 30

CHECK = "TCP_CHECK {\n connect_timeout 10\n }"
ANNOUNCE = "announce dev lo\n announce_linger 2"


@pytest.fixture(scope="module")
def bed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TrafficBed]:
    with contextlib.closing(TrafficBed(tmp_path_factory.mktemp("announce"))) as made:
        made.answer_through("NAT")
        # A device does not answer for IPv6 addresses of other devices, such as lo.
        made.client.run("ip", "-6", "route", "add", f"{VIP6}/128", "via", "fd77::2")
        yield made


def is_local(bed: TrafficBed) -> bool:
    return VIP in bed.directors["d1"].run("ip", "route", "show", "table", "local", "metric", "1018")


def forwards_unknown(bed: TrafficBed) -> list[str]:
    """Whether IPVS forwards packets of connections that began on another director."""
    return bed.directors["d1"].run("sysctl", "-n", "net.ipv4.vs.sloppy_tcp", "net.ipv4.vs.schedule_icmp").split()


def test_the_address_is_announced_while_the_quorum_holds(bed: TrafficBed, capsys: pytest.CaptureFixture[str]) -> None:
    director = bed.directors["d1"]
    both = [virtual(pool(more=CHECK, family=family), family=family, more=ANNOUNCE) for family in ("inet", "inet6")]
    daemon = bed.start("".join(both))
    for vip in (VIP, VIP6):
        bed.until(lambda vip=vip: director.holds(vip), what=f"{vip} is announced")
    assert set(bed.asked(3)) == set(NAMES)
    assert set(bed.asked(3, "inet6")) == set(NAMES)

    for server in NAMES:
        bed.answers.die(server, "inet")
    bed.until(lambda: not director.holds(VIP), what="the address is withdrawn")
    assert director.holds(VIP6)
    bed.until(lambda: not is_local(bed), what="the linger time ends")
    for server in NAMES:
        bed.answers.serve(bed.servers[server], "inet")
    bed.until(lambda: director.holds(VIP), what="the address is announced again")

    director.run("ip", "address", "del", f"{VIP}/32", "dev", "lo")
    bed.until(lambda: director.holds(VIP), what="the address is restored")

    connection = bed.connect()
    name = connection.ask()
    assert forwards_unknown(bed) == ["1", "1"]
    where = {"socket": daemon.socket, "netns": None}
    assert drain_director(wait=None, **where) == 0
    bed.until(lambda: not director.holds(VIP), what="the address is withdrawn")
    assert connection.ask() == name
    assert undrain(None, **where) == 0
    said = capsys.readouterr().out
    assert "This director has withdrawn its addresses until you run: pyvrrp undrain --director" in said
    assert "Packets from clients in the last " in said
    assert "This director gets new connections again" in said
    bed.until(lambda: director.holds(VIP), what="the address is announced after the drain")

    bed.reload("".join(both).replace(ANNOUNCE, ""))
    bed.until(lambda: forwards_unknown(bed) == ["0", "0"], what="the settings are restored without the keyword")
    # The question during the stop must come within the linger time, also on a busy machine.
    bed.reload("".join(both).replace("announce_linger 2", "announce_linger 5"))
    bed.until(lambda: director.holds(VIP) and forwards_unknown(bed) == ["1", "1"], what="they are set again")

    daemon.process.terminate()
    bed.until(lambda: not director.holds(VIP), what="the address is withdrawn before the stop")
    assert connection.ask() == name
    connection.close()
    assert daemon.process.wait(60) == 0
    assert (is_local(bed), bed.table(), forwards_unknown(bed)) == (False, [], ["0", "0"])


def test_the_address_survives_a_new_worker_and_expires_without_a_daemon(bed: TrafficBed) -> None:
    director = bed.directors["d1"]
    with contextlib.closing(StatusLine(bed.directory)) as status, status.offered():
        # With alpha, the last server comes up by the same check that lets the worker announce the address.
        daemon = bed.start(virtual(pool(more=CHECK), more=f"alpha\n {ANNOUNCE}"))
        bed.until(lambda: status.text == "3/3 servers up", what="the supervisor knows the address")
    assert daemon.part("lvs")["announcements"][0]["announced"]
    log = daemon.log
    os.kill(int((bed.directory / "d1.checkers.pid").read_text()), signal.SIGKILL)
    bed.until(lambda: log().count("1 virtual servers, 3 real servers") == 2, what="a new worker has started")
    assert director.holds(VIP)
    assert log().count("Announcing") == 1
    assert "Withdrawing" not in log()
    daemon.kill()
    assert until(lambda: not director.holds(VIP), "the address expires") < 20
