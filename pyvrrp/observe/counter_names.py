"""The names that the formats of other programs have for the counters of an instance (`Stats`).

These formats are fixed, so a new counter needs no row. pyvrrp's own views take their words from `Stats`.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class CounterNames(NamedTuple):
    field: str
    heading: str
    """In keepalived.stats, which has the order of this table."""
    label: str = ""
    """The line below the heading. Empty: the number is on the line of the heading."""
    metric: tuple[str, str] | None = None
    """Name and description in mehdy's keepalived-exporter, without `keepalived_` and `_total`."""
    mib2: tuple[int, str] | None = None
    """Number and name of the column in VRRP-MIB, without `vrrpStats`."""
    mib3: tuple[int, str] | None = None
    """The same in VRRPv3-MIB, without `vrrpv3Statistics`."""


_PACKETS: Final = "Packet Errors"
_AUTHENTICATION: Final = "Authentication Errors"
_SIGNATURES: Final = "Authentication Extension Errors"

COUNTER_NAMES: Final = (
    CounterNames(
        "advert_rcvd",
        "Advertisements",
        "Received",
        ("advertisements_received", "Advertisements received"),
        (2, "AdvertiseRcvd"),
        (3, "RcvdAdvertisements"),
    ),
    CounterNames("advert_sent", "Advertisements", "Sent", ("advertisements_sent", "Advertisements sent")),
    CounterNames(
        "become_master",
        "Became master",
        "",
        ("become_master", "Times that the instance became master"),
        (1, "BecomeMaster"),
        (1, "MasterTransitions"),
    ),
    CounterNames(
        "release_master", "Released master", "", ("release_master", "Times that the instance stopped being master")
    ),
    CounterNames(
        "packet_len_err",
        _PACKETS,
        "Length",
        ("packet_length_errors", "Advertisements with a wrong length"),
        (12, "PacketLengthErrors"),
        (11, "PacketLengthErrors"),
    ),
    CounterNames(
        "ip_ttl_err",
        _PACKETS,
        "TTL",
        ("ip_ttl_errors", "Advertisements with a TTL other than 255"),
        (5, "IpTtlErrors"),
        (5, "IpTtlErrors"),
    ),
    CounterNames(
        "invalid_type_rcvd",
        _PACKETS,
        "Invalid Type",
        ("invalid_type_received", "VRRP packets that are no advertisements"),
        (8, "InvalidTypePktsRcvd"),
        (9, "RcvdInvalidTypePackets"),
    ),
    CounterNames(
        "advert_interval_err",
        _PACKETS,
        "Advertisement Interval",
        ("advertisements_interval_errors", "Advertisements with another advertisement interval"),
        (3, "AdvertiseIntervalErrors"),
        (4, "AdvIntervalErrors"),
    ),
    CounterNames(
        "addr_list_err",
        _PACKETS,
        "Address List",
        ("address_list_errors", "Advertisements with other virtual addresses"),
        (9, "AddressListErrors"),
        (10, "AddressListErrors"),
    ),
    CounterNames(
        "invalid_authtype",
        _AUTHENTICATION,
        "Invalid Type",
        ("authentication_invalid", "Advertisements with an unknown authentication type"),
        (10, "InvalidAuthType"),
    ),
    CounterNames(
        "authtype_mismatch",
        _AUTHENTICATION,
        "Type Mismatch",
        ("authentication_mismatch", "Advertisements with another authentication type"),
        (11, "AuthTypeMismatch"),
    ),
    CounterNames(
        "auth_failure",
        _AUTHENTICATION,
        "Failure",
        ("authentication_failure", "Advertisements with a wrong password"),
        (4, "AuthFailures"),
    ),
    CounterNames("auth_ext_missing", _SIGNATURES, "Missing"),
    CounterNames("auth_ext_malformed", _SIGNATURES, "Malformed"),
    CounterNames("auth_ext_unknown_key", _SIGNATURES, "Unknown Key"),
    CounterNames("auth_ext_invalid_hmac", _SIGNATURES, "Invalid HMAC"),
    CounterNames("auth_ext_stale", _SIGNATURES, "Stale"),
    CounterNames("auth_ext_replay", _SIGNATURES, "Replay"),
    CounterNames(
        "pri_zero_rcvd",
        "Priority Zero",
        "Received",
        ("priority_zero_received", "Advertisements with priority 0 received"),
        (6, "PriorityZeroPktsRcvd"),
        (7, "RcvdPriZeroPackets"),
    ),
    CounterNames(
        "pri_zero_sent",
        "Priority Zero",
        "Sent",
        ("priority_zero_sent", "Advertisements with priority 0 sent"),
        (7, "PriorityZeroPktsSent"),
        (8, "SentPriZeroPackets"),
    ),
)
