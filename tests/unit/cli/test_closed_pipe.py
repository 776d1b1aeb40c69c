"""No command fails because nobody reads the rest of its output, as in `pyvrrp explain | head`."""

from __future__ import annotations

import lzma
import os
import subprocess
import sys
from pathlib import Path

import pytest

from pyvrrp import __version__

ROOT = Path(__file__).parents[3]
BIN = Path(sys.executable).parent
CONFIGURATION = str(ROOT / "examples/lvs-nat/director1/keepalived.conf")


def run_with_closed_pipe(*command: str) -> tuple[int, str]:
    """Run a command whose standard output nobody reads. Returns its exit status and standard error."""
    reader, writer = os.pipe()
    os.close(reader)
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONUNBUFFERED"}
    try:
        ended = subprocess.run(
            [BIN / command[0], *command[1:]], stdout=writer, stderr=subprocess.PIPE, text=True, env=environment
        )
    finally:
        os.close(writer)
    return ended.returncode, ended.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "pyvrrp explain advert_int",
        "pyvrrp explain",
        f"pyvrrp check {ROOT}/conf/keepalived.conf",
        f"pyvrrp config {CONFIGURATION}",
        "pyvrrp --help",
        f"pyvrrp sniff --read {ROOT}/tests/golden/captures/v2-noauth.pcap",
        "pyvrrp install",
        "genhash -s 127.0.0.1 -p 1 -u /",
    ],
)
def test_a_closed_pipe_is_no_error(command: str) -> None:
    assert run_with_closed_pipe(*command.split()) == (0, "")


@pytest.mark.slow
def test_the_status_of_a_check_remains() -> None:
    assert run_with_closed_pipe("pyvrrp", "check", CONFIGURATION) == (5, "")  # it has no such interface


@pytest.mark.slow
def test_the_status_of_a_simulation_remains(tmp_path: Path) -> None:
    other = tmp_path / "other.conf"
    other.write_text(Path(CONFIGURATION).read_text().replace("auth_pass ", "auth_pass x"))
    assert run_with_closed_pipe(
        "pyvrrp", "simulate", CONFIGURATION, CONFIGURATION.replace("director1", "director2")
    ) == (0, "")
    assert run_with_closed_pipe("pyvrrp", "simulate", CONFIGURATION, str(other)) == (1, "")


@pytest.mark.slow
def test_a_recording(tmp_path: Path) -> None:
    recording = tmp_path / "master.vrrp"
    recording.write_bytes(lzma.decompress((ROOT / "tests/unit/released/recordings/master-pass.vrrp.xz").read_bytes()))
    warning = f"pyvrrp replay: recorded by pyvrrp 0.1.0, replayed by {__version__}: decisions may differ\n"
    assert run_with_closed_pipe("pyvrrp", "replay", str(recording), "--all") == (0, warning)


@pytest.mark.slow
@pytest.mark.parametrize("argument", ["--version", "explain"])
def test_a_full_disk_is_reported(argument: str) -> None:
    with open("/dev/full", "w") as full:
        ended = subprocess.run([BIN / "pyvrrp", argument], stdout=full, stderr=subprocess.PIPE, text=True)
    assert (ended.returncode, ended.stderr) == (1, "pyvrrp: No space left on device\n")
