"""The capabilities that a worker keeps, depending on its configuration."""

from __future__ import annotations

from dataclasses import fields

from pyvrrp.config import load
from pyvrrp.model.notify import Notify
from pyvrrp.runtime.options import Options
from pyvrrp.runtime.process_settings import PROGRAMS, needed
from pyvrrp.runtime.role import config_for
from tests.unit.config.helpers.files import source

POOL = "virtual_server 192.0.2.1 80 {{\n protocol TCP\n real_server 192.0.2.2 80 {{\n {}\n }}\n}}\n"
VRRP = "vrrp_instance V {{\n interface eth0\n virtual_router_id 1\n virtual_ipaddress {{\n 192.0.2.1\n }}\n {}\n}}\n"


def privileges(role: str, text: str) -> frozenset[str]:
    config = config_for(role, load(source(text)).config, Options())
    return needed(role, config)


def test_scripts() -> None:
    for command in ("notify_master /bin/true", "notify /bin/true root"):
        text = POOL.format("") * 3 + VRRP.format(command)
        assert PROGRAMS in privileges("vrrp", text)
        assert PROGRAMS not in privileges("checkers", text)
    for command in ("notify_up /bin/true", "MISC_CHECK {\n misc_path /bin/true\n }"):
        text = POOL.format("TCP_CHECK {\n }") + POOL.format(command).replace("192.0.2.1", "192.0.2.9") + VRRP.format("")
        assert PROGRAMS in privileges("checkers", text)
        assert PROGRAMS not in privileges("vrrp", text)


def test_the_bfd_worker_runs_no_scripts() -> None:
    text = "global_defs {\n notify_fifo /run/f\n notify_fifo_script /bin/true\n}\n" + VRRP.format("notify /bin/true")
    assert privileges("bfd", text) == {"CAP_NET_ADMIN", "CAP_NET_RAW", "CAP_DAC_OVERRIDE"}
    assert "CAP_CHOWN" in privileges("vrrp", text)


def test_priorities() -> None:
    text = "global_defs {\n vrrp_priority -5\n}\n" + VRRP.format("")
    assert "CAP_SYS_NICE" in privileges("vrrp", text)


def test_each_keyword_with_a_script_counts() -> None:
    """Otherwise the worker would lack the right to run it."""
    for name in (field.name for field in fields(Notify) if "Command" in str(field.type)):
        assert PROGRAMS in privileges("vrrp", VRRP.format(f"{name} /bin/true"))
    group = "vrrp_sync_group G {\n group {\n V\n W\n }\n notify /bin/true\n}\n"
    assert PROGRAMS in privileges(
        "vrrp", VRRP.format("") + VRRP.format("").replace(" V ", " W ").replace("1\n", "2\n") + group
    )
    tracked = "vrrp_script S {\n script /bin/true\n}\n" + VRRP.format("track_script {\n S\n }")
    assert PROGRAMS in privileges("vrrp", tracked)
    assert PROGRAMS in privileges("checkers", POOL.format("notify_down /bin/true"))
    for name in ("quorum_up", "quorum_down"):
        assert PROGRAMS in privileges("checkers", POOL.format("").replace("TCP", f"TCP\n {name} /bin/true"))
    for role, fifo in (("vrrp", "notify"), ("vrrp", "vrrp_notify"), ("checkers", "notify"), ("checkers", "lvs_notify")):
        assert PROGRAMS in privileges(role, f"global_defs {{\n {fifo}_fifo /run/f\n {fifo}_fifo_script /bin/true\n}}\n")
