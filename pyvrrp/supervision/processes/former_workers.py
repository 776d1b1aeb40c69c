"""The workers of the program that this one has replaced (`restart`)."""

from __future__ import annotations

import json
import os
import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from pyvrrp.kernel.process.child import given_up
from pyvrrp.runtime.spawn import StartedWorker

if TYPE_CHECKING:
    from pyvrrp.observe.codec import JSON


class FormerWorkers:
    """The workers of the former program. They continue until new ones take over (`succession`)."""

    def __init__(self, workers: Sequence[StartedWorker] = (), handed: Mapping[str, JSON] | None = None) -> None:
        self.workers = {worker.role: worker for worker in workers}
        self.handed = handed or {}
        """What `RunningConfig.hand_over` returned in the former program."""

    @classmethod
    def of_former_program(cls, descriptor: int) -> FormerWorkers:
        """`descriptor`: a file with what the old program has written (`execute`)."""
        with open(descriptor, "rb") as file:
            state = json.load(file)
        workers = []
        for worker in state["workers"]:
            os.set_inheritable(worker["descriptor"], False)
            workers.append(StartedWorker(worker["role"], worker["pid"], socket.socket(fileno=worker["descriptor"])))
        given_up.update(state["given_up"])
        # The former program may also have waited for children, such as one that wrote a file.
        with suppress(OSError), open("/proc/thread-self/children", "rb") as children:
            given_up.update(set(map(int, children.read().split())) - {worker.pid for worker in workers})
        return cls(workers, state)
