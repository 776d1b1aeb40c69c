"""In a guest with iptables: the cures of doctor and of the NAT guide serve connections from the web servers."""

from __future__ import annotations

import json
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.chaos.pools.guest import prepare
from tests.kernel.helpers.web_service_page import ADDRESSES, ON, played
from tests.topology.helpers.machines import Machines, commands
from tests.waiting import until

PAGE = (Path(__file__).parents[3] / "docs/examples.md").read_text()
SECTION = PAGE.split("\n## Source NAT for real servers\n")[1].partition("\n## ")[0]
DIRECTORS = ON["each director"]
OUTSIDE = "192.0.2.99"


def serve(machines: Machines, name: str, stack: ExitStack) -> None:
    """Start a web server whose page is its name."""
    script = f"mkdir /run/web; cd /run/web; echo {name} >index.html; exec python3 -m http.server 80"
    process = subprocess.Popen(machines.command(name, script), stderr=subprocess.DEVNULL, text=True)
    stack.callback(process.wait)
    stack.callback(process.kill)


def pages(machines: Machines, client: str, address: str = "192.0.2.10") -> set[str]:
    script = f"for _ in 1 2; do curl -s -m 3 http://{address}/ || echo failed; done"
    return set(machines.run(client, script).split())


def findings(machines: Machines, director: str) -> dict[str, dict[str, str]]:
    report = json.loads(machines.run(director, "pyvrrp doctor --json || true"))
    return {found["check"]: found for found in report["findings"]}


def until_served(machines: Machines, *clients: str) -> None:
    for client in clients:
        until(lambda client=client: pages(machines, client) == {"web1", "web2"}, f"{client} is served", within=60)


def try_the_cure_of_doctor(machines: Machines) -> None:
    assert pages(machines, "web1") == {"failed"}
    found = findings(machines, "director1")["nat-neighbor"]
    assert "10.0.0.21" in found["message"], found
    machines.play(DIRECTORS, found["command"])
    until_served(machines, "web1", "client", *DIRECTORS)
    assert "nat-neighbor" not in findings(machines, "director1")
    machines.play(DIRECTORS, "iptables -t nat -F; sysctl -w net.ipv4.vs.conntrack=0")


def try_the_guide(machines: Machines) -> None:
    assert pages(machines, "web1") == {"failed"}
    assert pages(machines, "web1", OUTSIDE) == {"failed"}
    for where, block in commands(SECTION, ON):
        machines.play(where, block)
    until_served(machines, "web1", "client", *DIRECTORS)
    until(lambda: pages(machines, "web1", OUTSIDE) == {"client"}, "a web server reaches the outside")
    until(lambda: "get no answer" not in machines.run("director1", "pyvrrp show || true"), "the daemon sees answers")
    for director in DIRECTORS:
        problems = [found for found in findings(machines, director).values() if found["severity"] != "notice"]
        assert not problems, problems
    machines.switch_off("director1")
    until_served(machines, "web1", "client")
    until(lambda: pages(machines, "web1", OUTSIDE) == {"client"}, "it does so after a takeover")


def main() -> None:
    prepare()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory()))
        machines = Machines(directory, ADDRESSES["Two networks"], stack)
        for name in ("web1", "web2", "client"):
            serve(machines, name, stack)
        for where, block in played("Two networks"):
            if where != ["client"]:
                plain = re.sub(r"--server \S+:443", "", block)  # these web servers have no HTTPS
                # This guest is slow: right after the start, a reload can time out. The page's own test runs all.
                machines.play(where, re.sub(r"pyvrrp doctor .*&& (systemctl .*) && pyvrrp reload", r"\1", plain))
        until_served(machines, "client")
        try_the_cure_of_doctor(machines)
        try_the_guide(machines)


if __name__ == "__main__":
    main()
