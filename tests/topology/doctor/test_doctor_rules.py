"""`pyvrrp doctor` names the nftables rules of the daemon that are not loaded."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root

GUARDED = instance(more="no_accept\nuse_vmac") + instance("SIX", vrid=6, vips=("fe80::6/64",), more="no_accept")
RULES = "the nftables rules for no_accept in VI_1 and the VMAC vrrp.51 and no_accept in SIX"


def findings(lab: Lab, conf: Path) -> list[dict[str, Any]]:
    said = lab.hosts["d1"].run(str(BIN / "pyvrrp"), "doctor", "--json", "--listen", "0", str(conf), check=False)
    return [finding for finding in json.loads(said)["findings"] if finding["check"] == "nftables"]


def test_rules_that_nftables_refuses(lab: Lab) -> None:
    conf = lab.directory / "keepalived.conf"
    conf.write_text(GUARDED)
    assert findings(lab, conf) == []
    assert lab.hosts["d1"].run("nft", "list", "ruleset") == "", "it was a dry run"
    group = "virtual_server_group G {\n 192.0.2.100 80\n}\nvirtual_server group G {\n protocol TCP\n lb_kind DR\n"
    group += " real_server 192.0.2.9 80 {\n }\n}\n"
    conf.write_text("global_defs {\n nftables counter\n nftables_ipvs chain\n}\n" + GUARDED + group)
    (found,) = findings(lab, conf)
    assert found["severity"] == "problem"
    assert found["message"].startswith(f"{RULES} and nftables_ipvs cannot be loaded (")
    assert "syntax error" in found["message"]
    lab.hosts["d1"].run("sh", "-c", found["command"])
    conf.write_text("global_defs {\n nftables_ipvs chain\n}\n" + GUARDED + group)
    assert [finding["severity"] for finding in findings(lab, conf)] == ["notice"]


def test_a_library_that_is_installed_after_the_start(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    broken = lab.directory / "libnftables.so.1"
    broken.touch()
    monkeypatch.setenv("LD_LIBRARY_PATH", str(lab.directory), prepend=":")
    lab.start("d1", OURS, GUARDED)
    lab.until_master("d1")
    conf = lab.daemons["d1"].conf
    assert [finding["message"] for finding in findings(lab, conf)] == [f"{RULES} cannot be loaded without libnftables"]
    broken.unlink()
    (found,) = findings(lab, conf)
    assert found["message"] == f"{RULES} are not loaded"
    lab.hosts["d1"].run("sh", "-c", f"{BIN}/{found['command']}")
    assert findings(lab, conf) == []
    assert "chain in {" in lab.hosts["d1"].run("nft", "list", "ruleset")
