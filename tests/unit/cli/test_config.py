from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.kernel.config_files import expand_pattern
from tests.unit.cli.helpers.commands import PYVRRP, run

CONFIG = """\
vrrp_instance V {
    interface lo0
    virtual_router_id 5
    @other priority 7
    authentication {
        auth_type PASS
        auth_pass geheim
    }
    virtual_ipaddress {
        10.0.0.1/24
    }
}
"""


def test_the_effective_configuration(tmp_path: Path) -> None:
    path = tmp_path / "keepalived.conf"
    path.write_text(CONFIG)
    done = run("config", str(path))
    assert (done.returncode, done.stderr) == (0, "")
    assert "    priority 100\n" in done.stdout
    assert "geheim" not in done.stdout
    other = run("config", "-i", "other", "--origins", "--show-secrets", str(path)).stdout
    assert "auth_pass geheim" in other
    assert [line.split() for line in other.splitlines() if "priority" in line] == [["priority", "7", "#", f"{path}:4"]]
    again = tmp_path / "again.conf"
    again.write_text(other)
    assert (
        run("config", "--show-secrets", str(again)).stdout
        == run("config", "-i", "other", "--show-secrets", str(path)).stdout
    )


def test_problems_are_counted_and_a_missing_file_is_an_error(tmp_path: Path) -> None:
    path = tmp_path / "keepalived.conf"
    path.write_text(CONFIG + "foo\n")
    done = run("config", str(path))
    assert done.returncode == 5
    assert "1 problem" in done.stderr
    missing = run("config", str(tmp_path / "nosuch"))
    assert (missing.returncode, missing.stdout) == (6, "")
    assert f"{tmp_path}/nosuch does not exist" in missing.stderr


@pytest.mark.slow
def test_the_output_reads_back(tmp_path: Path) -> None:
    """Also with characters that are escaped on a terminal."""
    letters = "\u00a0b\u200fb\u2028b\x1bb\x07b\x85b\udce4"
    path, again = tmp_path / "keepalived.conf", tmp_path / "again.conf"
    text = CONFIG.replace("    @other", f'    notify "/bin/x a{letters}b"\n    @other').replace(" V ", f" V{letters}W ")
    path.write_text(text, encoding="utf-8", errors="surrogateescape")
    with again.open("wb") as file:
        subprocess.run([*PYVRRP, "config", "--show-secrets", str(path)], stdout=file, check=True)
    config = load(expand_pattern(str(again), None)).config
    assert config == load(expand_pattern(str(path), None)).config
    assert config.vrrp_instances[0].name == f"V{letters}W"
