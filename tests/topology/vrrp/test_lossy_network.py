"""Directors in a network that loses, repeats or reorders some of their packets."""

from __future__ import annotations

import re
import time
from contextlib import closing

import pytest

from tests.faults.cable import Cable, Quality
from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.findings import doctor, of
from tests.topology.helpers.lab import PRIORITY_ZERO, Lab, instance

pytestmark = pytest.mark.root
PYVRRP = str(BIN / "pyvrrp")
SIGNED = f"auth_hmac {{\n key 1 {32 * 'k'}\n active_key 1\n }}"


def start_pair(lab: Lab, more: str = "", backup: str = "") -> None:
    lab.start("d1", OURS, instance(priority=150, more=more))
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100, more=f"{more}\n{backup}"))
    lab.until(lambda: lab.daemons["d2"].instance("VI_1")["master_address"] == "192.0.2.1", what="d2 follows d1")


@pytest.mark.parametrize(
    ("limit", "adverts", "options"),
    [("quota until 40 bytes", 100, ()), ("", 12, ("--force",))],
    ids=["one is lost", "both are lost"],
)
def test_a_failover_that_loses_priority_zero(lab: Lab, limit: str, adverts: int, options: tuple[str, ...]) -> None:
    start_pair(lab, "down_timer_adverts 15", f"down_timer_adverts {adverts}")
    lab.drop_adverts("d2", f"{PRIORITY_ZERO} {limit}")
    assert "192.0.2.2 is master of VI_1" in lab.hosts["d1"].run(PYVRRP, "failover", *options)
    lab.until_master("d2")
    assert lab.daemons["d2"].instance("VI_1")["stats"]["pri_zero_rcvd"] == (1 if limit else 0)


def test_a_master_that_never_heard_its_rival_announces_the_vip_when_that_one_connects(lab: Lab) -> None:
    start_pair(lab, "keep_connections\n garp_master_delay 0")
    lab.until_logged("d2", "copied from")
    for host in lab.hosts.values():
        sizes = re.findall(r"\bmss:(\d+)", host.run("ss", "-tin", "state", "established"))
        assert max(map(int, sizes)) <= 1200, "the link must work on a path that loses large frames"
    lab.drop_adverts("d1")
    lab.drop_adverts("d2")
    lab.until(lambda: lab.daemons["d2"].part("connections")["sent"], what="d2 is master too")
    healed = time.time()
    lab.accept_adverts("d2")
    lab.until_master("d1")
    lab.until(lambda: lab.garps("d1", since=healed), what="d1 announces the VIP")


@pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)
def test_a_third_director_moves_no_clients_during_a_split_brain(lab: Lab) -> None:
    def presence() -> dict[str, bool]:
        return {other["address"]: other["is_there"] for other in lab.daemons["d1"].show()["other_directors"] or ()}

    more = "keep_connections\n garp_master_delay 0"
    start_pair(lab, more, "down_timer_adverts 15")
    lab.until(lambda: presence().get("192.0.2.2"), within=40, what="d2 connects")
    for name in ("d1", "d3"):
        lab.drop_adverts(name, f"ip saddr {lab.address('d2')}")
    lab.drop_adverts("d2")
    lab.until(lambda: lab.daemons["d2"].part("connections")["sent"], what="d2 is master too")
    lab.until(lambda: presence() == {"192.0.2.2": False}, within=40, what="d1 misses d2")
    began = time.time()
    lab.start("d3", OURS, instance(priority=50, more=f"{more}\n down_timer_adverts 100"))
    lab.until(lambda: presence().get("192.0.2.3"), within=40, what="d3 connects")
    assert not lab.garps("d1", since=began)

    lab.stop("d3")
    lab.until(lambda: not lab.daemons["d1"].part("connections")["directors"], what="d3 is missing")
    lab.accept_adverts("d2")
    lab.until(lambda: lab.garps("d1", since=began), what="d1 announces the VIP for the former master")


class Shuffling(Cable):
    """Delivers each packet twice. Most packets arrive after a later one."""

    count = 0

    def _delays(self, *, outwards: bool) -> list[float]:
        self.count += not outwards
        return [0] if outwards else [0.7 if self.count % 5 else 0] * 2


def test_doctor_accepts_duplicated_and_reordered_advertisements(lab: Lab) -> None:
    start_pair(lab, SIGNED, "down_timer_adverts 100")
    with closing(Shuffling(lab.net, lab.hosts["d2"], "br0", Quality())):
        found = doctor(lab.hosts["d2"], "--listen", "2")
    assert lab.daemons["d2"].instance("VI_1")["stats"]["auth_ext_replay"] > 0
    assert of(found, "other-master", "two-masters", "address-in-use") == []
