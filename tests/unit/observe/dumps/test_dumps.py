"""The dump file of the checkers. tests/interop compares the others with those of keepalived."""

from __future__ import annotations

import json
from dataclasses import replace
from ipaddress import IPv4Address

from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.model.lvs import ServiceFlag
from pyvrrp.model.real_server import Forwarding, Tunnel, TunnelType
from pyvrrp.model.scripts import Command
from pyvrrp.observe.dumps.lvs_data import lvs_data_text
from pyvrrp.observe.dumps.statistics import statistics_text
from pyvrrp.observe.dumps.vrrp_data import vrrp_data_text
from pyvrrp.observe.dumps.vrrp_json import json_text
from pyvrrp.terminal import printable_lines
from tests.unit.core.lvs.helpers.samples import RS1, Driver, config, real_server, virtual_server
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, MASTER
from tests.unit.tools.simulate.helpers.stage import config as vrrp_config
from tests.unit.tools.simulate.helpers.stage import instance


def test_each_checker_has_its_options_in_the_format_of_keepalived() -> None:
    configuration = config(virtual_server(real_server(RS1)))
    status = replace(EXAMPLE_STATUS, lvs=Driver(configuration).balancer.snapshot(None))
    text = lvs_data_text(configuration, status)
    assert text.partition("------< Health checkers >------\n")[2] == (
        " [192.0.2.10]:tcp:80 -> [10.0.0.1]:tcp:80\n"
        "   Up = yes\n"
        "   Has run = no\n"
        "   Alpha = no\n"
        "   Delay loop = 6000000 us\n"
        "   Warmup = 4000000 us\n"
        "   Retries = 3\n"
        "   Delay before retry = 2000000 us\n"
        "   Log all failures = no\n"
        "   Connection\n"
        "     Dest = [10.0.0.1]:80\n"
        "     Timeout = 5.000000\n"
        "   Keepalive method = TCP_CHECK\n"
    )


def test_virtual_servers_have_the_lines_of_keepalived() -> None:
    """Compared with the file of keepalived 2.2.7, which also has internal counters."""
    tunnel = Tunnel(type=TunnelType.GUE, port=5555)
    command = Command(("/bin/true", "up"), "root")
    server = replace(real_server(RS1), forwarding=Forwarding.TUN, tunnel=tunnel, notify_up=command)
    mask = IPv4Address("255.255.255.0")
    service = replace(virtual_server(server), scheduler="sh", flags=ServiceFlag.SCHED_2, persistence_netmask=mask)
    configuration = config(service)
    status = replace(EXAMPLE_STATUS, lvs=Driver(configuration).balancer.snapshot(None))
    lines = [line.strip() for line in lvs_data_text(configuration, status).splitlines()]
    for wanted in (
        "Address family = inet",
        "connection timeout = 5.000000",
        "sh-port = enabled",
        "sh-fallback = disabled",
        "persistence granularity = 255.255.255.0",
        "default forwarding method = TUN, type = GUE, port = 5555, no checksum",
        "RS up notify script = '/bin/true' 'up', uid:gid 0:0",
        "Using smtp notification = no",
    ):
        assert wanted in lines


NAME = "web\x1b[31m\udcff\N{RIGHT-TO-LEFT OVERRIDE}"


def test_names_cannot_control_the_terminal() -> None:
    configuration = vrrp_config(instance(name=NAME))
    now = replace(MASTER, name=NAME, addresses=MASTER.addresses[:1], routing=())
    data = "".join(vrrp_data_text(configuration, VrrpSnapshot(instances=(now,)), (now,), 0, {}))
    assert "VRRP Instance = web\\x1b[31m\\udcff\\u202e\n" in data
    assert "VRRP Instance: web\\x1b[31m\\udcff\\u202e\n" in "".join(statistics_text((now,)))
    assert printable_lines(data) == data


def test_the_json_file_is_utf_8() -> None:
    configuration = vrrp_config(instance(name=NAME))
    now = replace(MASTER, name=NAME, addresses=MASTER.addresses[:1], routing=())
    text = "".join(json_text(configuration, VrrpSnapshot(instances=(now,)), (now,), 0, {}))
    assert json.loads(text.encode())[0]["data"]["iname"] == NAME
