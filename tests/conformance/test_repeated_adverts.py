"""A backup skips the checks for an advertisement that equals the last one. That must accept nothing more."""

from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from pyvrrp.core.vrrp.messages import DatagramReceived, TimePassed
from pyvrrp.model.auth_hmac import Hmac, HmacKey
from pyvrrp.net import VRRP_GROUP4
from pyvrrp.wire.vrrp import AdvertV2, encode_v2
from tests.conformance.helpers.play import director, instance, us
from tests.unit.core.vrrp.helpers.independent import trailer

PEER = IPv4Address("192.0.2.2")
MESSAGE = encode_v2(AdvertV2(virtual_router_id=51, priority=150, advert_int=1, addresses=(IPv4Address("192.0.2.100"),)))
ADVERT = DatagramReceived(0, "eth0", PEER, VRRP_GROUP4, 255, MESSAGE)


def state_after(config, first, then):
    """The state of a backup that has received `first`, and `then` once a second for ten seconds."""
    backup = director(config)
    backup.start()
    for second in range(1, 11):
        backup.actions(TimePassed(us(second)))
        backup.actions(replace(first if second == 1 else then, at=us(second)))
        if second == 1:
            assert backup.view().stats.advert_rcvd == 1
            assert backup.router.deadline() > us(4), "the first one is accepted"
    return backup.state()


def test_equal_advertisements_keep_a_backup_waiting():
    assert state_after(instance(), ADVERT, ADVERT) == "BACKUP"


@pytest.mark.parametrize("change", [{"ttl": 254}, {"payload": MESSAGE[:-1] + b"\1"}], ids=["ttl", "payload"])
def test_one_that_differs_is_checked(change):
    assert state_after(instance(), ADVERT, replace(ADVERT, **change)) == "MASTER"


def test_a_replay_of_a_signed_one_is_refused():
    key = bytes(range(32))
    signed = replace(ADVERT, payload=MESSAGE + trailer(key, 1, str(PEER), MESSAGE, 1, 0, 0))
    config = instance(auth_hmac=Hmac(keys=(HmacKey(number=1, value=key),), active_key=1, time_window=5))
    assert state_after(config, signed, signed) == "MASTER"
