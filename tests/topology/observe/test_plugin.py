"""`pyvrrp status --plugin` on a director in FAULT, which must find out whether another one is master."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.cli.plugin import check
from pyvrrp.observe.verdicts import Verdict
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = pytest.mark.root


@pytest.mark.parametrize(
    ("vip", "options"),
    [
        (VIP, ""),
        pytest.param("2001:db8::100", "", marks=pytest.mark.release),
        pytest.param(VIP, "use_vmac", marks=pytest.mark.release),
        pytest.param(VIP, "unicast_peer {\nPEER\n}", marks=pytest.mark.release),
    ],
    ids=["plain", "ipv6", "vmac", "unicast"],
)
def test_a_fault_is_critical_only_without_a_master(lab: Lab, tmp_path: Path, vip: str, options: str) -> None:
    files = {name: tmp_path / f"{name}.broken" for name in ("d1", "d2")}
    for name, peer, priority in (("d1", "d2", 150), ("d2", "d1", 100)):
        files[name].write_text("0\n")
        tracker = f"track_file broken {{\nfile {files[name]}\nweight 0\n}}\n"
        more = "track_file {\nbroken\n}\n" + options.replace("PEER", lab.address(peer))
        lab.start(name, OURS, tracker, instance(priority=priority, vips=(vip,), more=more))

    def until_verdicts(*expected: Verdict) -> None:
        def verdicts() -> tuple[int, ...]:
            return tuple(check(socket=lab.daemons[name].socket) for name in files)

        lab.until(lambda: verdicts() == expected, within=60, what=f"the verdicts are {expected}")

    until_verdicts(Verdict.OK, Verdict.OK)
    for file in files.values():
        file.write_text("1\n")
    until_verdicts(Verdict.CRITICAL, Verdict.CRITICAL)
    assert lab.holders(vip) == []
    files["d2"].write_text("0\n")
    until_verdicts(Verdict.WARNING, Verdict.OK)
    assert lab.holders(vip) == ["d2"]
