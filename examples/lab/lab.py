"""Starts the failover lab, shows what happens, and prints the report (command line: options.py)."""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from types import FrameType
from typing import Any

import ecmp_topology
import guest_commands
import topology
import view
from options import arguments
from rich.console import Console
from tracebacks import find_tracebacks

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
UML = REPOSITORY / "tests" / "uml" / "run"
CONFIGURATIONS = REPOSITORY / "examples" / "lvs-nat"
NO_GUEST = 125
"""The exit status of UML if the guest kernel cannot start."""
LIMIT = 3600
"""Time limit of a lab in the guest, in seconds. A kept lab has none."""
A_DAY = 86400
REFUSED = 2
KERNELS = {"host": "this kernel", "uml": "Debian's user-mode-linux", "vagrant": "virtual machines"}
STAYS = "The lab runs in its own kernel until you press Ctrl-C. In another terminal, you can use:"
ECMP_HINTS = (
    "  examples/lab/run --exec director1 pyvrrp show",
    "  examples/lab/run --exec router ip route",
    "  examples/lab/run --exec client bash -c 'head -1 </dev/tcp/203.0.113.10/80'",
)
HINTS = (
    "  examples/lab/run --exec director1 pyvrrp show",
    "  examples/lab/run --exec director1 ip -br address",
    "  examples/lab/run --exec client bash -c 'cat </dev/tcp/192.0.2.10/15000'",
)
CLEAN = "To remove it:  examples/lab/run --clean"
NEXT = """
Next, let your own pair fail over, without a network and without root:
  .venv/bin/pyvrrp init first.conf second.conf --interface eth0 --vip 192.0.2.10/24
  .venv/bin/pyvrrp simulate first.conf second.conf"""

Event = dict[str, Any]


def choose_kernel() -> str:
    """`host` if this kernel can run the lab, else `uml`. The script `run` finds it out."""
    return os.environ.get("LAB_KERNEL", "uml")


def lab_command(options: argparse.Namespace, where: str, shared: Path) -> list[str]:
    """The command that runs the lab in this kernel or in a guest. `shared`: a directory that both kernels share."""
    if where == "vagrant":
        return [sys.executable, str(HERE / "run_vagrant.py")]
    command = [sys.executable, str(HERE / "run_local.py")]
    if options.daemon:
        command += ["--daemon", options.daemon]
    if options.fast:
        command += ["--fast"]
    if options.ecmp:
        command += ["--routing", options.ecmp]
    if options.acts:
        command += ["--acts", options.acts]
    if where == "host":
        return [*command, *(["--keep"] if options.keep else [])]
    if options.keep:
        command += ["--stay", str(shared)]
    limit = A_DAY if options.keep else LIMIT
    # The guest has a /tmp and a /run of its own.
    hidden = [place for place in (REPOSITORY, Path(sys.prefix)) if place.parts[1] in ("tmp", "run")]
    directories = [shared, *hidden]
    writable = [word for directory in directories for word in ("--rw", str(directory))]
    return [str(UML), "--timeout", str(limit), *writable, "--", *command]


@contextlib.contextmanager
def shared_directory(*, keep: bool) -> Iterator[Path]:
    """A directory that host and guest share. With `keep`, `--exec` finds it."""
    if not keep:
        with tempfile.TemporaryDirectory(prefix="pyvrrp-lab.") as name:
            yield Path(name)
        return
    try:
        guest_commands.DIRECTORY.mkdir(mode=0o700)
    except FileExistsError:
        raise topology.LabError(
            f"a lab is still running in a guest ({guest_commands.DIRECTORY}); to remove it: examples/lab/run --clean"
        ) from None
    (guest_commands.DIRECTORY / "owner").write_text(str(os.getpid()))
    try:
        yield guest_commands.DIRECTORY
    finally:
        shutil.rmtree(guest_commands.DIRECTORY, ignore_errors=True)


