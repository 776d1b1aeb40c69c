"""Runs the steps of docs/reference/go-back.md with the files of `pyvrrp init` and the real keepalived."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.logs import log_file_option
from tests.topology.helpers.fake_systemd import Systemd, bus
from tests.topology.helpers.machines import Machines, commands
from tests.topology.helpers.private_bus import Bus
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.keepalived]
__all__ = ["bus"]

MASTER, BACKUP = BOTH = "director1", "director2"
PAGE = (Path(__file__).parents[2] / "docs/reference/go-back.md").read_text()
COPY, TEST, *SWITCH_BACKUP, SWITCH_MASTER = commands(
    PAGE, {"each": BOTH, "the master": [MASTER], "the backup": [BACKUP]}
)
REPLACE_TRACKERS = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)[-1]
IPV4, IPV6 = "192.0.2.10/24", "2001:db8::10/64"
SYSTEMCTL = """#!/bin/sh
case "$*" in
    "enable --now pyvrrp") exec pyvrrpd $(cat /run/log-option) ;;
    "disable --now pyvrrp")
        kill $(cat /run/keepalived.pid) || exit 1
        while [ -e /run/keepalived.pid ]; do sleep 0.05; done ;;
    "enable --now keepalived")
        [ -e /proc/net/ip_vs ] || only=--vrrp  # keepalived ends if it cannot load IPVS
        keepalived --dont-fork --log-console --no-syslog $only >/etc/keepalived/keepalived.log 2>&1 & ;;
    show*shop.service) echo LoadState=loaded ;;
    "is-active --quiet shop.service") ;;
    *) exit 1 ;;
esac
"""


class Directors(Machines):
    def __init__(self, directory: Path, stack: ExitStack) -> None:
        super().__init__(directory, {MASTER: ["192.0.2.1", "10.0.0.1"], BACKUP: ["192.0.2.2", "10.0.0.2"]}, stack)
        self.files = {name: directory / name / "keepalived.conf" for name in BOTH}
        systemctl = directory / "programs/systemctl"
        systemctl.write_text(SYSTEMCTL)
        for name in BOTH:
            option = log_file_option(directory / name / "pyvrrp.log")
            self.run(name, f"echo {option} >log-option; mount --bind {systemctl} /bin/systemctl")
            self.run(name, "ln -s /bin/sleep haproxy; ./haproxy infinity >/dev/null &")

    def init(self, vip: str, options: str) -> None:
        self.run(
            MASTER, f"pyvrrp init {self.files[MASTER]} {self.files[BACKUP]} --interface eth0 --vip {vip} {options}"
        )

    def prepare_copies(self, *, in_container: bool) -> None:
        """Steps 1 and 2."""
        self.play(*COPY)
        text = self.files[MASTER].read_text()
        if "track_unit" in text or ("track_process" in text and in_container):
            self.play(BOTH, REPLACE_TRACKERS)
        if "dhcp_address" in text:  # the page leaves this to the reader, who needs another DHCP client
            self.play(BOTH, "sed -i /dhcp_address/d /etc/keepalived/keepalived.conf.new")
        for name in TEST[0]:
            assert self.run(name, f"exec 2>&1\n{TEST[1]}") == ""

    def holders(self, vip: str) -> list[str]:
        return [name for name in BOTH if f" {vip} " in self.run(name, "ip -o address")]

    def log(self, name: str, program: str) -> str:
        return "".join(file.read_text() for file in self.files[name].parent.glob(f"{program}*.log"))

    def logs(self) -> str:
        return "\n".join(f"{name}:\n{self.log(name, '')}" for name in BOTH)

    def until_master(self, name: str, vip: str, lasting: float = 0) -> None:
        until(lambda: self.holders(vip) == [name], f"only {name} has the VIP", lasting=lasting, describe=self.logs)

    def until_backup(self, name: str, program: str) -> None:
        until(lambda: "Entering BACKUP" in self.log(name, program), f"{program} runs on {name}", describe=self.logs)

    def go_back(self, vip: str, options: str) -> None:
        self.init(vip, options)
        for file in self.files.values():  # a busy machine must not cause a takeover
            file.write_text(file.read_text().replace("advert_int 0.2", "advert_int 1"))
        self.run(MASTER, "systemctl enable --now pyvrrp")
        self.until_master(MASTER, vip)
        self.run(BACKUP, "systemctl enable --now pyvrrp")
        self.until_backup(BACKUP, "pyvrrp")

        self.prepare_copies(in_container=True)
        for step in SWITCH_BACKUP:
            self.play(*step)
            assert self.holders(vip) == [MASTER], self.logs()
        self.until_backup(BACKUP, "keepalived")
        self.until_master(MASTER, vip, lasting=4)  # keepalived accepts the advertisements
        assert "Entering MASTER" not in self.log(BACKUP, "")
        assert self.log(MASTER, "pyvrrp_vrrp").count("Entering MASTER") == 1

        self.play(*SWITCH_MASTER)
        self.until_backup(MASTER, "keepalived")
        self.until_master(BACKUP, vip)


@pytest.fixture
def directors(tmp_path: Path) -> Iterator[Directors]:
    with ExitStack() as stack:
        yield Directors(tmp_path, stack)


@pytest.mark.parametrize(
    ("vip", "options"),
    [
        pytest.param(IPV4, "", id="plain"),
        pytest.param(IPV4, "--password word", id="password", marks=pytest.mark.release),
        pytest.param(IPV6, "--service haproxy", id="service"),
        pytest.param(IPV4, "--server 10.0.0.11:80 --gateway 10.0.0.10/24", id="server", marks=pytest.mark.release),
        pytest.param(IPV4, "--uplink eth1", id="uplink", marks=pytest.mark.release),
    ],
)
def test_keepalived_takes_over_without_a_split_brain(directors: Directors, vip: str, options: str) -> None:
    directors.go_back(vip, options)


def test_a_script_replaces_a_tracked_unit(directors: Directors, bus: Bus, tmp_path: Path) -> None:
    bus.start()
    systemd = Systemd(bus, tmp_path / "units")
    try:
        until(lambda: bus.has("org.freedesktop.systemd1"), "systemd is on the bus")
        systemd.set("active\nshop.service active")
        directors.go_back(IPV4, "--service shop --service haproxy")
    finally:
        systemd.stop()
    assert "VRRP_Script(shop) succeeded" in directors.log(BACKUP, "keepalived")


@pytest.mark.parametrize(
    ("vip", "options"),
    [
        (IPV4, "--server 192.0.2.11:443 --preempt --service haproxy"),
        (IPV4, "--server 192.0.2.11:53 --server 192.0.2.12:53"),
        (IPV4, "--server 10.0.0.11:25 --method TUN"),
        (IPV6, "--server '[2001:db8::11]:5432'"),
    ],
)
def test_keepalived_accepts_the_copy_of_other_files(directors: Directors, vip: str, options: str) -> None:
    directors.init(vip, options)
    directors.prepare_copies(in_container=False)


def test_the_test_of_the_copy_finds_a_forgotten_keyword(directors: Directors) -> None:
    directors.init(IPV4, "--uplink eth1")
    directors.play(*COPY)
    assert "dhcp_address" in directors.run(MASTER, f"! {TEST[1].strip()} 2>&1")
