"""Finds the programs that an instance tracks: by process, by unit, or with the commands of a script."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple

from pyvrrp.config.process_searches import matches
from pyvrrp.config.shell_commands import GREPS, operands_of, options_of, pipelines
from pyvrrp.core.tracking.process import NAME_MAX, ProcessMachine
from pyvrrp.kernel.sockets.listeners import Listener, Process
from pyvrrp.model.config import Config
from pyvrrp.model.scripts import PROCESS_SEARCHES, Command
from pyvrrp.model.tracked import Tracker, TrackProcess, program_name
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.site.programs import CLIENT_PORTS, POSTGRES
from pyvrrp.site.script_texts import Read, command_text

_PROBES: Final = rf"{PROCESS_SEARCHES}|systemctl|service|rc-service|supervisorctl|docker|podman|ss|netstat|lsof"
_QUERIES: Final = frozenset({"is-active", "is-failed", "status", "show", "inspect"})
"""Status queries to service managers. A script that starts or stops a unit need not track it."""
_BY_FILE: Final = r"/([\w.-]+)\.pid\b|/init\.d/([\w.-]+) +status\b"
_NOT_SERVICES: Final = frozenset({"keepalived", "pyvrrp", "pyvrrpd", "grep", "true", "running", "active", "listen"})
_ASKS_PATRONI: Final = r":8008/(?:primary|master|leader|read-write)\b"
"""Its API often listens only on the address of the node, which a script then has in a variable."""
_PATRONI_PORT: Final = 8008
_CHECK_OF_INIT: Final = "$patroni/primary"
"""The check of `pyvrrp init --service patroni`. The clients of its VIP need PostgreSQL, and not the API."""


class Target(NamedTuple):
    """What a tracker looks for."""

    name: str
    """The name of the program; empty if only its port is known."""
    finds: Callable[[Process], bool]
    port: int = 0
    """The port of this machine that a script asks; 0 if the tracker looks for a name."""


class Container(Target):
    """A container, whose processes may have other names than itself."""


class TrackedPrograms:
    """Finds what the trackers of a configuration look for. It examines each tracker once."""

    def __init__(
        self, config: Config, read: Read, listeners: Iterable[Listener], own_addresses: Iterable[Address]
    ) -> None:
        self._read = read
        self._hosts = {"localhost", "127.0.0.1", "::1", *map(str, own_addresses)}
        self._owners: dict[int, set[Process]] = {}
        for listener in listeners:
            self._owners.setdefault(listener.port, set()).update(listener.owners)
        self._scripts = {script.name: script.script for script in config.vrrp_scripts}
        self._found = {(Tracker.PROCESS, process.name): [_by_process(process)] for process in config.track_processes}
        self._found |= {(Tracker.UNIT, unit.name): [_by_name(unit.unit)] for unit in config.track_units}

    def targets(self, instance: VrrpInstance) -> Iterator[Target]:
        for kind, name in dict.fromkeys((kind, track.name) for kind, track in instance.tracked if not track.reverse):
            if kind is Tracker.SCRIPT and name in self._scripts:
                self._found[kind, name] = list(self._by_script(self._scripts.pop(name)))
            yield from self._found.get((kind, name), ())

    def trackers(self, target: Target) -> list[tuple[str, str]]:
        return [tracker for tracker, targets in self._found.items() if target in targets]

    def _by_script(self, command: Command) -> Iterator[Target]:
        text = command_text(command, self._read)
        yield from (target for target in _by_commands(text) if target.name.lower() not in _NOT_SERVICES)
        if _CHECK_OF_INIT in text:
            yield Target("", _is_postgres, POSTGRES.ports[0])
        for port in _local_ports(text, self._hosts):
            yield Target("", self._owners.get(port, set()).__contains__, port)


def _is_postgres(process: Process) -> bool:
    return process.name in POSTGRES.processes


def _by_process(tracked: TrackProcess) -> Target:
    machine = ProcessMachine(tracked)

    def finds(process: Process) -> bool:
        return machine.matches(*(text.encode(errors="surrogateescape") for text in (process.name, process.command)))

    return Target(tracked.process[0].rpartition("/")[2], finds)


def _by_name(word: str) -> Target:
    """Returns the target for the name of a process, a program file or a unit."""
    name = word.rpartition("/")[2].removesuffix(".service").removesuffix(".socket")

    def finds(process: Process) -> bool:
        program = process.command.partition("\0")[0].rpartition("/")[2]
        units = (process.unit.removesuffix(".service"), program_name(process.unit))
        return name[:NAME_MAX] == process.name or name in (program, *units)

    return Target(name, finds)


def _by_pattern(pattern: str, options: str, *, is_full: bool) -> Target:
    def finds(process: Process) -> bool:
        return matches(pattern, process.command.replace("\0", " ") if is_full else process.name, options)

    name = re.search(r"[A-Za-z][\w.-]*", re.sub(r"[][]", "", pattern).rpartition("/")[2])
    return Target("" if name is None else name[0], finds)


def _by_commands(text: str) -> Iterator[Target]:
    yield from (_by_name(pid_file or script) for pid_file, script in re.findall(_BY_FILE, text))
    for first, *filters in pipelines(text, _PROBES):
        program, operands, options = first[0], operands_of(first), options_of(first)
        kind = Container if program in ("docker", "podman") else Target
        if program == "pgrep" or (program == "pkill" and "0" in options):
            yield from (_by_pattern(pattern, options, is_full="f" in options) for pattern in operands[-1:])
        elif program == "pidof" or (program == "killall" and "0" in (*options, *operands)):
            yield from (_by_name(word) for word in operands if word != "0")
        elif program == "ps" and "-C" in first[:-1]:
            yield from map(_by_name, first[first.index("-C") + 1].split(","))
        elif not _QUERIES.isdisjoint(operands):
            names = (word for word in operands if word not in _QUERIES and re.fullmatch(r"[\w@.-]+", word))
            yield from (kind(*_by_name(name)) for name in names)
        elif program in ("ps", "ss", "netstat", "lsof", "docker", "podman"):
            greps = [words for words in filters if words[0] in GREPS and "v" not in options_of(words)]
            found = [(word, options_of(words)) for words in greps for word in operands_of(words)[:1]]
            # Further searches only narrow the list: `grep nginx | grep master`.
            for word, letters in [(word, letters) for word, letters in found if re.search("[a-z]", word)][:1]:
                yield kind(*_by_pattern(word, letters, is_full=True))


def _local_ports(text: str, own: Iterable[str]) -> set[int]:
    """The ports of this machine to which a script connects, or that it looks for in a list of sockets."""
    hosts = "|".join(map(re.escape, (name for name in own if name in text)))
    host = rf"(?<![\w.:])\[?(?:{hosts or 'localhost'})\]?"
    ports = {int(port) for port in re.findall(rf"{host}[:/ ](\d{{1,5}})\b", text)}
    ports |= {
        443 if secure else 80 for secure in re.findall(rf"\b(?:curl|wget)\b.*?(https://)?{host}(?![\w.:\]])", text)
    }
    if re.search(_ASKS_PATRONI, text):
        ports.add(_PATRONI_PORT)
    listed = re.findall(r"\b(?:ss|netstat|lsof)\b.*?(?::|grep +(?:-\w+ +)*[\"']?)(\d{1,5})\b", text)
    clients = (words[0] for words, *_ in pipelines(f"{text} ".replace("\n", " \n"), "|".join(CLIENT_PORTS)))
    return ports | {*map(int, listed)} | {CLIENT_PORTS[client] for client in clients}