class LabRun:
    """One run of the lab: shows its events and collects the report."""

    def __init__(self, options: argparse.Namespace, where: str) -> None:
        self.options = options
        self.where = where
        self.daemon = shlex.split(options.daemon)[0] if options.daemon else "pyvrrpd"
        self.start: Event = {}
        self.acts: list[Event] = []
        self.client: Event | None = None
        self.slowness = 1.0
        """How many times as long as on an idle machine a program needed."""
        self.left: list[str] | None = None
        """Parts of the lab that could not be removed. None if unknown."""
        self.kept = False
        self.refused: str | None = None
        self.logs: dict[str, list[str]] = {host: [] for host in topology.DIRECTORS}
        self.interrupts = 0
        self.status: int | None = None
        """The exit status of the program that runs the lab."""

    def note(self, event: Event) -> None:
        match event["event"]:
            case "start":
                self.start = event
            case "done":
                self.acts.append({key: value for key, value in event.items() if key not in ("event", "at")})
            case "log":
                self.logs.setdefault(event["host"], []).append(event["line"])
            case "report":
                self.client = {key: event[key] for key in ("answered", "lost", "by")}
                self.slowness = event["slowness"]
            case "kept":
                self.kept = True
            case "clean":
                self.left = event["left"]
            case "refused":
                self.refused = event["text"]

    def run(self, shared: Path) -> str:
        """Run until the end or Ctrl-C. Returns the text of stderr."""
        kernel = KERNELS[self.where]
        with tempfile.TemporaryFile("w+") as errors:
            # The lab has its own session, so that Ctrl-C reaches only this process, which then ends the lab.
            process = subprocess.Popen(
                lab_command(self.options, self.where, shared),
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
                start_new_session=True,
                cwd=REPOSITORY,
            )
            number = (
                f"four {self.daemon} behind {self.options.ecmp.upper()}" if self.options.ecmp else f"two {self.daemon}"
            )
            shown = view.choose(f"pyvrrp lab: {number} in {kernel}", json=self.options.json)
            try:
                while not self.follow(process, shown):
                    pass
            finally:
                shown.close()
                if process.poll() is None:
                    process.terminate()
                    process.wait(30)
            errors.seek(0)
            return errors.read()

    def follow(self, process: subprocess.Popen[str], shown: view.View) -> bool:
        """Show events until the lab ends. Returns False after Ctrl-C. The first two let the lab end, the third kills
        it."""
        try:
            assert process.stdout is not None
            for line in process.stdout:
                try:
                    event = json.loads(line)
                except ValueError:  # an incomplete line after Ctrl-C
                    continue
                self.note(event)
                shown.show(event)
                if event["event"] == "kept" and self.where == "uml":
                    shown.show({"event": "hint", "at": event["at"], "lines": [STAYS, *self.hints]})
            self.status = process.wait()
            return True
        except KeyboardInterrupt:
            self.interrupts += 1
            process.send_signal(signal.SIGKILL if self.interrupts > 2 else signal.SIGTERM)
            return False

    def clean(self) -> None:
        """Remove the rest of a lab that has crashed, unless the lab is kept."""
        if self.where == "host" and not self.kept and self.refused is None and topology.exists():
            self.left = topology.demolish()
        if self.where != "host":
            self.left = []  # the guest is gone, and machines are not removed

    @property
    def hints(self) -> tuple[str, ...]:
        return ECMP_HINTS if self.options.ecmp else HINTS

    @property
    def held(self) -> bool:
        return bool(self.acts) and len(self.acts) == self.start["acts"] and all(act["ok"] for act in self.acts)

    @property
    def tracebacks(self) -> dict[str, list[str]]:
        """The tracebacks of each host that has logged some."""
        return {host: found for host, lines in self.logs.items() if (found := find_tracebacks("\n".join(lines)))}

    @property
    def succeeded(self) -> bool:
        return self.held and not self.left and not self.tracebacks

    def report(self) -> None:
        if self.options.json:
            facts = {
                "ok": self.succeeded,
                "kernel": self.where,
                "daemon": self.daemon,
                "bonded": self.start.get("bonded"),
                "fast": self.options.fast,
                "slowness": self.slowness,
                "acts": self.acts,
                "client": self.client,
                "left": self.left or [],
                "tracebacks": self.tracebacks,
            }
            print(json.dumps(facts, indent=2))
        elif self.client is not None:
            console = Console(width=None if sys.stdout.isatty() else 110)
            view.report(console, self.acts, self.client, self.start["acts"], self.slowness)
        if self.client is not None and not self.held:
            for host, lines in self.logs.items():
                if lines:
                    print(f"The end of {host}'s log:", *lines[-15:], sep="\n    ", file=sys.stderr)
        for host, found in self.tracebacks.items():
            print(f"The lab failed, because {host} logged a traceback:", found[0], sep="\n", file=sys.stderr)


