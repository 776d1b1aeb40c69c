"""Help for keywords: there is some for each, its examples can be used, and its lists are those of the program."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import fields
from enum import Enum

import pytest

from pyvrrp.config import expand, load
from pyvrrp.config.keywords.help import help_texts
from pyvrrp.config.language.schema import LANGUAGE, Keyword, schema
from pyvrrp.config.lvs.checkers import DNS_TYPES
from pyvrrp.config.lvs.forwarding import CHECKSUMS, METHODS, TUNNELS
from pyvrrp.config.lvs.virtual_servers import SCHEDULERS
from pyvrrp.config.routing.encap import TYPES
from pyvrrp.model.auth_hmac import HmacMode
from pyvrrp.model.config import GlobalDefs
from pyvrrp.model.globals import Buffers, Fifos, Firewall, Mail, Observers, Places, Scheduling, VrrpGlobals
from pyvrrp.model.lvs import Protocol
from pyvrrp.model.scripts import ScriptRules, VrrpScript
from pyvrrp.model.tracked import TRACKER_KINDS, BfdInstance, GarpGroup, TrackFile, TrackProcess
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.regex import OPTIONS
from pyvrrp.time_units import SECOND
from pyvrrp.tools.explain import Block, argument, block_names, entries, opened, usage
from tests.unit.config.helpers.files import MAIN as FILE
from tests.unit.config.helpers.files import MemoryFiles, reported
from tests.unit.config.helpers.trackers import DEFINED, SIMPLE, with_room, without_needed

ROWS = {(row.block, row.word): row for block in block_names() for row in block.rows.values()}
IDS = [f"{block}:{word}" for block, word in ROWS]


def test_every_keyword_of_the_table_has_help_and_nothing_else_has() -> None:
    written = {(block, word) for block, texts in help_texts().items() for word in texts if block != LANGUAGE}
    table = {(row.block, row.word) for rows in schema().values() for row in rows.values()}
    assert table - written == set(), "write it into pyvrrp/config/keywords"
    assert written - table == set()


@pytest.mark.parametrize("row", ROWS.values(), ids=IDS)
def test_the_meaning_is_no_mere_reference(row: Keyword) -> None:
    assert row.meaning
    assert not re.match(r"(See|As|Like|Same as|Old name|Alias) ", row.meaning)


@pytest.mark.parametrize("row", ROWS.values(), ids=IDS)
def test_the_arguments_fit_the_reader(row: Keyword) -> None:
    kind = row.argument.partition(" ")[0]
    written = usage(row).removeprefix(row.word).strip()
    if row.opens is not None:
        assert written.endswith("{ … }")
    elif kind in ("flag", "bool_any"):
        assert written == ""
    elif row.block != LANGUAGE:
        assert written


# ---- examples

SERVER = "virtual_server 192.0.2.10 80 {\nprotocol TCP\nlb_algo wrr\nlb_kind NAT\n%s\n}\n"
REAL = SERVER % "real_server 10.0.0.11 80 {\n%s\n}"
PLAIN = "real_server 10.0.0.12 80 {\n}\n"
INSTANCE = "vrrp_instance %s {\ninterface eth%d\nvirtual_router_id %d\nvirtual_ipaddress {\n%s\n}\n%%s\n}\n"
MAIN = INSTANCE % ("MAIN", 9, 9, "192.0.2.99/24")
NAMED = "".join(INSTANCE % (name, 8, at, f"192.0.2.{at}/24") % "" for at, name in enumerate(("INSIDE", "OUTSIDE"), 50))
KEY = f"key 2 {'k' * 32}\n"
GROUP = "track_group UPLINKS {\ngroup {\nMAIN\n}\n}\n"
PLACES: Mapping[str, str] = {
    "/": "%s\n",
    LANGUAGE: MAIN % "virtual_ipaddress {\n%s\n}",
    "global_defs": "global_defs {\n%s\n}\n" + MAIN % "" + SERVER % PLAIN,
    "vrrp_instance": DEFINED + MAIN,
    "vrrp_instance/authentication": MAIN % "authentication {\nauth_type PASS\nauth_pass x\n%s\n}",
    "vrrp_instance/auth_hmac": MAIN % f"auth_hmac {{\n{KEY}active_key 2\n%s\n}}",
    "vrrp_sync_group": DEFINED + NAMED + "vrrp_sync_group G {\ngroup {\nINSIDE\nOUTSIDE\n}\n%s\n}\n",
    "group": NAMED + "vrrp_sync_group G {\ngroup {\nOUTSIDE\n%s\n}\n}\n",
    "unicast_peer": MAIN % "unicast_peer {\n%s\n}",
    "address": MAIN % "virtual_ipaddress_excluded {\n%s\n}",
    "virtual_address": MAIN % "virtual_ipaddress_excluded {\n%s\n}",
    "static_ipaddress": GROUP + MAIN % "" + "static_ipaddress {\n%s\n}\n",
    "route": MAIN % "virtual_routes {\n%s\n}",
    "static_routes": GROUP + MAIN % "" + "static_routes {\n%s\n}\n",
    "rule": MAIN % "virtual_rules {\n%s\n}",
    "static_rules": GROUP + MAIN % "" + "static_rules {\n%s\n}\n",
    "virtual_server": SERVER % f"%s\n{PLAIN}",
    "virtual_server/real_server": DEFINED + REAL,
    "virtual_server/real_server/MISC_CHECK": REAL % "MISC_CHECK {\nmisc_path /x\n%s\n}",
    "virtual_server/real_server/FILE_CHECK": DEFINED + REAL % "FILE_CHECK {\n%s\n}",
    "virtual_server/real_server/BFD_CHECK": DEFINED + REAL % "BFD_CHECK {\n%s\n}",
    "virtual_server/real_server/HTTP_GET": REAL % "HTTP_GET {\nurl {\npath /\n}\n%s\n}",
    "virtual_server/real_server/SSL_GET": REAL % "SSL_GET {\nurl {\npath /\n}\n%s\n}",
    "virtual_server/real_server/HTTP_GET/url": REAL % "HTTP_GET {\nurl {\npath /\nregex well\n%s\n}\n}",
    "connection": REAL % "TCP_CHECK {\n%s\n}",
    "timing": REAL % "TCP_CHECK {\n%s\n}",
    "virtual_server_group": "virtual_server_group G {\n%s\n}\n",
    "SSL": "SSL {\n%s\n}\n",
    "vrrp_script": "vrrp_script S {\nscript /x\n%s\n}\n" + MAIN % "track_script {\nS\n}",
    "track_group": MAIN.replace("MAIN", "WEB") % "" + "track_group G {\n%s\n}\n",
    "track_interface": MAIN % "track_interface {\n%s\n}",
    **{schema()["vrrp_instance"][kind].opens or "": DEFINED + MAIN % f"{kind} {{\n%s\n}}" for kind in TRACKER_KINDS},
    "garp_group": "garp_group {\ngarp_interval 1\n%s\n}\n",
    "interfaces": "garp_group {\ngarp_interval 1\ninterfaces {\n%s\n}\n}\n",
    "notification_email": "global_defs {\nnotification_email {\n%s\n}\n}\n",
    "track_file": "track_file F {\nfile /x\n%s\n}\n",
    **{block: with_room(block) for block in SIMPLE},
    "bfd_instance": "bfd_instance B {\nneighbor_ip 10.0.0.9\n%s\n}\n",
}
"""What stands around an example."""
AROUND: Mapping[tuple[str, str], str] = {
    ("/", "vrrp_sync_group"): NAMED + "%s",
    ("/", "vrrp_script"): "%s\n" + MAIN % "track_script {\ncheck_web\n}",
    ("/", "static_routes"): "%s",
    ("/", "server_changes"): SERVER % PLAIN + "%s",
    ("/", "track_group"): MAIN.replace("MAIN", "WEB") % "" + "%s",
    ("vrrp_sync_group", "group"): NAMED + "vrrp_sync_group G {\n%s\n}\n",
    ("vrrp_instance/auth_hmac", "active_key"): MAIN % f"auth_hmac {{\nkey 1 {'k' * 32}\n%s\n}}",
    **without_needed(),
    ("vrrp_instance", "unicast_src_ip"): MAIN % "unicast_peer {\n192.0.2.3\n}\n%s",
    ("virtual_server/real_server/SMTP_CHECK", "host"): REAL % "SMTP_CHECK {\nconnect_port 25\n%s\n}",
    ("global_defs", "lvs_sync_daemon"): "global_defs {\n%s\n}\n" + MAIN.replace("MAIN", "WEB") % "",
    ("interface_up_down_delays", "<line>"): "interface_up_down_delays {\n%s\n}\n",
    ("server_changes", "<line>"): SERVER % PLAIN + "server_changes {\n%s\n}\n",
    ("linkbeat_interfaces", "<line>"): "linkbeat_interfaces {\n%s\n}\n",
    (LANGUAGE, "$NAME=VALUE"): "%s\n",
    (LANGUAGE, "include"): "%s\n",
    (LANGUAGE, "@ID"): MAIN % "%s",
    (LANGUAGE, "@^ID"): MAIN % "%s",
}
OTHER_FILES = {"/etc/protocols": "tcp 6 TCP\n", "/etc/keepalived/conf.d/web.conf": "use_pid_dir\n"}
EXAMPLES = {key: row for key, row in ROWS.items() if row.help.example}


def context(block: str, word: str) -> str:
    """A file with room for an example."""
    if (block, word) in AROUND:
        return AROUND[block, word]
    if block in PLACES:
        return PLACES[block]
    return REAL % f"{block.rpartition('/')[2]} {{\n%s\n}}"


@pytest.mark.parametrize(("block", "word"), EXAMPLES, ids=[f"{block}:{word}" for block, word in EXAMPLES])
def test_the_example_loads_without_a_problem(block: str, word: str) -> None:
    example = EXAMPLES[block, word].help.example
    text = context(block, word).replace("%s", "\n".join(example))
    loaded = load(expand(FILE, MemoryFiles(OTHER_FILES | {FILE: text}), "lb1", {}))
    assert reported(loaded.problems) == [], text
    if word[0] != "<" and block not in ("address", "route", "rule", LANGUAGE):
        assert word in re.split(r"\s", " ".join(example))


def test_the_commonest_keywords_have_an_example() -> None:
    """In the order in which published configurations use them."""
    common = """vrrp_instance virtual_router_id interface priority state virtual_ipaddress advert_int authentication
        auth_type auth_pass global_defs weight vrrp_script script interval track_script router_id
        virtual_server protocol real_server delay_loop lb_algo lb_kind connect_timeout notification_email
        notification_email_from smtp_server smtp_connect_timeout TCP_CHECK delay_before_retry
        persistence_timeout notify_master nopreempt fall unicast_peer rise connect_port unicast_src_ip
        notify_backup notify_fault url path enable_script_security track_interface vrrp_skip_check_adv_addr
        script_user HTTP_GET vrrp_gna_interval smtp_alert dont_track_primary vrrp_garp_interval notify
        vrrp_sync_group status_code group notify_stop mcast_src_ip garp_master_delay timeout SSL_GET
        notify_down digest sorry_server user retry"""
    lacking = [word for word in common.split() if not any(entry.row.help.example for entry in entries(word))]
    assert lacking == []


# ---- what stands in the program too


def chosen(word: str, place: str = "") -> set[str]:
    """The values that a keyword's help lists."""
    return {choice for choice, _ in entries(word, place)[0].row.help.choices}


