"""A script finds the same process as with keepalived, also if the daemon was started with unusual settings."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.outside import differences, probe_directory, scripts
from tests.topology.helpers import daemons
from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import Lab, instance

pytestmark = [pytest.mark.root, pytest.mark.keepalived]

STARTS = {
    "capabilities": "setpriv --inh-caps +net_admin,+net_raw --ambient-caps +net_admin,+net_raw --bounding-set -mknod "
    "--no-new-privs --groups 4,27",
    "settings": "env --ignore-signal=HUP,PIPE,QUIT,XFSZ,TTOU --block-signal=WINCH,USR2 LC_CTYPE=POSIX nice -n 3 "
    "chrt --batch 0 choom -n 100 -- prlimit --nofile=500:3000 --core=1000 --stack=4000000 setpriv --clear-groups",
}
CONF = """
global_defs {
    script_user root
    startup_script "PROBE startup"
    startup_script_timeout 60
    shutdown_script "PROBE shutdown"
    shutdown_script_timeout 60
    vrrp_notify_fifo FIFO
    vrrp_notify_fifo_script PROBE-reader nobody
}
vrrp_script other_group {
    script "PROBE tracked"
    user nobody daemon
    timeout 60
}
"""
MORE = 'track_script {\nother_group\n}\nnotify_master "PROBE master" root\nnotify_backup "PROBE backup" root daemon'


@pytest.mark.parametrize("start", STARTS)
def test_scripts_inherit_the_same(start: str, lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("LANG", "LC_ALL", "LC_CTYPE"):  # then Python sets LC_CTYPE
        monkeypatch.delenv(name, raising=False)
    with probe_directory() as probes:
        (probes / "probe-reader").write_text(f"#!/bin/sh\nexec {probes}/probe reader\n")  # without the FIFO's path
        (probes / "probe-reader").chmod(0o755)
        for name, program, vrid in (("d1", KEEPALIVED, 51), ("d2", OURS, 52)):
            wrapper = tmp_path / program
            wrapper.write_text(f'#!/bin/sh\nexec {STARTS[start]} {daemons.PROGRAMS[program]} "$@"\n')
            wrapper.chmod(0o755)
            monkeypatch.setitem(daemons.PROGRAMS, program, str(wrapper))
            monkeypatch.setenv("PROBES", str(probes / program))
            conf = (CONF + instance(vrid=vrid, more=MORE)).replace("FIFO", f"{probes}/{program}.fifo")
            lab.start(name, program, conf.replace("PROBE", f"{probes}/probe"))
        runs = ["startup", "reader", "tracked", "backup", "master"]
        for name, program in (("d1", KEEPALIVED), ("d2", OURS)):
            scripts(probes / program, runs)
            lab.stop(name)
        found = [scripts(probes / program, [*runs, "shutdown"]) for program in (KEEPALIVED, OURS)]
    assert differences(*found) == []
