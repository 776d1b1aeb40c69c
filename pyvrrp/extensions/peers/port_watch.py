"""Watches the ports of this director while others are connected, and finds those of the others that are closed here.

The supervisor only lists the sockets. If they have changed, a child process finds their programs and compares them.
It drops its privileges before it reads the messages of the others.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache, partial
from itertools import islice
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError
from pyvrrp.extensions.link.messages import PORTS
from pyvrrp.extensions.peers.other_directors import read_served_ports
from pyvrrp.extensions.peers.this_director import describe_ports
from pyvrrp.kernel.libc import set_scheduler
from pyvrrp.kernel.netns import current_id
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.kernel.sockets.listeners import Process, Sockets, read_programs, read_sockets, with_owners
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.config import Config
from pyvrrp.observe.others import ClosedPort
from pyvrrp.runtime.unprivileged import drop_privileges, in_unprivileged_child
from pyvrrp.site.port_comparison import Comparison, LocalFacts, served_ports
from pyvrrp.site.ports import read_own_addresses
from pyvrrp.site.program_settings import read_settings
from pyvrrp.site.script_texts import read_script
from pyvrrp.time_units import SECOND, Micros, seconds

_LIST_THROTTLE: Final = Throttle(factor=100, minimum=1.5, maximum=60.0)
"""The pause after listing the sockets. `poll` is called each second, so the shortest interval is two seconds."""
_CHILD_THROTTLE: Final = Throttle(factor=20, maximum=60.0)
"""The pause after a child has compared the ports."""
_MAX_AGE_SECONDS: Final = 60.0
"""Scripts and programs can change without any change of the sockets."""
_TIMEOUT_SECONDS: Final = 60.0
_MAX_CLOSED: Final = 2000
"""Maximum number of closed ports that are reported for each other director."""


@frozen
class _Result:
    messages: tuple[tuple[str, str], ...]
    """The topics and texts that describe the ports of this director."""
    closed: tuple[ClosedPort, ...]
    cpu_time: Micros


class PortWatch:
    def __init__(self, publish: Callable[[Mapping[str, str]], None], changed: Callable[[], None]) -> None:
        """`changed` is called when `closed` has changed."""
        self._publish = publish
        self._changed = changed
        self.closed: list[ClosedPort] = []
        """The ports of the other directors that this one would not serve, whatever their states are."""
        self._found: list[ClosedPort] = []
        """Those of the last run. A port must be closed in two runs, because its program may be restarting."""
        self._config: Config | None = None
        self._inputs: object = None
        """What the last run has examined."""
        self._task: asyncio.Task[None] | None = None
        self._next = self._next_child = self._expiry = 0.0

    def configure(self, config: Config | None) -> None:
        self._config, self._expiry = config, 0.0
        if self._task is not None:  # its result is outdated
            self._task.cancel()

    def discard(self, instances: Collection[str]) -> None:
        """Forget the closed ports of these instances, until two new runs find them."""
        if any(port.instance in instances for port in self._found):
            self._found = [port for port in self._found if port.instance not in instances]
            self.closed = [port for port in self.closed if port.instance not in instances]
            self._inputs = None

    def poll(self, theirs: Callable[[], Mapping[str, tuple[str, ...]]]) -> None:
        """Start a run if it is due. `theirs` returns the messages about ports of each connected director."""
        if self._config is None or time.monotonic() < self._next or not (self._task is None or self._task.done()):
            return
        if messages := theirs():
            self._task = asyncio.get_running_loop().create_task(self._run(self._config, messages))
        else:
            self._inputs = None
            self._report([])

    async def _run(self, config: Config, theirs: Mapping[str, tuple[str, ...]]) -> None:
        timer, delay = CpuTimer(), _LIST_THROTTLE.minimum
        try:
            sockets = read_sockets()
            now, inputs = time.monotonic(), (sockets.by_inode.keys(), theirs)
            delay = _LIST_THROTTLE.pause(timer.seconds())
            if inputs == self._inputs and now < self._expiry:
                self._report(self._found)
            elif now >= self._next_child:
                result = await in_unprivileged_child(
                    partial(_examine, config, sockets, theirs), _Result, _TIMEOUT_SECONDS
                )
                self._inputs, self._expiry = inputs, now + _MAX_AGE_SECONDS
                self._next_child = now + _CHILD_THROTTLE.pause(seconds(result.cpu_time))
                self._publish({topic: text for topic, text in result.messages if topic in PORTS})
                self._report(list(result.closed))
        except (OSError, KernelError):  # nothing is known, so nothing is reported
            self._inputs, delay = None, _MAX_AGE_SECONDS
            self._report([])
        finally:
            self._next = time.monotonic() + delay

    def _report(self, found: list[ClosedPort]) -> None:
        before, self._found = set(self._found), found
        closed = [port for port in found if port in before]
        if closed != self.closed:
            self.closed = closed
            self._changed()


def _examine(config: Config, sockets: Sockets, theirs: Mapping[str, tuple[str, ...]]) -> _Result:
    """Runs in a child process, which must not compete with the workers as a realtime process."""
    with suppress(OSError):
        set_scheduler(os.SCHED_BATCH, 0)
    programs, sysctls = list(read_programs()), LinuxSysctls()
    facts = LocalFacts(
        config=config,
        listeners=list(with_owners(sockets, programs)),
        programs=list(_local(programs)),
        read=cache(read_script),
        nonlocal_bind=[version for version in (4, 6) if sysctls.read(f"net/ipv{version}/ip_nonlocal_bind") == "1"],
        unread=sockets.unread,
        own_addresses=read_own_addresses(),
        read_settings=read_settings,
    )
    comparison, messages = Comparison(facts), describe_ports(served_ports(facts))
    drop_privileges()
    closed: list[ClosedPort] = []
    for address, texts in theirs.items():
        closed += islice(comparison.closed_ports(address, read_served_ports(texts)), _MAX_CLOSED)
    return _Result(tuple(messages.items()), tuple(closed), int(time.process_time() * SECOND))


def _local(programs: Iterable[Process]) -> Iterator[Process]:
    """The processes that are not known to be in another network namespace."""
    here = current_id()
    for process in programs:
        with suppress(OSError):
            if os.stat(f"/proc/{process.pid}/ns/net").st_ino != here:
                continue
        yield process
