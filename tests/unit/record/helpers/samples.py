"""Configurations with passwords and keys."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyvrrp.model.auth_hmac import Hmac, HmacKey
from pyvrrp.model.vrrp import Authentication, AuthType
from pyvrrp.net import VRRP_GROUP6
from tests.conformance.helpers.play import vip

SECRETS = (b"s3cr3tXY", b"other-pw", bytes(range(32)), bytes(range(1, 33)))
SIX = {"version": 3, "mcast_dst_ip": VRRP_GROUP6, "virtual_ipaddress": (vip("fe80::1:1/64"), vip("2001:db8::1/64"))}


def hmac(value: bytes) -> dict[str, Any]:
    return {"auth_hmac": Hmac(keys=(HmacKey(number=1, value=value),), active_key=1, time_window=30)}


def auth(kind: AuthType, password: bytes) -> dict[str, Any]:
    return {"authentication": Authentication(type=kind, password=password)}


KINDS: dict[str, tuple[Callable[[bytes], dict[str, Any]], bytes, bytes]] = {
    "PASS": (lambda secret: auth(AuthType.PASS, secret), SECRETS[0], SECRETS[1]),
    "AH": (lambda secret: auth(AuthType.AH, secret), SECRETS[0], SECRETS[1]),
    "HMAC version 2": (hmac, SECRETS[2], SECRETS[3]),
    "HMAC version 3": (lambda secret: {**hmac(secret), "version": 3}, SECRETS[2], SECRETS[3]),
    "HMAC over IPv6": (lambda secret: {**hmac(secret), **SIX}, SECRETS[2], SECRETS[3]),
}
