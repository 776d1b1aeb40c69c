"""The effective value of each keyword: its value in the typed configuration, even if no line of the file sets it.

A value is in the field with the name of its keyword, and the description of the keyword says how it is written. So a
new keyword needs nothing here, unless its field has another name.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from functools import cache
from ipaddress import IPv4Address, IPv6Address
from operator import attrgetter
from typing import Any, Final, NamedTuple

from pyvrrp.config.language.schema import Keyword, schema
from pyvrrp.config.normal_form import quoted
from pyvrrp.model.config import FlushOnStop
from pyvrrp.model.real_server import Forwarding
from pyvrrp.time_units import format_seconds

FIELDS: Final[Mapping[str, str]] = {
    "vrrp_garp_interval": "garp_interval",
    "vrrp_gna_interval": "gna_interval",
    "garp_master_repeat": "garp.repeat",
    "garp_master_delay": "garp.delay",
    "garp_master_refresh": "garp.refresh",
    "garp_master_refresh_repeat": "garp.refresh_repeat",
    "garp_lower_prio_repeat": "garp.lower_prio_repeat",
    "garp_lower_prio_delay": "garp.lower_prio_delay",
    "auth_pass": "authentication.password",
    "key": "auth_hmac.keys.value",
    "lb_algo": "scheduler",
    "protocol": "key.protocol",
    "persistence_granularity": "persistence_netmask",
    "uthreshold": "upper_threshold",
    "lthreshold": "lower_threshold",
    "connect_ip": "target.address",
    "connect_port": "target.port",
}
"""Fields with another name than their keyword."""
SWITCH: Final = ("off", "on")
FLUSH: Final = {FlushOnStop.NO: None, FlushOnStop.ALL: "", FlushOnStop.SERVICES: "VS"}
TEXTS: Final[Mapping[str, Callable[[Any], str | None]]] = {
    "global_defs/lvs_flush_on_stop": lambda g: FLUSH[g.lvs_flush_on_stop],
    "vrrp_instance/state": lambda i: None if i.is_owner else i.state.name,  # MASTER would forbid its preempt_delay
    "vrrp_instance/nopreempt": lambda i: None if i.preempt else "",
    "vrrp_instance/mcast_dst_ip": lambda i: None if i.unicast_peer else str(i.mcast_dst_ip),
    "vrrp_instance/check_unicast_src": lambda i: "" if i.check_unicast_src and i.unicast_peer else None,
    "vrrp_instance/v3_checksum_as_v2": lambda i: SWITCH[i.v3_checksum_as_v2] if i.version == 3 else None,
    "virtual_server/lb_kind": lambda v: "NAT",
    "virtual_server/hysteresis": lambda v: str(v.hysteresis) if v.quorum else None,
    "virtual_server/real_server/lvs_method": lambda r: None if r.forwarding is Forwarding.TUN else r.forwarding.name,
}
"""The arguments of other keywords, by block. None: the keyword cannot express the value."""
SILENT: Final = """
accept announce_linger dynamic_interfaces fail_open fwmark keep_state_on_restart mcast_src_ip redispatch slow_start
smtp_alert track_gateway vmac_xmit_base
"""
"""Keywords whose lines stay as they are. No default is added for them."""
ORDER: Final = """
child_wait_time state interface virtual_router_id version priority advert_int preempt nopreempt preempt_delay
mcast_dst_ip down_timer_adverts lower_prio_no_advert higher_prio_send_advert owner_ignore_adverts skip_check_adv_addr
dont_track_primary strict_mode v3_checksum_as_v2 check_unicast_src garp_master_repeat garp_master_delay
garp_master_refresh garp_master_refresh_repeat garp_lower_prio_repeat lb_algo lb_kind connect_ip
"""
"""The first keywords of a block, as in earlier releases: people compare their files (`config_save_dir`)."""
SAME: Final = (("lb_algo", "lvs_sched"), ("lb_kind", "lvs_method"), ("preempt", "nopreempt"))
"""Keywords that set the same value."""


def value_of(keyword: Keyword, model: object) -> object:
    """The value in the model; None if it has none."""
    try:
        return attrgetter(FIELDS.get(keyword.word, keyword.word))(model)
    except AttributeError:
        return None


def as_text(keyword: Keyword, value: object) -> str | None:
    """A value formatted as the argument of its keyword; None if one keyword cannot express it."""
    if isinstance(value, bool):
        return SWITCH[value]
    if isinstance(value, Enum):
        return value.name
    if isinstance(value, int):
        return format_seconds(value) if keyword.unit and keyword.word != "persistence_timeout" else str(value)
    return quoted(str(value)) if isinstance(value, (str, IPv4Address, IPv6Address)) else None


class EffectiveLine(NamedTuple):
    """The line that sets an effective value."""

    words: tuple[str, ...]
    """The keyword, and others that set the same value."""
    text: str


def effective_lines(path: str, model: object) -> Iterator[EffectiveLine]:
    """The lines for a block whose values are in `model`."""
    for keyword in _keywords(path):
        if (make := TEXTS.get(f"{path}/{keyword.word}")) is not None:
            text = make(model)
        else:
            text = as_text(keyword, value_of(keyword, model))
            if text in SWITCH and keyword.argument.partition(" ")[0] != "bool":
                text = "" if text == "on" else None
        if text is not None and _accepts(keyword, text):
            yield EffectiveLine(_same(path, keyword.word), f"{keyword.word} {text}".rstrip())


@cache
def _keywords(path: str) -> list[Keyword]:
    order = ORDER.split()
    found = [row for row in schema()[path].values() if not (row.opens or row.instead or row.secret)]
    found = [row for row in found if row.word not in SILENT.split()]
    return sorted(found, key=lambda row: order.index(row.word) if row.word in order else len(order))


@cache
def _same(path: str, word: str) -> tuple[str, ...]:
    """The keyword, and others that set the same value."""
    old = (row.word for row in schema()[path].values() if row.instead == word and not row.is_ignored)
    return tuple(dict.fromkeys((word, *old, *next((names for names in SAME if word in names), ()))))


def _accepts(keyword: Keyword, text: str) -> bool:
    """Whether the keyword accepts the value. 0 often means "not set", and is out of the keyword's range."""
    complaints: list[str] = []
    words = [keyword.word, text] if text else [keyword.word]
    return keyword.read is None or (
        keyword.read(words, lambda message, *_: complaints.append(message)) is not None and not complaints
    )