def test_lists_of_values_are_complete() -> None:
    assert chosen("lb_algo") == set(SCHEDULERS)
    assert chosen("lvs_sched") == set(SCHEDULERS)
    assert chosen("lb_kind") == set(METHODS)
    assert usage(entries("protocol", "virtual_server")[0].row) == f"protocol {'|'.join(Protocol.__members__)}"
    assert chosen("mode", "auth_hmac") == {mode.value for mode in HmacMode}
    others = {word for word in OPTIONS if re.search(rf"\b{word}\b", entries("regex_options")[0].row.meaning)}
    assert chosen("regex_options") | others == set(OPTIONS)
    for word in ("lb_kind", "lvs_method", "sorry_server_lvs_method"):
        assert f"[type {'|'.join(TUNNELS)}] [port N] [{'|'.join(CHECKSUMS)}]" in usage(entries(word)[0].row)
    types = entries("type", "DNS_CHECK")[0].row.meaning
    assert set(re.findall(r"\b[A-Z]+\b", types)) == set(DNS_TYPES)
    destination = help_texts()["route"]["<dst>"].meaning
    assert all(name in destination for name in TYPES if name != "brd")


def test_ranges_come_from_the_table() -> None:
    def values(word: str, place: str = "") -> str:
        return argument(entries(word, place)[0].row)

    assert values("priority", "vrrp_instance") == "1 to 255"
    assert values("advert_int") == "0.01 to 255, decimals allowed"
    assert values("vrrp_garp_interval") == "more than 0, 4294 at most, decimals allowed"
    assert values("vrrp_min_garp") == "on or off; on if nothing follows"
    assert values("router_id") == ""


