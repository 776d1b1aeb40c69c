"""Plays docs/balance-a-web-service.md with real web servers: what pyvrrp says must agree with a client."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from textwrap import dedent

import pytest

from tests.kernel.helpers.deployment_loop import LOOP
from tests.kernel.helpers.services_bed import UNPACKED
from tests.kernel.helpers.web_servers import APACHE, CADDY, DJANGO, NGINX, SITE, WebServer
from tests.kernel.helpers.web_service_page import PAGE, played
from tests.kernel.helpers.web_site_bed import WebSiteBed
from tests.topology.helpers.machines import Machines

pytestmark = [pytest.mark.uml, pytest.mark.root]
WEB_SERVERS = [
    pytest.param(NGINX, id="nginx"),
    pytest.param(APACHE, id="apache", marks=pytest.mark.release),
    pytest.param(CADDY, id="caddy", marks=pytest.mark.release),
    pytest.param(DJANGO, id="django", marks=pytest.mark.release),
]


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.mark.parametrize("web_server", WEB_SERVERS)
def test_a_real_site(web_server: WebServer, tmp_path: Path, stack: ExitStack) -> None:
    if not any(Path(root, web_server.program).exists() for root in ("/", UNPACKED)):
        pytest.skip(f"needs /{web_server.program}, which tests/run release provides")
    site = WebSiteBed(tmp_path, "One network", web_server, stack)
    site.follow_the_guide()
    # With DR, IPVS does not see that a server resets a connection, so `drain` would wait for its timeout of 15 minutes.
    set_tcp_timeout(site, 20)
    check_healthy(site)
    assert "This machine is ready" in site.machines.run("director2", "pyvrrp doctor")
    check_dead_application(site)
    if web_server is NGINX:  # CI has no time for the two minutes of `undrain --wait`
        check_broken_release(site, LOOP.replace("--wait 2m", "--wait 8s"))
        set_tcp_timeout(site, 900)
        check_failovers(site, stack)
    else:
        check_broken_release(site, LOOP)
        check_good_release(site)


@pytest.mark.release
@pytest.mark.parametrize("setup", ["Two machines", "Two networks"])
def test_another_setup(setup: str, tmp_path: Path, stack: ExitStack) -> None:
    site = WebSiteBed(tmp_path, setup, NGINX, stack)
    site.follow_the_guide()
    check_healthy(site)
    check_announced_shutdown(site)
    check_failovers(site, stack)


def set_tcp_timeout(site: WebSiteBed, seconds: int) -> None:
    site.machines.play(site.directors, f"ipvsadm --set {seconds} 0 0")


def until_served_by(site: WebSiteBed, *servers: str) -> None:
    site.until(lambda: site.visit() == set(servers), f"the client gets the pages of {servers}")


def check_healthy(site: WebSiteBed) -> None:
    until_served_by(site, *site.servers)
    summary = dedent(re.findall(r"begins with:\n\n *```text\n(.*?) *```", PAGE, re.DOTALL)[0])
    if site.setup == "Two networks":  # the gateway is a VIP too
        summary = summary.replace("192.0.2.10;", "192.0.2.10 and 10.0.0.1;")
    site.until(lambda: site.machines.run("director1", "pyvrrp show").startswith(summary), summary)


def without_application(site: WebSiteBed, server: str) -> set[str]:
    """The real servers that work while the application of one machine does not."""
    return site.real_servers(site.servers) - site.real_servers([server], site.web_server.ports_of_application)


def check_dead_application(site: WebSiteBed) -> None:
    site.stop_application("web2")
    site.until_up(without_application(site, "web2"))
    assert site.visit() == {"web1"}
    assert site.machines.run("director2", "pyvrrp probe >&2; echo $?") == "1\n"
    site.deploy("web2")
    site.until_up(site.real_servers(site.servers))


def check_broken_release(site: WebSiteBed, loop: str) -> None:
    status, changed, output = site.run_loop(loop, is_broken=True)
    assert (status, changed) == (1, ["web1"])
    assert "192.0.2.21 is not ready" in output
    assert site.status("web1", 443) == site.web_server.broken_status
    site.until_up(without_application(site, "web1"))
    # The playbook asks in this way.
    assert site.shown("director1", "drained", "192.0.2.21") == site.real_servers(["web1"])
    assert site.visit() == {"web2"}

    site.deploy("web1")
    site.machines.run("director2", "pyvrrp undrain 192.0.2.21 --wait 2m")
    assert site.visit() == {"web1", "web2"}


def check_good_release(site: WebSiteBed) -> None:
    status, changed, _ = site.run_loop(LOOP, is_broken=False)
    assert (status, changed) == (0, ["web1", "web2"])
    assert site.visit() == {"web1", "web2"}

    site.machines.run("director1", "pyvrrp server remove 192.0.2.22")
    assert site.visit() == {"web1"}
    site.machines.run("director1", "pyvrrp server add 192.0.2.22 --to 192.0.2.10")
    site.until_up(site.real_servers(site.servers))
    until_served_by(site, "web1", "web2")


def check_announced_shutdown(site: WebSiteBed) -> None:
    """With the guide's second check, a server leaves both pools while it still serves."""
    (check,) = re.findall(r"```text\n(HTTP_GET .*?)```", PAGE, re.DOTALL)
    for director in site.directors:
        file = site.file_of(director)
        file.write_text(re.sub(r"real_server .*\n", lambda line: line[0] + check, file.read_text()))
        site.machines.run(director, "pyvrrp reload")
    staying, stopping = site.servers
    site.machines.run(stopping, "touch /run/web/stopping")
    site.until(lambda: site.shown("director1", "alive") == site.real_servers([staying]), f"{stopping} is down")
    assert site.status(stopping, 443) == 200
    assert site.visit() == {staying}
    site.machines.run(stopping, "rm /run/web/stopping")
    site.until_up(site.real_servers(site.servers))


