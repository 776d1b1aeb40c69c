"""scenario.py on other platforms. `tests/run platforms` uses this kernel, `tests/run guests` emulates machines."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.platforms.helpers.machines import run_emulated, run_here, write_job
from tests.platforms.helpers.systems import System, UnavailableError

pytestmark = [pytest.mark.root, pytest.mark.skipif(os.uname().machine != "x86_64", reason="needs an x86-64 machine")]

DEBIAN_11 = System("bullseye", "amd64")
"""glibc 2.31, nftables 0.9.8, Linux 5.10."""
SCENARIO = "python scenario.py"


@pytest.fixture(scope="module")
def job(tmp_path_factory: pytest.TempPathFactory) -> Callable[[System], Path]:
    """Tests of the same system share the directory, and so its bytecode."""
    made: dict[System, Path] = {}

    def of(system: System) -> Path:
        if system not in made:
            made[system] = tmp_path_factory.mktemp("job")
            write_job(made[system], system)
        return made[system]

    return of


def passes(run: Callable[[], str], platform: str) -> None:
    try:
        output = run()
    except UnavailableError as error:
        pytest.skip(str(error))
    if "Exec format error" in output and "Linux" not in output:
        pytest.skip("this kernel runs no programs with 32 bits")
    sys.stdout.write(output)
    if "the scenario has passed" not in output.splitlines():
        pytest.fail(output[-1500:], pytrace=False)
    assert platform in output


@pytest.mark.timeout(2400)
@pytest.mark.parametrize(
    ("system", "command", "platform"),
    [
        pytest.param(System("bookworm", "i386"), SCENARIO, "i686, 32 bits", id="i386"),
        pytest.param(DEBIAN_11, SCENARIO, "Python 3.12", id="debian11"),
        pytest.param(DEBIAN_11, f"python linux_4_18.py {SCENARIO}", "Python 3.12", id="rhel8"),
    ],
)
def test_on_this_kernel(system: System, command: str, platform: str, job: Callable[[System], Path]) -> None:
    passes(lambda: run_here(system, job(system), command, timeout=1200), platform)


@pytest.mark.skipif("PYVRRP_GUESTS" not in os.environ, reason="takes minutes: tests/run guests")
@pytest.mark.timeout(4800)
@pytest.mark.parametrize(
    ("system", "command", "platform"),
    [
        pytest.param(System("trixie", "armhf"), SCENARIO, "armv7l, 32 bits", id="armhf"),
        pytest.param(System("trixie", "arm64"), SCENARIO, "aarch64, 64 bits", id="arm64"),
        pytest.param(System("bookworm", "s390x"), SCENARIO, "s390x, 64 bits, big endian", id="s390x"),
        pytest.param(DEBIAN_11, SCENARIO, "Linux 5.10.", id="linux5.10"),
        pytest.param(System("bookworm", "amd64"), "python drain_scenario.py", "Linux 6.1.", id="drain"),
    ],
)
def test_in_a_guest(system: System, command: str, platform: str, job: Callable[[System], Path]) -> None:
    passes(lambda: run_emulated(system, job(system), command, timeout=3600), platform)
