"""Plays docs/balance-other-services.md with real servers and clients.

By default, it plays DNS with dnsmasq, and syslog. This command adds NSD, mail, FTP and a database:

    PYVRRP_ALL_SERVICES=1 tests/run release tests/kernel/test_other_services_page.py
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from tests.kernel.helpers import real_servers
from tests.kernel.helpers.services_bed import DIRECTORS, DOCS, SERVERS, UNPACKED, ServicesBed, steps
from tests.topology.helpers.machines import COPY, replacing, start_readme_pair, stop_second_director

pytestmark = [pytest.mark.uml, pytest.mark.root, pytest.mark.release]


@dataclass(frozen=True, kw_only=True)
class Recipe:
    heading: str
    """Its section has two code blocks: `pyvrrp init`, and the clients."""
    program: str
    server: str
    lasting_client: str
    """It keeps one connection or UDP flow, and prints the name of its server."""
    setup: str = "One network"
    earlier_step: str = ""
    further_step: str = ""
    """The headings of commands that this server also needs, before and after the start of the daemons."""
    upstream: str = ""
    has_answers: bool = True
    is_persistent: bool = False
    way_out: Callable[[ServicesBed, Recipe], None] | None = None
    """Shows a limit that the page states, and plays its way out."""

    @property
    def clients(self) -> list[str]:
        _, (_, block) = steps(self.heading)
        return block.splitlines()


def drain_a_dead_resolver(site: ServicesBed, recipe: Recipe) -> None:
    site.kill("upstream")
    site.kill("server1")
    for director in DIRECTORS:
        site.until_shown(director, " 0/2 up")
    site.until_in_use(*SERVERS)  # also the dead one
    site.play("If all checks fail")
    site.until_shown("director2", "drained: no new connections")
    assert_served(site, recipe, "server2")

    site.start("client", recipe.upstream, "upstream")
    site.start("server1", recipe.server)
    site.machines.run("director1", "pyvrrp undrain 192.0.2.21")


def move_a_steady_sender(site: ServicesBed, recipe: Recipe) -> None:
    remove, restore = steps("Move a steady sender")
    start_lasting_client(site, recipe)
    site.machines.play(DIRECTORS, "pyvrrp drain 192.0.2.21")
    site.machines.play(*remove)
    site.until(lambda: "server2" in site.served(), "the sender moves")
    site.kill("client")
    site.machines.play(*restore)


def raise_the_idle_timeout(site: ServicesBed, recipe: Recipe) -> None:
    def timeouts() -> str:
        return site.machines.run("director1", "ipvsadm -L --timeout")

    assert ": 900 " in timeouts()
    site.play("Idle connections")
    assert ": 28800 " in timeouts()


STEADY_QUERIES = "while sleep 0.2; do echo www.example.com; done | dig +short -b 0.0.0.0#5300 @192.0.2.10 -f -"
RECIPES = {
    "dnsmasq": Recipe(
        heading="DNS",
        program="dnsmasq",
        server=real_servers.DNSMASQ,
        upstream=real_servers.ROOT_SERVER,
        lasting_client=STEADY_QUERIES,
        way_out=drain_a_dead_resolver,
    ),
    "rsyslog": Recipe(
        heading="Syslog, RADIUS and VPNs",
        program="rsyslogd",
        server=real_servers.RSYSLOG,
        has_answers=False,
        lasting_client="while sleep 0.2; do echo hello; done | logger -d -n 192.0.2.10 -P 514",
        way_out=move_a_steady_sender,
    ),
}
FTP = Recipe(
    heading="FTP",
    program="vsftpd",
    server=real_servers.VSFTPD,
    lasting_client="cat </dev/tcp/192.0.2.10/21",
)
MORE_RECIPES = {
    "nsd": Recipe(
        heading="DNS",
        program="nsd",
        server=real_servers.NSD,
        further_step="Servers without recursion",
        lasting_client=STEADY_QUERIES,
    ),
    "postfix": Recipe(
        heading="Mail",
        program="postfix",
        server=real_servers.POSTFIX,
        lasting_client="cat </dev/tcp/192.0.2.10/25",
    ),
    "vsftpd-dr": replace(FTP, is_persistent=True),
    "vsftpd-nat": replace(FTP, setup="Two networks", earlier_step="FTP with NAT"),
    "mariadb": Recipe(
        heading="Databases and other long connections",
        program="mariadbd",
        server=real_servers.MARIADB,
        lasting_client="(echo 'SELECT @@hostname;'; sleep 900) | mariadb --unbuffered -h 192.0.2.10",
        way_out=raise_the_idle_timeout,
    ),
}
if os.environ.get("PYVRRP_ALL_SERVICES"):
    RECIPES |= MORE_RECIPES


@pytest.fixture
def site(recipe: Recipe, tmp_path: Path) -> Iterator[ServicesBed]:
    if not any(Path(root, "usr/sbin", recipe.program).exists() for root in ("/", UNPACKED)):
        pytest.skip(f"needs {recipe.program}, which tests/run release provides")
    with ExitStack() as stack:
        yield ServicesBed(tmp_path, recipe.setup, stack)


def set_up(site: ServicesBed, recipe: Recipe) -> None:
    """Follow README, and then the guide for a web service, but with the `init` command of the recipe."""
    start_readme_pair(site.machines)
    stop_second_director(site.machines, (DOCS / "balance-a-web-service.md").read_text())
    (first_director, init), _ = steps(recipe.heading)
    _, prepare_servers, *later_steps = steps(recipe.setup, "balance-a-web-service.md")
    if recipe.setup == "Two networks":
        init = init.replace("--server 192.0.2.", "--server 10.0.0.").rstrip() + " --gateway 10.0.0.1/24\n"
    site.machines.play(first_director, replacing(init) + COPY)
    site.machines.play(*prepare_servers)
    if recipe.upstream:
        site.start("client", recipe.upstream, "upstream")
    for name in SERVERS:
        site.start(name, recipe.server)
    if recipe.earlier_step:
        site.play(recipe.earlier_step)
    for where, block in later_steps:
        if recipe.is_persistent and "expire_nodest_conn" in block:  # the page says to skip this step
            continue
        if recipe.heading == "FTP":  # with NAT, it says to leave out this line
            block = "".join(line for line in block.splitlines(keepends=True) if "expire_nodest_conn" not in line)
        if where == DIRECTORS:
            site.machines.play(where, block)
    if recipe.further_step:
        site.play(recipe.further_step)
    if recipe.is_persistent:  # otherwise no drain would move the only client
        site.machines.play(DIRECTORS, "sysctl -w net.ipv4.vs.expire_quiescent_template=1")


def until_healthy(site: ServicesBed) -> None:
    for director in DIRECTORS:
        site.until_shown(director, "real servers are up")
    site.until_shown("director1", "; 192.0.2.2 would take over.")


def assert_served(site: ServicesBed, recipe: Recipe, *servers: str) -> None:
    """Each client of the page is served twice in a row, and only by these servers."""
    for client in recipe.clients:
        site.forget_served()
        assert site.ask(client)
        assert site.ask(client)
        site.until(lambda: len(site.served()) >= 2, "both requests have reached a server")
        assert set(site.served()) <= set(servers)


def start_lasting_client(site: ServicesBed, recipe: Recipe) -> None:
    """Connect it to the first server."""
    site.machines.run("director1", f"pyvrrp drain {site.address('server2')} --force")  # server1 may have just started
    site.forget_served()
    site.use_new_client_ports()
    site.start("client", f"{recipe.lasting_client} >>$SERVED")
    site.until(lambda: "server1" in site.served(), "the lasting client is served")
    site.machines.run("director1", f"pyvrrp undrain {site.address('server2')}")


def check_drain(site: ServicesBed, recipe: Recipe) -> None:
    """`drain --wait` fails while a client uses the server, and succeeds afterwards."""
    server = site.address("server1")
    start_lasting_client(site, recipe)
    assert site.attempt("director1", f"pyvrrp drain {server} --wait 4s").returncode == 1
    assert set(site.served()) == {"server1"}
    site.kill("client")
    assert site.attempt("director1", f"pyvrrp drain {server} --wait 8s").returncode == 0
    assert_served(site, recipe, "server2")
    site.machines.run("director1", f"pyvrrp undrain {server}")


def check_doctor(site: ServicesBed, recipe: Recipe, *expected: str) -> None:
    """While clients are served, `doctor` gets answers too. Its only problem is a failed machine."""
    report = json.loads(site.attempt("director2", "pyvrrp doctor --json").stdout)
    problems = {found["check"] for found in report["findings"] if found["severity"] == "problem"}
    assert problems == set(expected)
    vip = report["asked"][0]
    if recipe.has_answers and not vip["is_master"]:  # a master cannot be its own client
        assert {port["result"] for port in vip["ports"]} == {"answers"}


def check_failover_test(site: ServicesBed, recipe: Recipe) -> None:
    done = site.attempt("director1", "pyvrrp failover --test")
    if recipe.has_answers:
        assert done.returncode == 0
    else:
        assert "inconclusive: 192.0.2.2 took over" in done.stdout


@pytest.mark.parametrize("recipe", RECIPES.values(), ids=RECIPES)
def test_the_recipe(site: ServicesBed, recipe: Recipe) -> None:
    set_up(site, recipe)
    until_healthy(site)
    assert_served(site, recipe, *SERVERS)
    check_doctor(site, recipe)
    check_failover_test(site, recipe)
    check_drain(site, recipe)
    if recipe.way_out:
        recipe.way_out(site, recipe)
        until_healthy(site)

    site.kill("server2")  # it has served last, so a persistent client must move
    site.until_in_use("server1")
    assert_served(site, recipe, "server1")
    check_doctor(site, recipe, "status")

    # As in a power loss, the master cannot tell the backup.
    site.machines.run("director1", "ip link set group default down")
    site.until_shown("director2", "This machine has 192.0.2.10")
    assert_served(site, recipe, "server1")
    site.until_shown("director2", "Nobody would take over")
    check_doctor(site, recipe, "takeover")

    site.kill("server1")
    site.until_shown("director2", " 0/2 up")
    report = site.attempt("director2", "pyvrrp doctor --listen 0").stdout
    assert re.search("problem: (Too few|All|No) real server", report)  # with fail_open: "All", and soon "No"
