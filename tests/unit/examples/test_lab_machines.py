"""The lab on separate machines, if ssh fails or is slow."""

import subprocess
import sys
from pathlib import Path

import pytest

LAB = Path(__file__).resolve().parents[3] / "examples/lab"
PROGRAM = """
import asyncio, remote, types

def lab(status):
    reach = ["sh", "-c", f"read line; exit {status}"]
    return remote.RemoteControl(types.SimpleNamespace(reach=lambda host: reach, verb=str))

async def main():
    print(await lab(1).try_failover("director1"), await lab(255).try_failover("director1"))
    try:
        await lab(255).kill_daemon("director1")
    except RuntimeError as error:
        print(error)

asyncio.run(main())
"""
SLOW_LOGIN = """
import asyncio, remote, time, types

async def main():
    reach = ["sh", "-c", "sleep 0.2; exec sh"]
    lab = remote.RemoteControl(types.SimpleNamespace(reach=lambda host: reach, verb=lambda name: "true"))
    began = time.monotonic()
    print(await lab.stop_server("rs1") - began)
    await asyncio.gather(*lab._tasks)

asyncio.run(main())
"""
SLOW_VAGRANT = """
import asyncio, run_vagrant, unittest.mock

async def main():
    machines, loop = run_vagrant.Vagrant(None), asyncio.get_running_loop()
    machines._vagrant = unittest.mock.AsyncMock()
    machines.describe = lambda: print(asyncio.run_coroutine_threadsafe(asyncio.sleep(0, "running"), loop).result(30))
    await machines.power_on("director1")

asyncio.run(main())
"""


@pytest.mark.slow
def test_an_unreachable_director_counts_neither_as_keepalived_nor_as_killed() -> None:
    said = subprocess.check_output([sys.executable, "-c", PROGRAM], cwd=LAB, text=True, timeout=120)
    assert said.startswith("None (255, '')\ncannot reach a machine: ")


@pytest.mark.slow
def test_the_time_of_a_dead_server_begins_after_the_login() -> None:
    assert float(subprocess.check_output([sys.executable, "-c", SLOW_LOGIN], cwd=LAB, timeout=120)) >= 0.2


@pytest.mark.slow
def test_the_event_loop_reads_the_client_while_vagrant_describes_the_machines() -> None:
    assert subprocess.check_output([sys.executable, "-c", SLOW_VAGRANT], cwd=LAB, timeout=120) == b"running\n"
