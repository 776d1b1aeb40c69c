"""The programs with the lowest version of each dependency that pyproject.toml allows."""

from __future__ import annotations

import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from tests.pins import pins

pytestmark = pytest.mark.release

ROOT = Path(__file__).resolve().parents[2]
TESTS = [
    f"tests/unit/{name}"
    for name in (
        "cli/test_help.py",
        "kernel/devices/test_addresses.py",
        "kernel/test_netlink.py",
        "notify",
        "checkers/test_udp.py",
    )
]
"""Together they use all dependencies."""
TOOLS = re.compile("aiosmtpd|hypothesis|pytest|scapy")


@pytest.mark.timeout(900)
def test_the_lowest_versions_work(tmp_path: Path) -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    lowest = [re.sub(r">=([\d.]+).*", r"==\1", requirement) for requirement in project["dependencies"]]
    assert all("==" in requirement for requirement in lowest)
    tools = [requirement for requirement in project["optional-dependencies"]["test"] if TOOLS.match(requirement)]
    programs = tmp_path / "venv/bin"
    subprocess.run([sys.executable, "-m", "venv", programs.parent], check=True)
    pip = [programs / "python", "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    lowered = {requirement.partition("==")[0] for requirement in lowest}
    others = tmp_path / "constraints.txt"
    others.write_text("".join(f"{name}=={version}\n" for name, version in pins().items() if name not in lowered))
    subprocess.run([*pip, "--constraint", others, "--editable", ROOT, *lowest, *tools], check=True)
    said = subprocess.check_output([programs / "pyvrrp", "explain", "--help"], text=True)
    assert "The keyword. Add its block" in said, "arguments are described"
    selection = ("-q", "-p", "no:cacheprovider", "-k", "not (test_help_pages and (50 or 120))")
    command = [programs / "python", "-m", "pytest", *selection, *TESTS]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
