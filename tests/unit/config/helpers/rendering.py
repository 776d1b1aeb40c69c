"""Check that a rendered configuration means the same."""

from __future__ import annotations

from pyvrrp.config import load
from pyvrrp.config.render import render
from tests.unit.config.helpers.files import source

INSTANCE = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\n%s\nvirtual_ipaddress {\n10.0.0.1/24\n}\n}\n"
SERVER = (
    "virtual_server 10.0.0.1 80 {\nlb_algo rr\nlb_kind NAT\nprotocol TCP\n%s\nreal_server 10.0.0.2 80 {\n%s\n}\n}\n"
)
AROUND = {
    "V": INSTANCE,
    "G": "global_defs {\n%s\n}\n" + INSTANCE % "" + SERVER % ("", "TCP_CHECK {\n}"),
    "S": SERVER % ("%s", "TCP_CHECK {\n}"),
    "R": SERVER % ("", "%s"),
    "T": SERVER % ("", "TCP_CHECK {\n%s\n}"),
    "U": SERVER % ("", "UDP_CHECK {\n%s\n}"),
    "F": "%s\n",
}


def same_again(text: str | bytes) -> None:
    first = source(text)
    written = render(first, show_secrets=True)
    again = source(written.encode("utf-8", "surrogateescape"))
    assert load(again).config == load(first).config, written
    if set(written) & set("\"'#!\\"):  # other words cannot be mistaken for a part of a comment
        commented = render(again, show_secrets=True, origins=True)
        assert render(source(commented.encode("utf-8", "surrogateescape")), show_secrets=True) == written, commented
