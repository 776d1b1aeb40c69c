"""``pyvrrp reload --wait`` with real scripts and health checks."""

from __future__ import annotations

import json

import pytest

from pyvrrp.cli.reload import reload
from pyvrrp.time_units import SECOND
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root


def configuration(tracker: str = "/bin/true", check: str = "/bin/true") -> str:
    """The second server is always down."""
    servers = "".join(
        f'real_server 10.0.0.{number} 80 {{\nMISC_CHECK {{\nmisc_path "{command}"\nmisc_timeout 30\n}}\n}}\n'
        for number, command in ((1, check), (2, "/bin/false"))
    )
    return (
        "global_defs {\nscript_user root\n}\n"
        f'vrrp_script app {{\nscript "{tracker}"\ninterval 1\ntimeout 30\nfall 3\nweight -10\n}}\n'
        f"virtual_server 192.0.2.100 80 {{\nprotocol TCP\ndelay_loop 1\n{servers}}}\n"
    ) + instance(more="track_script {\napp\n}")


def reload_with(lab: Lab, text: str, **options: object) -> int:
    daemon = lab.daemons["d1"]
    daemon.conf.write_text(text)
    return reload(socket=f"/run/pyvrrp/{daemon.pid}.sock", **options)  # type: ignore[arg-type]


def test_only_new_or_changed_trackers_and_checks_decide(lab: Lab, capsys: pytest.CaptureFixture[str]) -> None:
    lab.start("d1", OURS, configuration())
    lab.until_master("d1")
    assert reload_with(lab, configuration(tracker="/no/such/script"), wait=SECOND) == 1
    assert "a new error would remove track_script app" in " ".join("".join(capsys.readouterr()).split())
    assert reload_with(lab, configuration().replace("fall 3", "fal 3"), strict=True, wait=SECOND) == 1
    assert "an error that the running configuration does not have" in capsys.readouterr().err

    slow_failure = "/usr/bin/timeout 1 /bin/sleep 9"
    wrong = configuration(tracker=slow_failure, check=slow_failure)
    assert reload_with(lab, wrong, wait=60 * SECOND) == 6
    errors = capsys.readouterr().err
    assert "track_script app has not passed: it fails: exit status 124" in errors
    assert "MISC_CHECK of 10.0.0.1:80 in TCP 192.0.2.100:80 has not passed" in errors
    assert "pyvrrp reload --previous" in errors

    assert reload_with(lab, wrong, wait=60 * SECOND, json_output=True) == 0
    report = json.loads(capsys.readouterr().out)
    assert report["untested"] == []
    assert len(report["not_passed"]) == 3, "a playbook finds them in its second run"

    assert reload_with(lab, wrong, wait=60 * SECOND, previous=True) == 0
    output = capsys.readouterr()
    assert "New or changed trackers and health checks that have passed: 2" in output.out
    assert "MISC_CHECK of 10.0.0.2:80 in TCP 192.0.2.100:80 is unchanged, and has not passed" in output.err

    assert reload_with(lab, configuration(tracker="/bin/sleep 20"), wait=SECOND) == 6
    assert "track_script app has not passed: no result after 1s" in capsys.readouterr().err


def test_a_new_script_user_must_pass_too(lab: Lab, capsys: pytest.CaptureFixture[str]) -> None:
    needs_root = "/usr/bin/test -r /etc/shadow"
    as_root = configuration(tracker=needs_root, check=needs_root).replace("/bin/false", "/bin/true")
    lab.start("d1", OURS, as_root)
    assert reload_with(lab, as_root, wait=60 * SECOND) == 0

    as_nobody = as_root.replace("script_user root", "script_user nobody")
    assert reload_with(lab, as_nobody, strict=True, wait=60 * SECOND) == 6
    errors = capsys.readouterr().err
    assert "track_script app has not passed" in errors
    assert "MISC_CHECK of 10.0.0.1:80 in TCP 192.0.2.100:80 has not passed" in errors
    assert "10.0.0.2:80" not in errors

    assert reload_with(lab, as_root, strict=True, wait=60 * SECOND) == 0
