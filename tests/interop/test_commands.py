"""pyvrrpd and keepalived run the commands of a configuration with the same arguments."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.topology.helpers.lab import Lab, instance
from tests.unit.config.helpers.command_spellings import SPELLINGS

pytestmark = pytest.mark.root

RECORDER = """#!/bin/sh
for argument; do printf '%s\\0' "$argument"; done > "$0.new"
mv "$0.new" "$0.arguments"
"""
WITH_USER = ("PROGRAM a b", '"PROGRAM" a b')
"""What follows the command of a notify keyword is a user and a group."""


def test_arguments(lab: Lab, program: str, tmp_path: Path) -> None:
    """One vrrp_script for each spelling. Every third command is also a notify_backup."""
    scripts: list[tuple[Path, str]] = []

    def recorder(spelling: str) -> str:
        path = tmp_path / f"program{len(scripts)}"
        path.write_text(RECORDER)
        path.chmod(0o755)
        scripts.append((path, spelling))
        return spelling.replace("PROGRAM", str(path))

    names = [f"s{number}" for number in range(len(SPELLINGS))]
    tracked = "".join(
        f"vrrp_script {name} {{\nscript {recorder(spelling)}\ninterval 900\n}}\n"
        for name, spelling in zip(names, SPELLINGS, strict=True)
    )
    tracking = "track_script {\n" + "\n".join(names) + "\n}\n"
    notified = "".join(
        instance(
            f"V{number}", vrid=number, vips=(f"203.0.113.{number}/24",), more=f"notify_backup {recorder(spelling)}"
        )
        for number, spelling in enumerate(list(SPELLINGS)[::3], 1)
        if spelling not in WITH_USER
    )
    lab.start(
        "d1", program, "global_defs {\nscript_user root\n}\n", tracked, instance(vrid=250, more=tracking), notified
    )

    def arguments(path: Path) -> list[str] | None:
        file = path.with_name(f"{path.name}.arguments")
        return file.read_text().split("\0")[:-1] if file.exists() else None

    lab.until(lambda: all(arguments(path) is not None for path, _ in scripts), within=60, what="all scripts have run")
    for path, spelling in scripts:
        assert arguments(path) == SPELLINGS[spelling], spelling