def test_blocks_come_in_the_order_of_their_use() -> None:
    names = [names[0] for names in block_names().values() if "/" not in names[0]]
    assert names[1] == "vrrp_instance"
    assert names.index("virtual_server") < names.index("global_defs") < names.index("bfd_instance")


def test_a_block_knows_its_keywords_by_topic() -> None:
    inside = opened(entries("real_server")[0].row)
    assert inside is not None
    assert "TCP_CHECK" in [row.word for row in inside.topics["Health checks"]]
    assert Block("track_script", data=True).line is not None


def test_a_keyword_can_be_looked_up_in_one_block() -> None:
    assert len(entries("weight")) > 5
    assert [entry.places for entry in entries("weight", "vrrp_script")] == [("vrrp_script",)]
    assert entries("weight", "global_defs") == ()


@pytest.mark.parametrize(
    ("word", "form"),
    [("$FOO", "$NAME=VALUE"), ("${_ENV", "${_ENV"), ("~SEQ(N", "~SEQ"), ("~SEQx", "~SEQx"), ("@lb1", "@ID")],
)
def test_words_of_the_language_are_found_by_their_form(word: str, form: str) -> None:
    assert [entry.row.word for entry in entries(word)] == [form]


MODELS: Mapping[str, tuple[type, ...]] = {
    "vrrp_instance": (VrrpInstance,),
    "vrrp_script": (VrrpScript,),
    "vrrp_track_process": (TrackProcess,),
    "track_file": (TrackFile,),
    "bfd_instance": (BfdInstance,),
    "garp_group": (GarpGroup,),
    "global_defs": (
        GlobalDefs,
        ScriptRules,
        Mail,
        Scheduling,
        Firewall,
        Fifos,
        Observers,
        Buffers,
        Places,
        VrrpGlobals,
    ),
}
"""Whose fields are named as the keywords of a block, and have their defaults."""
DEFAULTS = {
    (block, field.name): field.default
    for block, models in MODELS.items()
    for model in models
    for field in fields(model)
    if (block, field.name) in ROWS and isinstance(field.default, int) and not isinstance(field.default, Enum)
}
UNITS = {"": 1, " s": SECOND, " ms": SECOND // 1000, " µs": 1}


@pytest.mark.parametrize(("block", "word"), DEFAULTS, ids=[f"{block}:{word}" for block, word in DEFAULTS])
def test_the_default_is_that_of_the_program(block: str, word: str) -> None:
    default, reported = DEFAULTS[block, word], ROWS[block, word].default
    match = re.match(r"(?:.*\()?(-?\d+)( s| ms| µs|)\b", reported)
    if isinstance(default, bool):
        assert ("on" if default else "off") in re.findall(r"\w+", reported)
    elif default == 0 and match is None:  # 0 stands for none
        assert reported in ("off", "set by the kernel", "interval", "delay")
    else:
        assert match is not None
        assert int(match[1]) * UNITS[match[2]] in (default, default * SECOND)  # some fields are in seconds
