"""Find checks that only the MASTER can pass, so that nobody becomes MASTER, or no backup takes over."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final, TypeAlias

from pyvrrp.config.scripts import ScriptKind
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.tracked import TRACKER_KINDS, Tracker
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.site.script_texts import texts_of, without_comments
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.configuration.failover import GIVES_UP
from pyvrrp.tools.diagnosis.findings.evidence import Finding, Observation, trackers_succeed

ReadText: TypeAlias = Callable[[str], str | None]
_CLIENTS: Final = (
    r"(?:ip|ifconfig|hostname|[ef]?grep|f?ping6?|curl|wget|nc|ncat|telnet|dig|mysql\w*|redis-cli|pg_isready)"
)
_CONDITION: Final = r"\b(?:if|case|while|until)\b|&&|\|\||(?:^|[\s(])!\s|grep +(?:-\w+ +)*-\w*v|\barping\b"
"""The script can also succeed without the address."""
_VARIABLE: Final = r"(?m)^\s*([A-Za-z_]\w*)=[\"']?([\w.:/]+)"
"""A variable of a shell script with a simple value."""
_STOPS: Final = (
    r"\b(?:systemctl|service|rc-service|docker|podman)\s+(?:-\S+\s+)*stop\s+([\w@.-]+)",
    r"\b(?:service|rc-service)\s+([\w@.-]+)\s+stop\b",
    r"/([\w.-]+)\s+stop\b",
    r"\b(?:killall|pkill)\s+(?:-(?!0)\S+\s+)*([\w.-]+)",
)
"""Commands that stop a service. The group is its name, or the name of the script."""
_RESTART_WINDOW: Final = 1000
"""This many characters after such a command are searched for a command that starts the service again."""


def master_only(case: Case) -> Iterator[ConfigProblem]:
    """Trackers that need a virtual address, a service that a backup stops, or another director."""
    config, read = case.written or case.config, case.programs.read
    scripts = {use.user.rpartition(" of ")[2]: use for use in case.loaded.scripts if use.kind is ScriptKind.TRACK}
    names = {(Tracker.PROCESS, process.name): process.process[0] for process in config.track_processes}
    names |= {(Tracker.UNIT, unit.name): unit.unit for unit in config.track_units}
    for instance in config.vrrp_instances:
        stopped = _stopped(instance, read)
        for kind, tracked in instance.tracked:
            use = scripts.get(tracked.name) if kind is Tracker.SCRIPT else None
            text = names.get((kind, tracked.name), "")
            if use is not None:
                text = "\n".join(without_comments(text) for text in _everything(use.command.words, read))
            if not text or tracked.reverse:
                continue
            effect = f"a director that is not MASTER is in FAULT, so nobody can become MASTER of {instance.name}"
            if tracked.weight:
                effect = f"each backup has a priority that is lower by {abs(tracked.weight)}, and may not take over"
            works: Observation | None = None
            own = [vip.address for vip in instance.addresses]
            if use is not None and (address := _needed_address(text, own)) is not None:
                reason = f"looks for {address}, which only the MASTER of {instance.name} has"
                fix = "check the service itself, not the address"
            elif (name := _mentioned(stopped, text)) is not None:
                reason = f"needs `{name}`, which {stopped[name]} of {instance.name} stops"
                fix = f"let `{name}` run on all directors, or do not track it"
                if stopped[name] == "notify_fault":
                    if tracked.weight:
                        continue  # notify_backup may start it again
                    effect = f"after a fault, this director stays in FAULT until somebody starts `{name}`"
                else:
                    works = trackers_succeed([(kind, tracked.name)], on_backup=instance.name)
            elif use and not tracked.weight and (address := _needed_address(text, instance.unicast_peer)) is not None:
                reason, effect = f"needs {address}, another director", GIVES_UP
                fix = "test a router instead: a backup notices without it that the master fails"
            else:
                continue
            keyword = TRACKER_KINDS[kind].defined_by
            place = case.span(case.block(keyword, tracked.name).line, 1) if use is None else use.span
            message = f"{keyword} {tracked.name} {reason}"
            yield Finding(place, Severity.WARNING, message, effect, fix, contradicted_by=works)


def _everything(words: tuple[str, ...], read: ReadText) -> Iterator[str]:
    """The command, and the texts of the scripts in it."""
    yield " ".join(words)
    yield from (text for name, text in texts_of(words, read) if name)


def _needed_address(text: str, addresses: Iterable[Address]) -> Address | None:
    """The one of these addresses without which the script fails."""
    if re.search(_CONDITION, text) is not None:
        return None
    for name, value in re.findall(_VARIABLE, text):
        text = re.sub(rf"\${name}\b|\$\{{{name}\}}", value, text)
    for vip in addresses:
        address, port = re.escape(str(vip)), r"(?::\d+\b)?" if vip.version == 4 else ""
        if re.search(rf"\b{_CLIENTS}\b[^\n;]*(?<![\w.:]){address}{port}(?![\w:]|\.\d)", text) is not None:
            return vip
    return None


def _stopped(instance: VrrpInstance, read: ReadText) -> Mapping[str, str]:
    """The services that a notify command of a backup stops and does not start again, with the keyword."""
    found: dict[str, str] = {}
    for word in ("notify_backup", "notify_fault"):
        if (command := getattr(instance.notify, word, None)) is None:
            continue
        for text in _everything(command.words, read):
            commands = without_comments(text)
            for match in (match for pattern in _STOPS for match in re.finditer(pattern, commands)):
                name = re.split(r"[.@]", match[1])[0]
                after = re.split(r";;|\bel(?:se|if)\b", commands[match.end() : match.end() + _RESTART_WINDOW])[0]
                again = re.escape(name)
                if re.search(rf"{again}\S* +(?:re)?start\b|\b(?:re)?start +\S*{again}", after) is None:
                    found.setdefault(name, word)
    return found


def _mentioned(names: Iterable[str], text: str) -> str | None:
    return next((name for name in names if re.search(rf"(?<![a-zA-Z0-9]){re.escape(name)}(?![a-zA-Z0-9])", text)), None)
