"""A backup reports the IPv6 VIPs that it could not add. A folder stands in for /proc/sys/net."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.extensions.peers.other_directors import OtherDirectors
from pyvrrp.extensions.peers.this_director import ThisDirector
from pyvrrp.observe.others import Outlook, Takeover, predict_takeovers
from pyvrrp.observe.status import DisabledIpv6
from pyvrrp.observe.summary import summarize
from pyvrrp.site import disabled_ipv6
from tests.topology.helpers.lab import instance
from tests.unit.config.helpers.files import source
from tests.unit.extensions.peers.helpers.directors import B, seen, state, told
from tests.unit.observe.helpers.example_status import BACKUP, EXAMPLE_STATUS, MASTER

SetDevice = Callable[[str, int | None], None]


@pytest.fixture
def set_device(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> SetDevice:
    """Creates a device with a value of disable_ipv6. None: the kernel has no IPv6 settings for it."""
    monkeypatch.setattr(disabled_ipv6, "_SYSCTLS", tmp_path)

    def write(name: str, value: int | None) -> None:
        (tmp_path / "ipv4/conf" / name).mkdir(parents=True, exist_ok=True)
        if value is not None:
            (tmp_path / "ipv6/conf" / name).mkdir(parents=True, exist_ok=True)
            (tmp_path / "ipv6/conf" / name / "disable_ipv6").write_text(f"{value}\n")

    return write


class LinkEnd:
    """It has an IPv4 instance with these excluded VIPs."""

    def __init__(self, role: str, *vips: str, device: str = "eth0", more: str = "") -> None:
        lines = "\n".join([more, "virtual_ipaddress_excluded {", *vips, "}"])
        config = load(source(instance("web", device=device, more=lines))).config
        addresses = [{"address": str(vip.interface)} for vip in config.vrrp_instances[0].addresses]
        self.snapshot = state(state=role, addresses=addresses, trackers=[])
        self.own = ThisDirector()
        self.own.describe_settings(config)
        self.others = OtherDirectors()

    def takeover_by(self, other: LinkEnd) -> Takeover:
        self.own.describe_instances([self.snapshot], 0)
        told(self.others, other.own.describe_instances([other.snapshot], 0), {"director": "{}"})
        return predict_takeovers(self.own.addresses, [seen(self.others, self.own)])["web"]


def test_the_master_follows_the_settings_of_both_directors(set_device: SetDevice) -> None:
    master = LinkEnd("MASTER", "fd00::11/64", "fd00::10/64", device="ens3")
    backup = LinkEnd("BACKUP", "fd00::10/64", "fd00::11/64")
    set_device("ens3", 0)
    set_device("eth0", 0)
    assert master.takeover_by(backup).outlook is Outlook.SERVED

    set_device("eth0", 1)
    takeover = master.takeover_by(backup)
    cause = "sysctl net.ipv6.conf.eth0.disable_ipv6 is 1"
    assert takeover.text == f"{B} would take over, but IPv6 for fd00::10 is off there ({cause})"
    assert takeover.harms_clients(MASTER)

    set_device("ens3", 1)
    assert master.takeover_by(backup).outlook is Outlook.SERVED, "both lack IPv6"

    set_device("ens3", 0)
    assert master.takeover_by(backup).outlook is Outlook.IMPAIRED

    set_device("eth0", 0)
    assert master.takeover_by(backup).outlook is Outlook.SERVED


@pytest.mark.parametrize(
    ("vip", "more", "devices", "cause"),
    [
        ("fd00::10/64 dev eth1.5", "", {"eth0": 0, "eth1.5": 1}, "net.ipv6.conf.eth1/5.disable_ipv6"),
        ("fd00::10/64 dev eth1", "", {"eth0": 1, "eth1": 0}, None),
        ("fd00::10/64", "", {"eth0": None}, "ipv6.disable=1"),
        ("fd00::10/64", "", {}, None),
        # A VIP of the other IP version stays on the parent of a VMAC device, unless it names that device.
        ("fd00::10/64", "use_vmac", {"eth0": 0, "vrrp.51": 1}, None),
        ("fd00::10/64 dev vrrp.51", "use_vmac", {"eth0": 1, "vrrp.51": 0}, None),
        ("fd00::10/64 dev vrrp.51", "use_vmac", {"eth0": 0, "vrrp.51": 1}, "conf.vrrp/51.disable_ipv6"),
        ("fd00::10/64 dev eth1", "dhcp_address eth1 52:54:00:12:34:56", {"eth1": 1}, None),
        ("192.0.2.11/24", "", {"eth0": 1}, None),
    ],
)
def test_only_the_device_of_an_ipv6_vip_counts(
    set_device: SetDevice, vip: str, more: str, devices: dict[str, int | None], cause: str | None
) -> None:
    for name, value in devices.items():
        set_device(name, value)
    master = LinkEnd("MASTER", vip.split()[0], device="ens3")
    takeover = master.takeover_by(LinkEnd("BACKUP", vip, more=more))
    if cause is None:
        assert takeover.outlook is Outlook.SERVED
    else:
        assert cause in takeover.text


def test_a_master_that_lacks_another_vip_does_not_excuse_the_backup(set_device: SetDevice) -> None:
    set_device("eth0", 1)
    master = LinkEnd("MASTER", "fd00::10/64", "fd01::10/64 dev eth1")
    backup = LinkEnd("BACKUP", "fd00::10/64 dev eth1", "fd01::10/64")
    assert "IPv6 for fd01::10 is off there" in master.takeover_by(backup).text


def test_a_master_reports_nothing_that_would_end_a_drain(set_device: SetDevice) -> None:
    set_device("eth0", 1)
    former_master = LinkEnd("BACKUP", "fd00::10/64", device="ens3")
    assert former_master.takeover_by(LinkEnd("MASTER", "fd00::10/64")).failures is None


@pytest.mark.parametrize(
    ("role", "start"),
    [
        ("BACKUP", "After a takeover, this machine would not have"),
        ("MASTER", "This machine is master, but does not have"),
    ],
)
def test_show_names_the_cause_on_the_director_itself(role: str, start: str) -> None:
    vip = BACKUP.addresses[0].ip
    status = replace(
        EXAMPLE_STATUS,
        vrrp=VrrpSnapshot(instances=(replace(BACKUP, state=role),)),
        disabled_ipv6=(DisabledIpv6(instance=BACKUP.name, address=vip, cause="the cause"),),
    )
    assert summarize(status)[0].text.startswith(f"{start} {vip}: IPv6 is off (the cause).")
