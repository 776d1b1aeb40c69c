"""A real supervisor with fake workers: ``python -m tests.unit.daemon.helpers.supervise DIRECTORY OPTIONS-AS-JSON``.

DIRECTORY/conf stands for the configuration: NAME and the roles that it has work for. It may also have these words:

    damaged      a fatal problem
    hasty        a stop waits 0.3 s for the workers
    address=A    the virtual address of the VRRP instance

Other files in DIRECTORY:

    removed      is written: a line for each thing that the supervisor removes from the kernel
    searched     is written: a role without a worker for which it has looked for things of an earlier daemon
    full         while it exists, no process can be started
    no-groups    the user database does not answer
    impatient    the supervisor waits 4 s for the answer of a running VRRP worker, not 30 s
    slow-restart the pause before a new worker is 600 times as long
    killall      all processes get SIGTERM when the supervisor is about to look at its workers for the first time
"""

from __future__ import annotations

import errno
import json
import os
import signal
import sys
from dataclasses import replace
from ipaddress import IPv4Interface
from pathlib import Path

from pyvrrp.config.loaded import Loaded
from pyvrrp.daemon import control
from pyvrrp.daemon.launch import Launch
from pyvrrp.daemon.supervisor import Supervisor
from pyvrrp.errors import ConfigProblem, ProblemClass, Severity, Span
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.runtime import spawn
from pyvrrp.runtime.files import PidFiles
from pyvrrp.runtime.log import open_log
from pyvrrp.runtime.options import Options
from pyvrrp.runtime.signals import WAITING_AT_START, defer_signals
from pyvrrp.runtime.traits import TRAITS
from pyvrrp.supervision.processes import succession
from pyvrrp.supervision.processes.kernel_cleanup import KernelCleanup
from pyvrrp.supervision.processes.worker_process import respawn_delay
from pyvrrp.supervision.processes.workers import Workers
from pyvrrp.supervision.systemd import take_socket
from pyvrrp.time_units import MILLISECOND, SECOND
from tests.unit.daemon.helpers.samples import BFD_INSTANCE, VIRTUAL_SERVER, VRRP_INSTANCE


def read(file: Path) -> Loaded:
    name, *words = file.read_text().split()
    problem = ConfigProblem(
        span=Span(str(file), 1),
        severity=Severity.FATAL,
        message="damaged",
        effect="not used",
        kind=ProblemClass.MISSING_EOB,
    )
    address = next((word.partition("=")[2] for word in words if word.startswith("address=")), None)
    instance = VRRP_INSTANCE
    if address is not None:
        virtual = replace(instance.virtual_ipaddress[0], interface=IPv4Interface(address))
        instance = replace(instance, virtual_ipaddress=(virtual,))
    return Loaded(
        Config(
            global_defs=GlobalDefs(
                router_id=name,
                child_wait_time=300 * MILLISECOND if "hasty" in words else 30 * SECOND,
                instance="other" if "instance" in words else None,
            ),
            vrrp_instances=(instance,) * ("vrrp" in words),
            bfd_instances=(BFD_INSTANCE,) * ("bfd" in words),
            virtual_servers=(VIRTUAL_SERVER,) * ("checkers" in words),
        ),
        (problem,) if "damaged" in words else (),
    )


class Cleanup(KernelCleanup):
    """Records what it is asked to remove."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def note(self, *words: object) -> None:
        with open(self.directory / "removed", "a") as file:
            file.write(" ".join(map(str, words)) + "\n")

    def prepare(self, config: Config) -> None:
        pass

    def remove_resources(self, resources, reason) -> bool:
        for resource in resources:
            self.note("address", resource.interface, "from", resource.dev)
        return True

    def remove_tables(self, role) -> None:
        pass

    def remove_vrrp(self, configs) -> None:
        self.note("vrrp", *(config.global_defs.router_id for config in configs))

    def remove_ipvs(self, config) -> None:
        self.note("ipvs", config.global_defs.router_id)

    def remove_leftovers(self, role, namespace=None) -> None:
        (self.directory / "searched").write_text(role)


def start_worker(role: str, program: list[str]) -> spawn.StartedWorker:
    if Path(program[-1], "full").exists():
        raise BlockingIOError(errno.EAGAIN, "Resource temporarily unavailable")
    return spawn.start_worker(role, program)


def kill_all_before_the_first_check() -> None:
    check = Workers.check

    def first_check(workers: Workers) -> None:
        Workers.check = check
        os.kill(os.getpid(), signal.SIGTERM)
        for worker in workers:
            os.kill(worker.pid, signal.SIGTERM)
            os.waitid(os.P_PID, worker.pid, os.WEXITED | os.WNOWAIT)
        check(workers)

    Workers.check = first_check


def main() -> int:
    directory = Path(sys.argv[1])
    succession.start_worker = start_worker
    if (directory / "impatient").exists():
        TRAITS["vrrp"] = TRAITS["vrrp"]._replace(ping_interval=100 * MILLISECOND, answer_timeout=4 * SECOND)
    if (directory / "slow-restart").exists():
        succession.respawn_delay = lambda deaths: 600 * respawn_delay(deaths)
    if (directory / "killall").exists():
        kill_all_before_the_first_check()
    if (directory / "no-groups").exists():
        control._group_id, control._GROUP_TIMEOUT_SECONDS = lambda name: signal.pause(), 3600
    options = Options(**json.loads(sys.argv[2]), no_syslog=True)
    defer_signals()
    signal.pthread_sigmask(signal.SIG_BLOCK, WAITING_AT_START)
    launch = Launch(foreground=options.foreground, to_terminal=not options.log_console)
    supervisor = Supervisor(
        options,
        read(directory / "conf"),
        lambda files=None: read(directory / "conf"),
        PidFiles(
            str(directory / "d.pid"), {role: str(directory / f"{role}.pid") for role in ("vrrp", "checkers", "bfd")}, ()
        ),
        open_log(options, "daemon", None, None),
        launch,
        program=[sys.executable, str(Path(__file__).with_name("fake_worker.py")), str(directory)],
        sockets=str(directory / "sockets"),
        notify_socket=take_socket(),
        cleanup=Cleanup(directory),
    )
    status = supervisor.run()
    launch.release(status)
    return status


if __name__ == "__main__":
    sys.exit(main())
