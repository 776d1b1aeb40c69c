"""Paths of the checkout, and a way to run its programs."""

from __future__ import annotations

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
CONF = ROOT / "conf"


def run(*argv: str | Path, stdin: str | None = None) -> str:
    done = subprocess.run(list(map(str, argv)), input=stdin, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 0, f"{argv}: {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr
