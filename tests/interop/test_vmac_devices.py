"""keepalived and pyvrrpd create the same devices, whatever the combination of IP versions and VMAC keywords."""

from __future__ import annotations

import contextlib
import re
from itertools import product
from pathlib import Path

import pytest

from tests.outside import kernel_state
from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import Lab, instance
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.keepalived]

COMBINATIONS = list(
    product((4, 6), ("", "use_vmac", "use_vmac 02:00:00:01:00"), (("", ""), ("use_vmac_addr", ""), ("", "use_vmac")))
)
"""IP version of the instance, its device, and a keyword for all addresses or an option for each one."""
SETTINGS = "arp_ignore|arp_filter|accept_local|rp_filter|promote_secondaries|addr_gen_mode|disable_ipv6"


def address(family: int, vrid: int, number: int) -> str:
    return f"10.{vrid}.{number}.1/24" if family == 4 else f"fd00:{vrid}:{number}::1/64"


def configuration() -> str:
    text = ""
    for vrid, (family, device, (keyword, option)) in enumerate(COMBINATIONS, start=1):
        places = enumerate(product(("eth0", "eth1"), (4, 6)), start=1)
        lines = "\n".join(f"{address(version, vrid, number)} dev {dev} {option}" for number, (dev, version) in places)
        more = f"{device}\n{keyword}\ngarp_master_repeat 1\nvirtual_ipaddress_excluded {{\n{lines}\n}}"
        text += instance(f"V{vrid}", priority=255, interval=1, vrid=vrid, vips=(address(family, vrid, 0),), more=more)
    return text


def devices(lab: Lab) -> set[str]:
    """Names, parents, MAC addresses, addresses and settings."""
    patterns = (
        r"link: \d+: (vrrp\S+): .* link/ether (\S+)",
        r"address: \d+: (\S+) inet6? (\S+)",
        rf"setting: ipv./conf/(\S+)/({SETTINGS}) (\S+)",
    )
    lines = kernel_state(lab.hosts["d1"])
    return {" ".join(found.groups()) for line in lines for pattern in patterns if (found := re.match(pattern, line))}


def corrected(theirs: set[str]) -> set[str]:
    """What keepalived has, with the differences of docs/reference/differences.md."""
    found = {re.sub(r"^(vrrp\S+ arp_ignore) 0", r"\1 1", line) for line in theirs}
    for vrid, (_, device, keywords) in enumerate(COMBINATIONS, start=1):
        if ":" in device and any(keywords):  # IPv4 and IPv6 share the device on eth1
            found.add(f"vrrp1.{vrid} {address(6, vrid, 4)}")
    with_ipv6 = {line.split()[0] for line in found if " fd00:" in line}
    for name in {line.split()[0] for line in found if " disable_ipv6 " in line and line.startswith("vrrp")}:
        found -= {f"{name} disable_ipv6 0", f"{name} disable_ipv6 1"}
        found.add(f"{name} disable_ipv6 {0 if name in with_ipv6 else 1}")
    return found


def test_all_combinations(tmp_path: Path) -> None:
    with contextlib.ExitStack() as stack:
        labs = []
        for program in (KEEPALIVED, OURS):
            (tmp_path / program).mkdir()
            lab = stack.enter_context(contextlib.closing(Lab(tmp_path / program, directors=1, segments=2)))
            lab.start("d1", program, configuration())
            labs.append(lab)
        for lab in labs:
            lab.until(
                lambda lab=lab: list(lab.daemons["d1"].states().values()) == ["MASTER"] * len(COMBINATIONS),
                what="all are masters",
            )

        def differences() -> str:
            theirs, ours = map(devices, labs)
            return "\n".join(sorted(ours ^ corrected(theirs)))

        until(lambda: not differences(), "the same devices", describe=differences)