def run_lab(options: argparse.Namespace) -> int:
    where = options.where or choose_kernel()
    if options.ecmp and (where == "vagrant" or options.daemon):
        raise topology.LabError(
            "--ecmp does not work with --vagrant, and with --daemon, because only pyvrrpd has `announce`"
        )
    if where == "host":
        if os.geteuid() != 0:
            raise topology.LabError("the lab needs root: run this command as root")
        topology.load_modules()
        if not topology.has_ipvs():
            raise topology.LabError(
                "this kernel has no IPVS (modprobe ip_vs fails); without --host the lab runs in a guest kernel"
            )
    elif where == "vagrant":
        if shutil.which("vagrant") is None:
            raise topology.LabError("vagrant is not installed")
        state = subprocess.run(
            ["vagrant", "status", "--machine-readable"], cwd=REPOSITORY / "vagrant", capture_output=True, text=True
        ).stdout
        if down := [host for host in topology.HOSTS if f",{host},state,running" not in state]:
            raise topology.LabError(f"{', '.join(down)}: not running; cd vagrant && vagrant up")
    elif options.where is None:
        print("This system has no IPVS for us: the lab runs in Debian's user-mode-linux kernel.", file=sys.stderr)
    lab = LabRun(options, where)
    with shared_directory(keep=options.keep and where == "uml") as shared:
        try:
            errors = lab.run(shared)
        finally:
            lab.clean()
    if lab.refused:
        raise topology.LabError(lab.refused)
    lab.report()
    if errors:
        print(errors.rstrip(), file=sys.stderr)
    if where == "uml" and lab.status == NO_GUEST and not lab.start:
        return simulate(options)
    if lab.left:
        print(f"Could not be removed: {', '.join(lab.left)}", file=sys.stderr)
    if not lab.kept and lab.client is not None and not lab.tracebacks and not options.json:
        print(NEXT)
    if lab.kept and where == "host":
        print("", "The lab is still running. You can use:", *lab.hints, CLEAN, sep="\n", file=sys.stderr)
    if lab.client is None:
        print("The lab ended before all acts were complete.", file=sys.stderr)
        return 130 if lab.interrupts else 1
    return 0 if lab.succeeded else 1


def simulate(options: argparse.Namespace) -> int:
    """Show the same pair in the simulator, which needs no kernel. Returns the exit status of a lab that did not run."""
    if not options.json and not options.ecmp:
        print("The lab cannot run here, see above. This is a simulation of its two directors:\n", flush=True)
        command = Path(sys.executable).with_name("pyvrrp")
        subprocess.run(
            [command, "simulate", *(CONFIGURATIONS / host / "keepalived.conf" for host in topology.DIRECTORS)],
            check=False,
        )
    return REFUSED


def execute(words: list[str]) -> int:
    """Run a command on a host of the lab (option --exec)."""
    hosts = tuple(dict.fromkeys((*topology.HOSTS, *ecmp_topology.HOSTS, topology.SWITCH)))
    if len(words) < 2 or words[0] not in hosts:
        raise topology.LabError(f"--exec HOST COMMAND: HOST is one of {', '.join(hosts)}")
    host, *argv = words
    if topology.namespace(host) in topology.exists():
        command = guest_commands.command(host, argv)
        os.execvp(command[0], command)
    if guest_commands.DIRECTORY.exists():
        return guest_commands.ask(host, argv)
    raise topology.LabError("no lab is running; to start one: examples/lab/run --keep")


def wait_for_end(pid: int) -> None:
    deadline = time.monotonic() + 20
    while os.path.exists(f"/proc/{pid}") and time.monotonic() < deadline:
        time.sleep(0.05)


def clean() -> int:
    left = topology.demolish()
    with contextlib.suppress(OSError, ValueError):  # a lab in a guest belongs to the lab.py that started it
        owner = int((guest_commands.DIRECTORY / "owner").read_text())
        if Path(__file__).name.encode() in Path(f"/proc/{owner}/cmdline").read_bytes():
            os.kill(owner, signal.SIGTERM)
            wait_for_end(owner)
    shutil.rmtree(guest_commands.DIRECTORY, ignore_errors=True)
    print(f"Could not be removed: {', '.join(left)}" if left else "No lab is left.")
    return 1 if left else 0


def interrupt(_number: int, _frame: FrameType | None) -> None:
    raise KeyboardInterrupt


def main() -> int:
    options = arguments()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, interrupt)
    try:
        if options.tell:
            print(options.where or choose_kernel())
            return 0
        if options.exec is not None:
            return execute(options.exec)
        return clean() if options.clean else run_lab(options)
    except topology.LabError as error:
        print(f"lab: {error}", file=sys.stderr)
        return REFUSED
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main())
