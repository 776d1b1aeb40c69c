"""The part of the status that is about the daemon itself.

The supervisor needs these classes from its start. It imports the rest of the status when a client first asks for it.
"""

from __future__ import annotations

from pyvrrp.core.notes import HistogramSnapshot
from pyvrrp.data_classes import frozen
from pyvrrp.time_units import Instant


@frozen(kw_only=True)
class WorkerSnapshot:
    role: str
    """`vrrp`, `checkers` or `bfd`."""
    pid: int | None
    """Process id; None if the worker does not run."""
    restarts: int
    """Number of restarts of the worker since the start of the daemon."""
    problem: str | None
    """Why it does not run or does not answer; None if it works."""
    lateness: HistogramSnapshot | None = None
    """How late its timers were; None if none has expired yet."""


@frozen(kw_only=True)
class ServerChangeSnapshot:
    server: str
    """Address and port of the real server."""
    virtual_server: str
    """Its pool."""
    weight: int | None
    """Its weight; None if it is removed."""
    file_weight: int | None
    """Its weight in the file; None if it is added."""

    def describe(self) -> str:
        if self.weight is None:
            return f"{self.server} is removed from {self.virtual_server} by pyvrrp server, but is in the file"
        if self.file_weight is None:
            return f"{self.server} is added to {self.virtual_server} by pyvrrp server, and is not in the file"
        change = f"{self.server} has weight {self.weight} in {self.virtual_server} by pyvrrp server"
        return f"{change}, but {self.file_weight} in the file"


@frozen(kw_only=True)
class DaemonSnapshot:
    pid: int
    """Process id of the supervisor."""
    version: str
    """Version of pyvrrp."""
    commit: str | None = None
    """Short hash of the commit of that build; None if it is unknown."""
    started: Instant
    """Start of the daemon."""
    config_file: str
    """Path of the configuration file."""
    pid_file: str
    """Path of the supervisor's pid file."""
    instance: str | None
    """Value of the keyword `instance`."""
    net_namespace: str | None
    """Name of the daemon's network namespace; None if it has no name."""
    net_namespace_id: int
    """Inode of the network namespace."""
    router_id: str
    """Value of the keyword `router_id`, or the host name."""
    workers: tuple[WorkerSnapshot, ...]
    """The worker processes."""
    last_reload: str | None
    """Time and result of the last reload; None before the first."""
    last_reload_result: str | None = None
    """`complete`, `incomplete` (the kernel or a worker could not do all of it) or `refused`; None before the first."""
    reloads: tuple[tuple[str, int], ...] = ()
    """Number of reloads since the start, by result."""
    unsaved: str | None = None
    """Why a stop forgets what commands such as `pyvrrp failover` have set; None if it does not."""
    lost_settings: str | None = None
    """Why settings of such commands may be missing: their file was damaged, or its disk hangs. None if all is well."""
    own_program: bool = False
    """Always true: the daemon has a copy of its program, so all commands work after an upgrade of the files."""
    python: str | None = None
    """Path of the Python with which the daemon starts its processes."""
    python_version: str | None = None
    """Version of the Python that runs the supervisor, such as `3.11`."""
    problems: tuple[str, ...]
    """Problems of the configuration that are fatal or errors; one line each."""
    dropped: tuple[str, ...] = ()
    """The virtual servers that a reload has removed because they have no real servers."""
    server_changes: tuple[ServerChangeSnapshot, ...] = ()
    """The changes of `pyvrrp server` that are not in the file."""

    @property
    def pids(self) -> list[int]:
        """The process ids of the supervisor and of the running workers."""
        return [self.pid, *(worker.pid for worker in self.workers if worker.pid)]


@frozen(kw_only=True)
class FailoverTestSnapshot:
    """The last `pyvrrp failover --test` of an instance or a sync group on this director."""

    name: str
    """Name of the instance or sync group."""
    at: Instant
    """When it ended. It is negative if that was before the boot."""
    result: str
    """`passed`, `failed`, `inconclusive` or `interrupted`."""
    reason: str
    """What answered, or what went wrong."""
