"""Plays docs/balance-a-web-service.md: the commands of the page, on a pair that already runs README's file."""

from __future__ import annotations

import re
import subprocess
from contextlib import ExitStack
from pathlib import Path
from textwrap import dedent

import pytest

from tests.kernel.helpers.web_service_page import ADDRESSES, ON, PAGE, played, serve
from tests.topology.helpers.machines import Machines, start_readme_pair, stop_second_director
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]
IN_CI = "One network"


def open_connections(machines: Machines, stack: ExitStack) -> subprocess.Popen[str]:
    """Open four connections to the VIP. After a line of input, the process prints the page that each one gets."""
    script = r"""exec 3<>$0 4<>$0 5<>$0 6<>$0; echo connected; read
        for fd in 3 4 5 6; do printf "GET / HTTP/1.0\r\n\r\n" >&$fd; timeout 30 tail -n 1 <&$fd; done"""
    command = machines.command("client", f"exec bash -c '{script}' /dev/tcp/192.0.2.10/80")
    process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    stack.callback(process.kill)
    assert process.stdout is not None
    assert process.stdout.readline() == "connected\n"
    return process


@pytest.mark.parametrize(
    "section", [name if name == IN_CI else pytest.param(name, marks=pytest.mark.release) for name in ADDRESSES]
)
def test_the_page(section: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        machines = Machines(tmp_path, ADDRESSES[section], stack)
        servers = {"web1", "web2"} & ADDRESSES[section].keys() or {"director1", "director2"}
        for name in servers:
            serve(machines, name, stack)
        start_readme_pair(machines)
        stop_second_director(machines, PAGE)
        question = ""
        for where, block in played(section):
            if where == ["client"]:
                question = block.strip().replace("curl", "curl -s -m 2")
            else:
                machines.play(where, block)

        def answers() -> set[str]:
            script = f"for _ in 1 2 3 4; do {question} || exit; done"
            return set(machines.run("client", f"timeout 20 bash -c '{script}' || echo failed").split())

        def describe() -> str:
            script = "pyvrrp show; ipvsadm -Lnc | grep -v TIME_WAIT; ip -br addr"
            shown = [machines.run(name, script) for name in ON["each director"]]
            return "\n".join([*shown, (tmp_path / "daemons.log").read_text()])

        until(lambda: answers() == servers, "both web servers answer", within=60, describe=describe)
        summary = dedent(re.findall(r"begins with:\n\n *```text\n(.*?) *```", PAGE, re.DOTALL)[0])
        if section == "Two networks":  # the gateway is a VIP too
            summary = summary.replace("192.0.2.10;", "192.0.2.10 and 10.0.0.1;")
        until(lambda: machines.run("director1", "pyvrrp show").startswith(summary), summary, describe=describe)

        machines.run("director1", "ip link set eth0 down")  # as without power: its addresses are unreachable
        until(lambda: "192.0.2.10/" in machines.run("director2", "ip -o addr"), "director2 takes over")
        left = servers - {"director1"}
        until(lambda: answers() == left, "the web servers that are left answer again", within=60, describe=describe)

        machines.run("director1", "ip link set eth0 up")
        until(lambda: "BACKUP" in machines.run("director1", "pyvrrp show"), "director1 stays backup")
        # `failover` refuses until the health checks of director1 have recovered, and director2 has heard of it.
        until(lambda: "2/2 up" in machines.run("director1", "pyvrrp show"), "director1 reaches the servers", within=60)
        until(lambda: machines.run("director2", "pyvrrp status --takeover >&2; echo $?") == "0\n", "director2 knows")
        until(lambda: answers() == servers, "director2 uses both web servers", within=60, describe=describe)
        client = open_connections(machines, stack)

        def has_copies() -> bool:
            return machines.run("director1", "cat /proc/net/ip_vs_conn").count("ESTABLISHED") >= 4

        until(has_copies, "director1 knows the open connections", describe=describe)
        for where, block in played("Test it"):
            machines.play(where, block)
        until(lambda: "192.0.2.10/" in machines.run("director1", "ip -o addr show dev eth0"), "the planned failover")
        assert sorted(client.communicate("\n")[0].split()) == sorted([*servers] * 2), "open connections continue"
