"""BFD with other programs: FRR's bfdd, BIRD and keepalived, each with one session on a host."""

from __future__ import annotations

import json
import os
import pwd
import re
import shutil
import subprocess
from pathlib import Path

from tests.topology.helpers.daemons import KEEPALIVED, PROGRAMS, Daemon
from tests.topology.helpers.net import Host
from tests.waiting import until

FRR = Path("/usr/lib/frr")


class Neighbor:
    """`interval` is in milliseconds. `directory` is empty at first, and is kept after the end of the process."""

    multiplier = 3

    def __init__(self, host: Host, directory: Path, address: str, ours: str, interval: int) -> None:
        self.host, self.directory, self.address, self.ours, self.interval = host, directory, address, ours, interval
        self._processes: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        raise NotImplementedError

    def is_up(self) -> bool:
        raise NotImplementedError

    def stop(self) -> None:
        for process in reversed(self._processes):
            process.terminate()
            process.wait(60)
        self._processes.clear()

    def kill(self) -> None:
        for process in self._processes:
            process.kill()
            process.wait()
        self._processes.clear()

    def _run(self, *command: str) -> None:
        with (self.directory / "log").open("a") as log:
            argv = self.host.command(*command)
            self._processes.append(subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log))

    def log(self) -> str:
        log = self.directory / "log"
        return log.read_text(errors="replace") if log.exists() else ""


class Frr(Neighbor):
    """zebra and bfdd."""

    @staticmethod
    def exists() -> bool:
        return (FRR / "bfdd").exists()

    def start(self) -> None:
        self.prepare()
        self._run(*self.command())

    def prepare(self) -> None:
        """Write the configuration and start zebra."""
        user = pwd.getpwnam("frr")
        os.chown(self.directory, user.pw_uid, user.pw_gid)
        (self.directory / "frr.conf").write_text(
            f"log stdout debugging\ndebug bfd peer\nbfd\n peer {self.ours} local-address {self.address}\n"
            f"  detect-multiplier {self.multiplier}\n  receive-interval {self.interval}\n"
            f"  transmit-interval {self.interval}\n  no shutdown\n"
        )
        (self.directory / "zebra.conf").write_text("log stdout\n")
        self._run(*self._program("zebra", "zebra.conf"))
        until((self.directory / "zserv.sock").exists, "zebra has a socket")

    def command(self) -> list[str]:
        """The command that starts bfdd."""
        return [*self._program("bfdd", "frr.conf"), "--bfdctl", f"{self.directory}/bfdd.sock"]

    def _program(self, name: str, conf: str) -> list[str]:
        place = str(self.directory)
        options = ["-u", "frr", "-g", "frr", "-P", "0", "-z", f"{place}/zserv.sock", "--vty_socket", place]
        return [str(FRR / name), *options, "-f", f"{place}/{conf}", "-i", f"{place}/{name}.pid"]

    def peer(self) -> dict[str, object]:
        command = ["vtysh", "--vty_socket", str(self.directory), "-d", "bfdd", "-c", "show bfd peers json"]
        said = self.host.run(*command, check=False)
        try:
            peers: list[dict[str, object]] = json.loads(said[said.index("[") :])
        except ValueError:
            return {}
        return peers[0] if peers else {}

    def is_up(self) -> bool:
        return self.peer().get("status") == "up"


class Bird(Neighbor):
    @staticmethod
    def exists() -> bool:
        return shutil.which("bird") is not None

    def start(self) -> None:
        (self.directory / "bird.conf").write_text(
            "router id 192.0.2.2;\nlog stderr all;\nprotocol device { }\nprotocol bfd {\n  debug all;\n"
            f'  interface "eth0" {{ interval {self.interval} ms; multiplier {self.multiplier}; }};\n'
            f'  neighbor {self.ours} dev "eth0" local {self.address};\n}}\n'
        )
        self._run("bird", "-f", "-c", f"{self.directory}/bird.conf", "-s", f"{self.directory}/bird.ctl")

    def is_up(self) -> bool:
        said = self.host.run("birdc", "-s", f"{self.directory}/bird.ctl", "show", "bfd", "sessions", check=False)
        return re.search(rf"^{re.escape(self.ours)}\s+eth0\s+Up\b", said, re.MULTILINE) is not None


class Keepalived(Neighbor):
    _daemon: Daemon | None = None

    @staticmethod
    def exists() -> bool:
        return shutil.which(PROGRAMS[KEEPALIVED]) is not None

    def start(self) -> None:
        conf = session(self.ours, self.interval, self.multiplier, f"source_ip {self.address}")
        self._daemon = Daemon(KEEPALIVED, self.host, self.directory, conf)

    def is_up(self) -> bool:
        states = re.findall(r"Entering (\w+) state", self.log())
        return bool(states) and states[-1] == "Up"

    def log(self) -> str:
        return "" if self._daemon is None else self._daemon.log()

    def stop(self) -> None:
        assert self._daemon is not None
        self._daemon.stop()

    def kill(self) -> None:
        if self._daemon is not None:
            self._daemon.kill()


def session(neighbor: str, interval: int, multiplier: int = 3, more: str = "", name: str = "S") -> str:
    """The text of a bfd_instance. `more` is added unchanged."""
    lines = (f"neighbor_ip {neighbor}", f"min_rx {interval}", f"min_tx {interval}", f"multiplier {multiplier}", more)
    return "\n    ".join((f"bfd_instance {name} {{", *lines)) + "\n}\n"
