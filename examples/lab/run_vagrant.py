"""Runs the lab on the machines of vagrant/ and prints its events, one JSON object on each line. `lab.py` starts this
program."""

from __future__ import annotations

import argparse
import asyncio
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import run_local
from remote import RemoteControl, RemoteScenario, begun
from topology import HOSTS

LAB = Path(__file__).resolve().parents[2] / "vagrant"
VERBS = {
    "start": "systemctl start pyvrrp",
    "stop": "systemctl stop pyvrrp",
    # Suspend all processes first: systemd kills one after the other, and a worker whose parent dies would send a last
    # advertisement. The last commands prevent a restart by systemd.
    "kill": "systemctl kill --signal=STOP pyvrrp; systemctl kill --signal=KILL pyvrrp; "
    "systemctl stop pyvrrp; systemctl reset-failed pyvrrp || :",
    "status": "systemctl is-active -q pyvrrp && exit 1; systemctl show -p ExecMainStatus --value pyvrrp",
    "log": "journalctl -q -f -n 0 -o cat -u pyvrrp & cat >/dev/null; kill $!",
    "start-server": "systemctl start pyvrrp-lab-server",
    "stop-server": "systemctl kill --signal=KILL pyvrrp-lab-server; systemctl stop pyvrrp-lab-server",
}


class Vagrant:
    """The virtual machines (`remote.Machines`), reached with ssh."""

    def __init__(self, configuration: Path) -> None:
        self._configuration = configuration
        self._dying: set[asyncio.Task[int]] = set()

    def reach(self, host: str) -> list[str]:
        options = ["-F", str(self._configuration), "-T", "-o", "LogLevel=ERROR", "-o", "ServerAliveInterval=1"]
        options += ["-o", "ServerAliveCountMax=60"]  # without KVM, a busy machine does not answer for many seconds
        return ["ssh", *options, host, "sudo", "sh", "-s"]

    def verb(self, name: str) -> str:
        return VERBS[name]

    async def power_off(self, host: str) -> None:
        """Let the kernel power off at once: `vagrant halt --force` shuts libvirt's machines down cleanly."""
        # cat waits until `begun` has its answer, which a machine without power could not send.
        process = await begun(self.reach(host), "cat >/dev/null; echo o >/proc/sysrq-trigger")
        # ssh ends when it notices that the machine is gone.
        self._dying.add(task := asyncio.create_task(process.wait()))
        task.add_done_callback(self._dying.discard)

    async def power_on(self, host: str) -> None:
        await self._vagrant("halt", "--force", host)  # vagrant may assume that the machine still runs
        await self._vagrant("up", "--no-provision", host)
        await asyncio.to_thread(self.describe)  # a blocked event loop would count as a pause of the client

    async def _vagrant(self, *arguments: str) -> None:
        process = await asyncio.create_subprocess_exec(
            "vagrant", *arguments, cwd=LAB, stdin=asyncio.subprocess.DEVNULL, stdout=sys.stderr.fileno()
        )
        if await process.wait():
            raise RuntimeError(f"vagrant {' '.join(arguments)} failed")

    def describe(self) -> None:
        """Write the configuration of ssh. The ports of the machines can change when they boot."""
        done = subprocess.run(["vagrant", "ssh-config", *HOSTS], cwd=LAB, capture_output=True, text=True, check=False)
        self._configuration.write_text(done.stdout)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="pyvrrp-vagrant.") as directory:
        machines = Vagrant(Path(directory) / "ssh_config")
        machines.describe()
        lab = RemoteControl(machines)
        try:
            return asyncio.run(run_local.run(lab, RemoteScenario(lab)))
        except BrokenPipeError:  # the pipe is closed
            sys.stdout = open(os.devnull, "w")  # noqa: SIM115
            return 1


if __name__ == "__main__":
    sys.exit(main())
