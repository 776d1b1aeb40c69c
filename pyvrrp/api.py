"""The interface for other programs: read a configuration, query and control a daemon, and replay a recording.

Later releases keep these names and their signatures. docs/api.md has examples.

`socket` and `netns` choose one of several daemons, as the options of the commands do. Times are microseconds.
"""

from __future__ import annotations

import os
import warnings
from collections.abc import Iterator
from contextlib import closing
from typing import Any, Final

from pyvrrp.cli.failover import check_successor
from pyvrrp.cli.new_program import check_release
from pyvrrp.config import load
from pyvrrp.daemon.configuration import format_problem
from pyvrrp.daemon.options import DEFAULT_CONFIG
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.config_files import expand_pattern
from pyvrrp.model.config import Config
from pyvrrp.observe.control import (
    DAEMON,
    OVERVIEW,
    ControlError,
    NoDaemonError,
    NotAllowedError,
    RefusedError,
    SilentError,
    VersionError,
    run_command,
)
from pyvrrp.observe.events import Event, find_events, read_batches
from pyvrrp.observe.selection import AmbiguousError, find_daemon
from pyvrrp.observe.status import Status
from pyvrrp.tools.compressed import open_input
from pyvrrp.tools.diagnosis.check import examine
from pyvrrp.tools.replay.recording import Recording, RecordingError, read_lines
from pyvrrp.tools.replay.replay import Decision
from pyvrrp.tools.replay.replay import replay as replay_recording

__all__ = [
    "AmbiguousError",
    "Config",
    "ConfigError",
    "ConfigProblem",
    "ControlError",
    "Decision",
    "Event",
    "NoDaemonError",
    "NotAllowedError",
    "RecordingError",
    "RefusedError",
    "Severity",
    "SilentError",
    "Status",
    "VersionError",
    "check_config",
    "command",
    "events",
    "read_config",
    "replay",
    "status",
]

_COMMAND_TIMEOUT_SECONDS: Final = 60.0
"""A daemon does not answer while it reads a large configuration."""


class ConfigError(ValueError):
    """The daemon would not start with this configuration."""

    def __init__(self, problems: tuple[ConfigProblem, ...]) -> None:
        super().__init__(problems)
        self.problems = problems
        """The fatal problems."""

    def __str__(self) -> str:
        return "\n".join(map(format_problem, self.problems))


def read_config(path: str | os.PathLike[str] = DEFAULT_CONFIG, *, config_id: str | None = None) -> Config:
    """Read a configuration with its included files. Raises ConfigError if it cannot be read or has a fatal problem.

    Invalid lines are ignored, as by the daemon. The interfaces and scripts need not exist on this machine.
    `config_id` selects the lines marked ``@ID``; by default, it is the host name.
    """
    loaded = load(expand_pattern(os.fspath(path), config_id))
    if loaded.fatal:
        raise ConfigError(loaded.fatal)
    return loaded.config


def check_config(
    path: str | os.PathLike[str] = DEFAULT_CONFIG, *, config_id: str | None = None
) -> tuple[ConfigProblem, ...]:
    """The problems that `pyvrrp check` finds in a configuration on this machine, also that it cannot be read."""
    return tuple(problem for problem in examine(os.fspath(path), config_id, advice=True) if not problem.harmless)


def status(*, socket: str | None = None, netns: str | None = None) -> Status:
    """The status of the running daemon, as in `pyvrrp show`. Raises ControlError."""
    return find_daemon(path=socket, netns=netns).status


def events(
    *, since: int | None = None, follow: bool = False, socket: str | None = None, netns: str | None = None
) -> Iterator[Event]:
    """Yield the stored events, oldest first. No daemon needs to run. Raises ControlError.

    `since`: skip events before this time (microseconds since 1970). With `follow`, wait for new events without end,
    also across restarts of the daemon.
    """
    with closing(read_batches(find_events(socket=socket, netns=netns), follow=follow)) as batches:
        yield from (event for batch in batches for event in batch if since is None or event.at >= since)


def command(name: str, /, *, socket: str | None = None, netns: str | None = None, **arguments: Any) -> Any:
    """Run a command in the daemon, and return its result. Needs root. Raises ControlError.

    If the command succeeds only in part, for example because a change cannot be saved, it issues a RuntimeWarning.
    """
    is_checked = name == "failover" and not arguments.get("force")
    daemon = find_daemon(path=socket, netns=netns, part=OVERVIEW if is_checked else DAEMON)
    if is_checked:
        check_successor(daemon.status, str(arguments.get("name")))
    if name != "restart":
        check_release(daemon, "run this command")
    partial: list[str] = []
    result = run_command(daemon.path, name, arguments, _COMMAND_TIMEOUT_SECONDS, partial.append)
    for text in partial:
        warnings.warn(text, RuntimeWarning, stacklevel=2)
    return result


def replay(path: str | os.PathLike[str]) -> Iterator[Decision]:
    """Replay a file of `pyvrrp record`, and yield the decision for each event. Raises RecordingError, OSError."""
    with open_input(os.fspath(path)) as file:
        yield from replay_recording(Recording(read_lines(file)))
