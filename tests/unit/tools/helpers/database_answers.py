"""Runs the database checks of `pyvrrp init` in a real shell, with recorded answers."""

from __future__ import annotations

import subprocess
from pathlib import Path

from pyvrrp.tools.database_checks import DatabaseCheck

VIP = "192.0.2.10"
GALERA_NODE = "@@read_only: 0\n*** 1. row ***\n@@wsrep_sst_method: "
DONOR = "\n*** 1. row ***\nVariable_name: wsrep_local_state\n        Value: 2"


def run(directory: Path, check: DatabaseCheck, **outputs: str) -> subprocess.CompletedProcess[str]:
    """Run a check whose programs only print these texts, and record their arguments."""
    for program, output in ({"client": "", "ip": "", "ss": ""} | outputs).items():
        (directory / f"{program}.output").write_text(output)
        (directory / program).write_text('#!/bin/sh\necho "$*" > $0.arguments; cat $0.output')
        (directory / program).chmod(0o755)
    text = check.shell_text("client", VIP).replace("/etc/keepalived", str(directory))
    environment = {"PATH": f"{directory}:/usr/bin:/bin"}
    return subprocess.run(["/bin/sh", "-c", text], capture_output=True, text=True, check=False, env=environment)
