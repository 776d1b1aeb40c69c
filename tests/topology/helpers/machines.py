"""Machines on which tests play the commands of the manual.

Each has its own network, processes and files, as on a page, so that its commands run as they are printed.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryFile

from tests.logs import log_file_option
from tests.topology.helpers.daemons import BIN
from tests.waiting import until

README = (Path(__file__).parents[3] / "README.md").read_text().partition("## Share an address")[2].partition("\n## ")[0]
PROGRAMS = {
    "scp": """
for word; do
    case $word in
        -*) ;;
        *@*) target=${word##*/} ;;
        *) file=$word ;;
    esac
done
cp -p "$file" "$DIRECTORY/director2/${target:-${file##*/}}"
""",
    "ssh": """
shift
exec sh -c "$(printf '%s' "$*" | sed "s,/etc/keepalived,$DIRECTORY/director2,g")"
""",
    "systemctl": """
[ "$1" = show ] && exit  # it knows no units
[ "$1" = enable ] && [ -e /run/keepalived.pid ] && exit
[ "$1" = stop ] || exec "$BIN/pyvrrpd" "$LOG"  # it returns when the daemon runs
[ -e /run/keepalived.pid ] || exit 0
kill $(cat /run/keepalived.pid)
while [ -e /run/keepalived.pid ]; do sleep 0.05; done
""",
}
"""What the machines lack. All copies go to the second director."""


(COPY,) = re.findall(r"ssh root@.*\n.*<second.conf\n", README)
"""The command that copies the second file. The guides link to it."""


def commands(text: str, machines: Mapping[str, Sequence[str]]) -> Iterator[tuple[Sequence[str], str]]:
    """The machines and the commands of each code block that follows a sentence such as "On each director, …:".

    The command that copies the second file continues the block before it, also if the text only links to it.
    """
    text = re.sub(r"```\n\n *Then copy the second file[^`]*```sh\n", "\n", text)
    text = re.sub(r"```\n\n *Then \[copy the second file\]", lambda _: f"{COPY}```", text)
    for where, block in re.findall(r"\bOn ((?:(?!\n\n)[^:])*):\n\n *```sh\n(.*?)```", text, re.DOTALL):
        yield next(names for words, names in machines.items() if where.startswith(words)), block


def replacing(block: str) -> str:
    """The block with the option that the guides name for a machine that has a configuration."""
    return block.replace("pyvrrp init ", "pyvrrp init --force ")


class Machines:
    """They are connected to a switch for each network: the first number of their addresses."""

    def __init__(self, directory: Path, addresses: Mapping[str, Sequence[str]], stack: ExitStack) -> None:
        self._directory = directory
        self._addresses = addresses
        self._pids: dict[str, int] = {}
        programs = directory / "programs"
        programs.mkdir()
        log = log_file_option(directory / "daemons.log")
        for name, text in PROGRAMS.items():
            (programs / name).write_text(f"#!/bin/sh\nDIRECTORY={directory} BIN={BIN} LOG={log}\n{text}")
            (programs / name).chmod(0o755)
        self._path = f"PATH={programs}:{BIN}:/usr/sbin:/usr/bin:/sbin:/bin"
        self._add("switches", stack)
        for network in sorted({address.split(".")[0] for own in addresses.values() for address in own}):
            self.run("switches", f"ip link add net{network} type bridge; ip link set net{network} up")
        for name, own in addresses.items():
            self._add(name, stack)
            for number, address in enumerate(own):
                outside = f"{name}-{number}"
                self.run("switches", f"ip link add {outside} type veth peer name eth{number}")
                self.run("switches", f"ip link set {outside} master net{address.split('.')[0]} up")
                self._give("switches", f"eth{number}", name)
                self.run(name, f"ip addr add {address}/24 dev eth{number}; ip link set eth{number} up")

    def _add(self, name: str, stack: ExitStack) -> None:
        files = self._directory / name
        files.mkdir()
        (files / "keepalived.conf").touch(0o640)  # as the package does
        # In /etc/systemd/system, `doctor` would find the services of the host.
        folders = filter(os.path.isdir, ("/run", "/var/lib", "/etc/sysctl.d", "/etc/systemd/system"))
        mounts = "; ".join(f"mount -t tmpfs tmpfs {folder}" for folder in folders)
        script = f"{mounts}; mount --bind {files} /etc/keepalived; echo ready; exec sleep infinity"
        command = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", script]
        process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        stack.callback(process.wait)
        stack.callback(process.kill)
        assert process.stdout is not None
        stack.callback(process.stdout.close)
        assert process.stdout.readline() == "ready\n"
        self._pids[name] = int(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text())
        self.run(name, "ip link set lo up")

    def _give(self, owner: str, device: str, name: str) -> None:
        """Move a network device. The numbers of the other processes are those of this process."""
        inside = ["nsenter", "--target", str(self._pids[owner]), "--net"]
        subprocess.run([*inside, "ip", "link", "set", device, "netns", str(self._pids[name])], check=True)

    def switch_off(self, name: str) -> None:
        """End all processes of a machine. As after a power loss, it sends no last packet."""
        ports = [f"{name}-{number}" for number in range(len(self._addresses[name]))]
        self.run("switches", "; ".join(f"ip link set {port} nomaster" for port in ports))
        os.kill(self._pids.pop(name), signal.SIGKILL)

    def run(self, name: str, script: str) -> str:
        with TemporaryFile("a+") as file:  # a daemon would keep a pipe open
            done = subprocess.run(
                self.command(name, script), check=False, stdout=subprocess.PIPE, stderr=file, text=True
            )
            file.seek(0)
            errors = file.read()
        sys.stderr.write(errors)
        assert done.returncode == 0, f"{errors}status {done.returncode} on {name}: {script}\n{done.stdout}"
        return done.stdout

    def command(self, name: str, script: str) -> list[str]:
        inside = ["nsenter", "--target", str(self._pids[name]), "--net", "--mount", "--pid"]
        return [*inside, "env", self._path, "sh", "-c", f"cd /run; {script}"]

    def play(self, names: Sequence[str], block: str) -> None:
        """Run the commands of a page. Each line must succeed, including all parts of `A && B`."""
        script = "set -e\n" + re.sub(r"(pyvrrp doctor.*)", r"\1 || exit", block)
        for name in names:
            self.run(name, script)


def start_readme_pair(machines: Machines, vip: str = "192.0.2.10") -> None:
    """Follow README, as most people do before they follow a guide. director1 then has the VIP."""
    directors = ["director1", "director2"]
    write_files, start, _ = commands(README.replace("192.0.2.10", vip), {"the first": directors[:1], "each": directors})
    machines.play(*write_files)
    machines.play(*start)

    def holders() -> list[str]:
        return [name for name in directors if f"{vip}/" in machines.run(name, "ip address")]

    until(lambda: holders() == ["director1"], "the first director is master", within=60, lasting=1)


def stop_second_director(machines: Machines, page: str) -> None:
    """Run the command that a guide gives for a pair on which pyvrrp already runs."""
    (command,) = re.findall(r"If pyvrrp already runs on both[^`]*`(.*?)` on the second one", page)
    machines.run("director2", command)
