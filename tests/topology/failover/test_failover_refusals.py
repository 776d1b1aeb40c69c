"""`pyvrrp failover` changes nothing if it knows that the backup would not take over and serve."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from pyvrrp import api
from pyvrrp.observe.control import read_status
from pyvrrp.time_units import MINUTE
from tests.topology.helpers.drains import Pair, ended
from tests.topology.helpers.lab import VIP, Lab

pytestmark = pytest.mark.root

POOL = f"virtual_server {VIP} 81 {{\nprotocol TCP\nlb_algo rr\nlb_kind DR\nreal_server 192.0.2.21 81 {{\n}}\n}}\n"


def assert_refused(pair: Pair, reason: str) -> None:
    master = pair.socket("d1")
    pair.lab.until(lambda: reason in str(read_status(master).successors), what=f"d1 knows: {reason}")
    status, output = ended(pair.command("failover"))
    assert status == 1
    assert reason in " ".join(output.split())
    for hand_over in (api.failover, api.failover_test):
        for drain in (None, MINUTE):
            with pytest.raises(api.RefusedError, match=reason):
                hand_over("web", drain=drain, socket=master)
    assert pair.lab.daemons["d1"].log().count("Entering BACKUP") == 1


def test_a_backup_that_is_out_of_service_or_has_drained_its_servers(lab: Lab) -> None:
    with ExitStack() as stack:
        pair = Pair(lab, stack)
        pair.start(other=POOL)
        backup = pair.socket("d2")
        api.failover("web", force=True, socket=backup)
        assert_refused(pair, "would not take over")
        api.drain("192.0.2.21", socket=backup)
        api.resume("web", socket=backup)
        assert_refused(pair, "has no usable real server")
        api.undrain("192.0.2.21", socket=backup)
        pair.until_connected("d1", "d2")
        assert api.failover("web", socket=pair.socket("d1")).master == "192.0.2.2"
