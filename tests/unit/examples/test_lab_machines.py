"""The lab on separate machines, if ssh fails."""

import subprocess
import sys
from pathlib import Path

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


def test_an_unreachable_director_counts_neither_as_keepalived_nor_as_killed() -> None:
    said = subprocess.check_output([sys.executable, "-c", PROGRAM], cwd=LAB, text=True, timeout=120)
    assert said.startswith("None (255, '')\ncannot reach a machine: ")
