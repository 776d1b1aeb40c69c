"""Plays pages of the manual: their commands, on machines that are namespaces."""

from __future__ import annotations

import re
import select
import socket
import textwrap
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS
from tests.topology.helpers.lab import CALM, VIP, Lab, instance
from tests.topology.helpers.machines import README, Machines, commands, start_readme_pair, stop_second_director
from tests.topology.helpers.net import inside
from tests.waiting import until

pytestmark = pytest.mark.root
ROOT = Path(__file__).parents[3]
SECURITY = (ROOT / "docs/security.md").read_text().partition("## Sign advertisements")[2].partition("\n## ")[0]
BY_HAND = (ROOT / "examples/lab/README.md").read_text().partition("## Two directors by hand")[2]
FIRST, SECOND = "director1", "director2"


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with ExitStack() as stack:
        yield Machines(tmp_path, {FIRST: ["192.0.2.1"], SECOND: ["192.0.2.2"]}, stack)


def until_master(machines: Machines, name: str) -> None:
    until(lambda: "This machine has 192.0.2.10" in machines.run(name, "pyvrrp show"), f"{name} has the address")


def without_counters(shown: str) -> str:
    """Remove what differs between runs from the output of `pyvrrp show`."""
    shown = re.sub(r" \(commit [^)]*\)|pid \d+|\b(\d+[ms])+\b", "", shown)
    shown = re.sub(r"(?m)(?<=192\.0\.2\.1) +\d+ +\d+(?= +0$)", "", shown)  # sent and received
    return re.sub(" +", " ", shown)


def test_a_pair_shares_an_address_and_signs_its_advertisements(machines: Machines, tmp_path: Path) -> None:
    *steps, (_, test) = commands(README, {"the first": [FIRST], "each": [FIRST, SECOND]})
    for where, block in steps:
        machines.play(where, block)
    until_master(machines, FIRST)
    said = "192.0.2.1 has 192.0.2.10; this machine can take over."
    until(lambda: said in machines.run(SECOND, "pyvrrp show"), "the second director hears the first one")
    printed = re.findall(r"```\n( *This machine has .*?)```", README, re.DOTALL)[0]
    expected = without_counters(textwrap.dedent(printed))
    assert without_counters(machines.run(FIRST, "pyvrrp show"))[: len(expected)] == expected
    assert "The test passed: 192.0.2.2 took over" in machines.run(FIRST, test)

    block = re.search(r" +auth_hmac \{.*?\}\n", SECURITY, re.DOTALL)
    assert block is not None
    # The page copies the key to the other director, which is always the second one here.
    machines.play([SECOND], "systemctl stop pyvrrp")
    until_master(machines, FIRST)
    for name in (FIRST, SECOND):
        file = tmp_path / name / "keepalived.conf"
        file.write_text(re.sub("(?=    virtual_ipaddress)", block[0], file.read_text()))
    for where, commands_there in commands(SECURITY, {"the master": [FIRST], "the backup": [SECOND]}):
        if "stop" not in commands_there:
            machines.play(where, commands_there)
    until(lambda: said in machines.run(SECOND, "pyvrrp show"), "the second director accepts the signatures")


@pytest.mark.parametrize("page", ["README.md", "docs/haproxy.md", "docs/balance-a-web-service.md"])
def test_the_first_step_keeps_former_files_and_leaves_no_key_readable(
    machines: Machines, tmp_path: Path, page: str
) -> None:
    _, block = next(step for step in commands((ROOT / page).read_text(), {"": [FIRST]}) if "pyvrrp init" in step[1])
    machines.run(FIRST, "install -m 644 /dev/null /etc/keepalived/keepalived.conf")
    machines.run(SECOND, "cd /etc/keepalived; echo years of work >keepalived.conf; chmod 644 keepalived.conf")
    machines.play([FIRST], block)
    for name in (FIRST, SECOND):
        assert "vrrp_instance" in (tmp_path / name / "keepalived.conf").read_text()
        assert machines.run(name, "find /etc/keepalived -type f -perm -o=r") == ""
    assert (tmp_path / SECOND / "keepalived.conf.~1~").read_text() == "years of work\n"


