"""``pyvrrp reload`` and a running daemon."""

from __future__ import annotations

import json
import signal
import subprocess
from pathlib import Path
from typing import Any

import pytest

from pyvrrp import api
from pyvrrp.observe.control import PATIENCE
from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = pytest.mark.root

OTHER = "192.0.2.101"


def reload(lab: Lab, *arguments: str, status: int = 0) -> str:
    """The output of the command, with errors."""
    command = [BIN / "pyvrrp", "reload", "--socket", lab.daemons["d1"].socket, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def write(lab: Lab, *conf: str) -> None:
    lab.daemons["d1"].conf.write_text("".join(conf))


def test_the_plan_predicts_a_fault_of_the_whole_group(lab: Lab, tmp_path: Path) -> None:
    group = "vrrp_sync_group both {\ngroup {\nfirst\nsecond\n}\n}\n"
    second = instance(name="second", vrid=52, vips=(f"{OTHER}/24",))
    lab.start("d1", OURS, group + instance(name="first") + second)
    lab.until(lambda: lab.holders(VIP) == lab.holders(OTHER) == ["d1"], what="d1 has both addresses")
    (tmp_path / "number").write_text("1\n")
    tracker = f"track_file broken {{\nfile {tmp_path / 'number'}\nweight 0\n}}\n"
    write(lab, tracker, group, instance(name="first", more="track_file {\nbroken\n}"), second)
    for arguments in (["--plan"], []):
        output = reload(lab, *arguments)
        assert "it is MASTER now, and goes to FAULT (tracked file: broken is 1)" in output
        assert "second: not edited\n      it is MASTER now, and goes to FAULT (sync group: first)" in output
        assert "changed meanwhile" not in output
    assert [lab.daemons["d1"].instance(name)["state"] for name in ("first", "second")] == ["FAULT", "FAULT"]


def test_it_says_what_it_restored(lab: Lab) -> None:
    """The daemon knows that the first route is missing. It finds the last one in a later step of its comparison."""
    routes = [f"10.9.{number}.0/24 dev eth0" for number in range(150)]
    lab.start(
        "d1", OURS, instance(more="virtual_routes {\n" + "".join(f"{route} no_track\n" for route in routes) + "}")
    )
    host, daemon = lab.hosts["d1"], lab.daemons["d1"]
    lab.until(lambda: routes[-1] in host.run("ip", "route"), what="d1 has the routes")
    host.run_ip(f"route del {routes[0]}", f"route change {routes[-1]} proto 18 mtu 1300")
    lab.until(lambda: "no_track" in daemon.log(), what="the removal is logged")
    first, last = (f"  VI_1: route {route}\n" for route in (routes[0], routes[-1]))
    assert reload(lab, "--plan").endswith(f"a reload tries to restore:\n{first}")
    assert reload(lab).endswith(f"configuration.\nRestored in the kernel:\n{first}{last}The reload is complete.\n")
    assert "mtu" not in host.run("ip", "route")
    assert reload(lab).endswith("nothing changes\nThe reload is complete.\n")
    host.run_ip(f"route del {routes[0]}")
    assert api.reload(socket=daemon.socket).restored == (first.strip(),)


def test_plan_reload_previous_and_refusal(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    assert "nothing changes" in reload(lab)

    write(lab, instance(priority=120, vips=(f"{VIP}/24", f"{OTHER}/24")))
    plan = reload(lab, "--plan")
    assert "vrrp_instance VI_1: changed: priority 150 -> 120" in plan
    assert "it is MASTER now: a backup with a priority above 120 takes over" in plan
    assert f"virtual_ipaddress {OTHER}/24 dev eth0: added" in plan
    assert "Unchanged: 1 address" in plan
    assert not lab.hosts["d1"].holds(OTHER)

    assert reload(lab).endswith("The reload is complete.\n")
    assert lab.hosts["d1"].holds(OTHER), "it has waited for the kernel"
    assert lab.daemons["d1"].instance("VI_1")["priority"] == 120

    undone: dict[str, Any] = json.loads(reload(lab, "--previous", "--json"))
    assert undone["applied"] is True
    assert [change["how"] for change in undone["changes"]] == ["changed", "removed"]
    assert not lab.hosts["d1"].holds(OTHER)
    assert OTHER in lab.daemons["d1"].conf.read_text()
    assert "no reload to undo" in reload(lab, "--previous", status=1)

    write(lab, "vrrp_instance VI_1 {\n")
    refused = reload(lab, status=1)
    assert "the reload is refused" in refused
    assert f"{lab.daemons['d1'].conf}:1" in refused
    assert lab.hosts["d1"].holds(VIP)
    assert json.loads(reload(lab, "--json", status=1))["applied"] is False


def test_a_typo_removes_no_vip_but_a_deleted_line_does(lab: Lab) -> None:
    lab.start("d1", OURS, instance(vips=(f"{VIP}/24", f"{OTHER}/24")))
    lab.until_master("d1")
    lab.daemons["d1"].reload(instance(vips=(f"{VIP}/24", "192.0.2,101/24")))
    lab.until_logged("d1", f"Reload refused: a new error would remove VIP {OTHER}")
    for arguments in (["--plan"], []):
        assert "`192.0.2,101/24` is not an IP address" in reload(lab, *arguments, status=1)
    assert lab.hosts["d1"].holds(OTHER)

    write(lab, instance(more="keyword_of_a_later_release 5"))
    reload(lab)
    assert not lab.hosts["d1"].holds(OTHER)
    assert not api.status(socket=lab.daemons["d1"].socket).daemon.dropped, "nobody is paged for that"


def test_a_reload_waits_for_a_daemon_that_gets_no_cpu(lab: Lab) -> None:
    """`systemctl reload` runs this command. With keepalived it sends SIGHUP, which a busy daemon does not lose."""
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    daemon = lab.daemons["d1"]
    write(lab, instance(vips=(f"{VIP}/24", f"{OTHER}/24")))
    command = [BIN / "pyvrrp", "reload", "--socket", daemon.socket]
    daemon.process.send_signal(signal.SIGSTOP)
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as client:
        try:
            with pytest.raises(subprocess.TimeoutExpired):
                client.wait(2 * PATIENCE)
        finally:
            daemon.process.send_signal(signal.SIGCONT)
    assert client.returncode == 0
    assert lab.hosts["d1"].holds(OTHER)


def test_a_strict_plan_of_a_file_that_is_not_in_place(lab: Lab, tmp_path: Path) -> None:
    lab.start("d1", OURS, instance(vrid=51))
    lab.until_master("d1")
    new = tmp_path / "new.conf"
    new.write_text(instance(vrid=52))
    assert "until all directors have the same virtual_router_id" in reload(lab, "--plan", str(new))
    assert "the change of VI_1 can cause a split brain" in reload(lab, "--plan", "--strict", str(new), status=1)
    assert "nothing changes" in reload(lab, "--plan", "--strict"), "the daemon reads its own file again"

    write(lab, instance(vrid=52))
    assert "the running configuration stays active" in reload(lab, "--strict", status=1)
    assert lab.daemons["d1"].instance("VI_1")["virtual_router_id"] == 51