def open_connections(machines: Machines, stack: ExitStack) -> subprocess.Popen[str]:
    """Open four connections to the VIP. After a line of input, the process prints the page that each one gets."""
    script = r"""exec 3<>$0 4<>$0 5<>$0 6<>$0; echo connected; read
        for fd in 3 4 5 6; do printf "GET / HTTP/1.0\r\nHost: $1\r\n\r\n" >&$fd; timeout 30 tail -n 1 <&$fd; done"""
    command = machines.command("client", f"exec bash -c '{script}' /dev/tcp/192.0.2.10/80 {SITE}")
    process = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    stack.callback(process.kill)
    assert process.stdout is not None
    assert process.stdout.readline() == "connected\n"
    return process


def check_failovers(site: WebSiteBed, stack: ExitStack) -> None:
    """The section "Test it"."""
    run = site.machines.run
    run("director1", "ip link set eth0 down")  # as without power: its addresses are unreachable
    site.until(lambda: "192.0.2.10/" in run("director2", "ip -o addr"), "director2 takes over")
    until_served_by(site, *(server for server in site.servers if server != "director1"))

    run("director1", "ip link set eth0 up")
    site.until(lambda: "BACKUP" in run("director1", "pyvrrp show"), "director1 stays backup")
    # `failover` refuses until the health checks of director1 have recovered, and director2 has heard of it.
    site.until(lambda: run("director1", "pyvrrp show").count("2/2 up") == 2, "director1 reaches the servers")
    site.until(lambda: run("director2", "pyvrrp status --takeover >&2; echo $?") == "0\n", "director2 knows")
    until_served_by(site, *site.servers)
    client = open_connections(site.machines, stack)

    def has_copies() -> bool:
        return run("director1", "cat /proc/net/ip_vs_conn").count("ESTABLISHED") >= 4

    site.until(has_copies, "director1 knows the open connections")
    for where, block in played("Test it"):
        site.machines.play(where, block)
    site.until(lambda: "192.0.2.10/" in run("director1", "ip -o addr show dev eth0"), "the planned failover")
    assert sorted(client.communicate("\n")[0].split()) == sorted([*site.servers] * 2), "open connections continue"
