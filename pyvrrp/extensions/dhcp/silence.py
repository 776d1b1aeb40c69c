"""Drops all packets of an interface, except those of its VLANs, with a table of nftables.

The table belongs to a socket. The kernel removes it with the socket, and `flush ruleset` does not. No other program may
change it, so `nft -f` would refuse a saved ruleset that has it. Therefore its name ends with a space: `nft` reads that
as another table, which ends when `nft` exits. Only netlink can create such a name.
"""

from __future__ import annotations

from typing import Final

from pyvrrp.kernel.netlink import NLM_F_APPEND, NLM_F_CREATE, Message, Netlink, attribute

TABLE_PREFIX: Final = "pyvrrp-silence-"
_NETLINK_NETFILTER: Final = 12
_BATCH_BEGIN, _BATCH_END, _NEWTABLE, _NEWCHAIN, _NEWRULE = 0x10, 0x11, 0xA00, 0xA03, 0xA06
_BATCH, _NETDEV = b"\0\0\0\x0a", b"\5\0\0\0"
"""struct nfgenmsg: for the subsystem nftables, and for its family netdev."""
_OWNER: Final = 2
"""NFT_TABLE_F_OWNER."""
_HOOKS: Final = {"ingress": 0, "egress": 1}
_PRIORITY: Final = -500
_DROP, _ACCEPT = 0, 1
_ETHERTYPES_VLAN: Final = (b"\x81\x00", b"\x88\xa8")
"""802.1Q and 802.1ad."""


def silence(device: str) -> Netlink:
    """Drop the packets until the returned socket is closed. Raises KernelError, for example before Linux 5.16."""
    owner = Netlink(_NETLINK_NETFILTER)
    table = f"{TABLE_PREFIX}{owner.port} "
    messages: list[Message] = [(_NEWTABLE, NLM_F_CREATE, _NETDEV + _encode({1: table, 2: _OWNER}))]
    for name, number in _HOOKS.items():
        chain = {1: table, 3: name, 4: {1: number, 2: _PRIORITY, 3: device}, 5: _DROP, 7: "filter"}  # NFTA_CHAIN_*
        messages.append((_NEWCHAIN, NLM_F_CREATE, _NETDEV + _encode(chain)))
        for ethertype in _ETHERTYPES_VLAN:
            rule = {1: table, 2: name, 4: _accept(ethertype)}  # NFTA_RULE_*
            messages.append((_NEWRULE, NLM_F_CREATE | NLM_F_APPEND, _NETDEV + _encode(rule)))
    batch = [(_BATCH_BEGIN, 0, _BATCH), *messages, (_BATCH_END, 0, _BATCH)]
    for error in owner.commit(batch, "create a table of nftables"):
        owner.close()
        raise error.copy()
    return owner


def _accept(ethertype: bytes) -> bytes:
    """The expressions of the rule `ether type ETHERTYPE accept`."""
    expressions = {
        "payload": {1: 1, 2: 0, 3: 12, 4: 2},  # to register 1: from the link layer header, offset 12, 2 bytes
        "cmp": {1: 1, 2: 0, 3: {1: ethertype}},  # register 1 equals this value
        "immediate": {1: 0, 2: {2: {1: _ACCEPT}}},  # set the verdict
    }
    return b"".join(_encode({1: {1: name, 2: data}}) for name, data in expressions.items())


def _encode(value: object) -> bytes:
    """Encode a value. A dictionary has attributes by number."""
    if isinstance(value, dict):
        return b"".join(attribute(number, _encode(data)) for number, data in value.items())
    if isinstance(value, int):
        return value.to_bytes(4, "big", signed=True)
    if isinstance(value, str):
        return value.encode() + b"\0"
    assert isinstance(value, bytes)
    return value