def test_two_routers_that_already_run_the_file_of_readme(tmp_path: Path) -> None:
    page = (ROOT / "docs/internet-connection.md").read_text()
    init, start, *_ = re.findall(r"```sh\n(.*?)```", page, re.DOTALL)
    (rules,) = re.findall(r"```nft\n(.*?)```", page, re.DOTALL)
    (tmp_path / "nftables.conf").write_text(rules)
    start = start.replace("systemctl enable --now nftables", f"nft -f {tmp_path}/nftables.conf")
    with ExitStack() as stack:
        addresses = {FIRST: ["192.168.1.2", "203.0.113.2"], SECOND: ["192.168.1.3", "203.0.113.3"]}
        machines = Machines(tmp_path, addresses, stack)
        machines.play([FIRST, SECOND], "ip address flush dev eth1")
        start_readme_pair(machines, vip="192.168.1.1")
        machines.play([FIRST], f"{init}\ncp -p router2.conf {tmp_path}")
        stop_second_director(machines, page)
        machines.play([FIRST], start)
        machines.play([SECOND], start.replace("router1.conf", f"{tmp_path}/router2.conf"))
        said = "This machine has 192.168.1.1; 192.168.1.3 would take over."  # only the new files tell the master that
        until(lambda: said in machines.run(FIRST, "pyvrrp show"), "both routers use the new files", within=60)


@pytest.mark.keepalived
def test_the_failover_test_while_the_backup_runs_keepalived(lab: Lab) -> None:
    (command,) = re.findall(r"^pyvrrp (failover.*)", (ROOT / "docs/replace-keepalived.md").read_text(), re.MULTILINE)
    lab.start("d1", OURS, instance(priority=150, interval=CALM))
    lab.until_master("d1")
    lab.start("d2", KEEPALIVED, instance(priority=100, interval=CALM))
    lab.until_backup("d2")
    assert "The test passed: 192.0.2.2 took over" in lab.hosts["d1"].run(str(BIN / "pyvrrp"), *command.split())
    assert lab.hosts["d1"].holds(VIP)
    lab.until(lambda: lab.holders() == ["d1"], what="keepalived removes the address")


def test_the_firewall_rule_of_the_troubleshooting_page_allows_vrrp(lab: Lab) -> None:
    (command,) = re.findall(r"`(nft insert .*?)`", (ROOT / "docs/troubleshooting.md").read_text())
    host = lab.hosts["d1"]
    host.run("nft", "table inet filter { chain input { type filter hook input priority filter; policy drop; }; }")
    with inside(host.namespace):
        receiver = socket.socket(socket.AF_INET, socket.SOCK_RAW, 112)
    with inside(lab.hosts["d2"].namespace):
        sender = socket.socket(socket.AF_INET, socket.SOCK_RAW, 112)

    def arrives() -> bool:
        sender.sendto(bytes(20), (lab.address("d1"), 0))
        return bool(select.select([receiver], [], [], 0.2)[0])

    with receiver, sender:
        assert not arrives()
        host.run(*command.split())
        until(arrives, "the rule allows VRRP")


def test_two_directors_by_hand(machines: Machines) -> None:
    """Each director is a namespace in a machine, as on the page."""
    build, start, clean = re.findall(r"^```sh\n(.*?)^```", BY_HAND, re.DOTALL | re.MULTILINE)
    failure, back, stop, *_ = re.findall(r"^\| `(.*?)` \|", BY_HAND, re.MULTILINE)

    def until_master(name: str) -> None:
        holder = f"ip -n {name} addr | grep -c 192.0.2.10/ || true"
        until(lambda: machines.run(FIRST, holder) == "1\n", f"{name} has the address")

    machines.play([FIRST], build + start)
    until_master("left")
    machines.play([FIRST], failure)
    until_master("right")
    machines.play([FIRST], back)
    until(lambda: "BACKUP" in machines.run(FIRST, "pyvrrp show --netns left"), "it returns as backup")
    machines.play([FIRST], stop)
    until_master("left")
    machines.play([FIRST], clean)
    assert machines.run(FIRST, "ip netns list") == ""
