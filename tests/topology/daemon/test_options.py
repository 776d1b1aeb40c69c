"""Command line options of a running daemon, and keywords about its files."""

import json
import re
import resource
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root


def test_log_file_addresses_and_core_files(lab: Lab) -> None:
    log = lab.directory / "own.log"
    lab.start("d1", OURS, instance(priority=150), flags=("-a", "-m", "--flush-log-file", "-X", f"-g{log}"))
    lab.until_master("d1")
    worker = lab.directory / "own_vrrp.log"
    assert re.match(r"\w{3} \w{3} \d\d [\d:]{8}\.\d{9} 2\d{3}: Starting pyvrrpd", log.read_text())

    lab.hosts["d1"].add_address("eth0", "10.7.7.7/24")
    line = "Netlink reflector reports IP 10.7.7.7 added to eth0"
    lab.until(lambda: line in worker.read_text(), what="the address is logged")
    limits = Path(f"/proc/{lab.daemons['d1'].pid}/limits").read_text()
    assert re.search(r"core file size +unlimited", limits)
    assert "not active" not in log.read_text()
    assert resource.getrlimit(resource.RLIMIT_CORE)


def test_a_file_schedules_a_reload_and_its_results_are_kept(lab: Lab) -> None:
    saved = lab.directory / "saved"
    at = lab.directory / "reload-at"
    keywords = (
        f"global_defs {{\n    reload_time_file {at}\n    config_save_dir {saved}\n    random_seed 7\n"
        "    vrrp_netlink_monitor_rcv_bufs 300000\n    tmp_config_directory /tmp\n}\n"
    )
    lab.start("d1", OURS, keywords, instance(priority=150))
    lab.until_master("d1")
    lab.until(lambda: list(saved.glob("*.json")), what="the state at the start is saved")
    at.write_text(f"{datetime.now() + timedelta(seconds=7):%Y-%m-%d %H:%M:%S}\n")
    lab.until(lambda: "Reload complete" in lab.daemons["d1"].log(), what="the reload at that time")
    assert not at.exists()
    lab.until(lambda: len(list(saved.glob("*.json"))) > 1, what="the state after the reload is saved")
    first = min(saved.glob("*.json"))
    assert json.loads(first.read_text())["picture"]["daemon"]["pid"] == lab.daemons["d1"].pid
    assert "vrrp_instance VI_1" in first.with_suffix(".conf").read_text()
