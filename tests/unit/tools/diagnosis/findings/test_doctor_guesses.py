"""Healthy machines on which `pyvrrp doctor` suspects a fault. A guess stops no start."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.errors import Severity
from pyvrrp.kernel.sockets.listeners import Process
from pyvrrp.tools.diagnosis import doctor
from pyvrrp.tools.diagnosis.case import Programs
from pyvrrp.tools.diagnosis.host import gather, programs
from tests.unit.tools.diagnosis.helpers.examined import case_of, examine
from tests.unit.tools.diagnosis.helpers.hosts import HOST, pool, web

CHECK = "vrrp_script chk {\nscript /bin/site\nweight 2\n}\n" + web(more="track_script {\nchk\n}")
NOTIFY = web(more="notify_fault /bin/site")
STOPPING = CHECK.replace("track_script", 'notify_backup "/bin/systemctl stop nginx"\ntrack_script')


@pytest.mark.parametrize(
    ("conf", "script"),
    [
        pytest.param(NOTIFY, 'logger "service keepalived has a fault"', id="a log line"),
        pytest.param(NOTIFY, "systemctl stop pyvrrp || systemctl stop keepalived", id="a script for both daemons"),
        pytest.param(NOTIFY + pool(), 'if [ "$1" = uninstall ]; then ipvsadm -C; fi', id="an unused branch"),
        pytest.param(CHECK, ". /etc/site\nping $OPTIONS 192.0.2.254", id="options in a variable"),
        pytest.param(CHECK, "ip address | grep -q 192.0.2.10", id="a bonus that keeps the master"),
        pytest.param(CHECK, "pidof nginx || systemctl start nginx\nexit 0", id="a check that only repairs"),
        pytest.param(STOPPING, "[ ! -e /run/is-master ] || pidof nginx", id="a check that knows the state"),
    ],
)
def test_the_text_of_a_script_gives_a_warning_in_check_and_a_notice_in_doctor(conf: str, script: str) -> None:
    read = {"/bin/site": f"#!/bin/sh\n{script}\n"}.get
    (warning,) = (found for found in examine(conf, HOST, read=read) if found.severity is Severity.WARNING)
    severities = {found.message: found.severity for found in doctor._of_file(case_of(conf, HOST, Programs(read=read)))}
    assert severities[warning.message] is Severity.NOTICE


@pytest.mark.parametrize(
    ("name", "severity"),
    [("heartbeat", Severity.NOTICE), ("vrrpd", Severity.NOTICE), ("keepalived", Severity.WARNING)],
)
def test_only_keepalived_certainly_has_the_same_vips(name: str, severity: Severity) -> None:
    host = replace(HOST, processes=(Process(name=name, pid=7),))
    assert [found.severity for found in examine(web(), host, [programs.others])] == [severity]


def test_a_hypervisor_may_keep_the_clock_right() -> None:
    conf = web(more=f"auth_hmac {{\nkey 1 hex:{'ab' * 32}\nactive_key 1\n}}")
    (found,) = examine(conf, replace(HOST, synchronised=False), [programs.clock])
    assert found.severity is Severity.NOTICE
    assert "auth_hmac" in found.effect


def test_the_unit_of_an_init_script_exists(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    generated = tmp_path / "run/systemd/generator.late/isc-dhcp-server.service"
    generated.parent.mkdir(parents=True)
    generated.touch()
    monkeypatch.setattr(gather, "Path", lambda first, *rest: Path(tmp_path, first.lstrip("/"), *rest))
    host = replace(HOST, unit_files=frozenset(path.name for path in gather._unit_files("*.*")))
    assert examine(web(more="run_unit isc-dhcp-server.service"), host, [programs.units]) == ()
