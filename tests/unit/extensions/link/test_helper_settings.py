"""What the supervisor tells its connections worker and the other directors about its VIPs."""

from __future__ import annotations

import json
from unittest.mock import Mock

import pytest

from pyvrrp.config import load
from pyvrrp.extensions.link.helper_settings import make_settings
from pyvrrp.extensions.link.messages import DIRECTOR
from pyvrrp.extensions.peers.other_directors import may_have_released_vips
from pyvrrp.extensions.peers.pair import Pair
from tests.unit.config.helpers.files import source
from tests.unit.extensions.peers.helpers.directors import state

WEB = "vrrp_instance web {\ninterface eth0\nvirtual_router_id 5\nvirtual_ipaddress {\n192.0.2.10\n}\n}\n"


@pytest.mark.parametrize(
    ("web", "mail", "held"),
    [
        ("BACKUP", "BACKUP", ()),
        ("BACKUP", "FAULT", ()),
        ("BACKUP", "MASTER", ("192.0.2.11", "2001:db8::11")),
        ("FAULT", "MASTER", ("192.0.2.11", "2001:db8::11")),
        ("MASTER", "MASTER", ()),
    ],
)
def test_a_backup_holds_only_the_vips_of_its_master_instances(web: str, mail: str, held: tuple) -> None:
    (instance,) = load(source(WEB)).config.vrrp_instances
    mail_vips = [{"address": "192.0.2.11/24"}, {"address": "2001:db8::11/64"}]
    states = [state(state=web, master_address=None), state("mail", state=mail, addresses=mail_vips)]
    assert make_settings(instance, True, (), states, ()).held_addresses == held


@pytest.mark.parametrize(
    ("role", "terms", "has_released"),
    [("BACKUP", 0, False), ("MASTER", 1, False), ("BACKUP", 1, True), ("MASTER", 2, True)],
)
def test_a_director_says_whether_it_has_released_a_vip(role: str, terms: int, has_released: bool) -> None:
    pair = Pair(Mock(), Mock(), Mock(), Mock())
    description = pair.describe("a", [state(state=role, stats={"become_master": terms})])[DIRECTOR]
    assert may_have_released_vips(description) is has_released
    assert json.loads(description)["was_master"] is has_released, "0.8.0 reads this key"
