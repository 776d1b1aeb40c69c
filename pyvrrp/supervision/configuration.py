"""Reads the configuration for the daemon, and checks it against this machine: interfaces, scripts, key files, hosts."""

from __future__ import annotations

import errno
import os
import socket
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import fields, is_dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol

from pyvrrp.config.expand import expand
from pyvrrp.config.gc_pause import pause_gc
from pyvrrp.config.interfaces import absent_interfaces, stops_keepalived
from pyvrrp.config.language.secret_lines import mask_arguments
from pyvrrp.config.load import load
from pyvrrp.config.loaded import Loaded
from pyvrrp.config.scripts import script_problems
from pyvrrp.config.vrrp.authentication import with_keys
from pyvrrp.core.notes import Level
from pyvrrp.errors import ConfigProblem, ProblemClass, Severity
from pyvrrp.kernel.config_files import Files, NameFiles
from pyvrrp.kernel.process import garbage
from pyvrrp.kernel.process.child import wait_for
from pyvrrp.kernel.user_scripts.scripts import ScriptFiles
from pyvrrp.model.config import Config
from pyvrrp.runtime.exit_status import ExitStatus
from pyvrrp.runtime.options import Options

if TYPE_CHECKING:
    from pyvrrp.config.language.source import Source
    from pyvrrp.config.load import ReloadCache

LEVELS: Final = {
    Severity.FATAL: Level.ERROR,
    Severity.ERROR: Level.ERROR,
    Severity.WARNING: Level.WARNING,
    Severity.UNCHECKED: Level.NOTICE,
    Severity.DEPRECATED: Level.NOTICE,
    Severity.NOTICE: Level.NOTICE,
}
LASTING: Final = frozenset({Severity.FATAL, Severity.ERROR})
"""Severities of the problems that `pyvrrp show` mentions as long as the daemon runs."""
DAMAGED: Final = frozenset(
    {
        ProblemClass.UNEXPECTED_BOB,
        ProblemClass.MISSING_BOB,
        ProblemClass.UNEXPECTED_EOB,
        ProblemClass.MISSING_EOB,
        ProblemClass.UNMATCHED_QUOTE,
    }
)
"""Problems that occur if a file is incomplete, for example because it is still being written."""


_MORE_LINES: Final = 20_000
"""If a reload has so many lines more, the configuration is first loaded in another process."""
_RESERVE: Final = 16 << 20
"""Bytes that must be free when a configuration is loaded."""
_TRIAL_TIMEOUT_SECONDS: Final = 600.0
_SCRIPT_CHECK_TIMEOUT_SECONDS: Final = 5.0
"""Seconds that a start waits for the files of the scripts, and for the user database."""


class Reread(Protocol):
    """Reads the daemon's configuration again, and checks it against this machine. `files`: as for `read`."""

    def __call__(self, files: Files | None = None, /) -> Loaded: ...


def try_to_load(source: Source) -> None:
    """Load the configuration in a forked child. Raises MemoryError if the child runs out of memory."""
    from pyvrrp.runtime.compact_pickle import compact_pickle  # it loads the classes for LVS

    try:
        wait_for(lambda: len(compact_pickle(load(source).config)) + len(bytes(_RESERVE)), _TRIAL_TIMEOUT_SECONDS)
    except OSError as error:
        if error.errno != errno.EAGAIN:  # with too many processes, this one must do without the trial
            raise MemoryError from error


def read(options: Options, memory: ReloadCache | None = None, files: Files | None = None) -> Loaded:
    """Read the configuration files of the command line. Errors are in the problems of the result; nothing is raised.

    `memory` is kept from one call to the next. With it, only the parts that have changed are read again. `files` reads
    the files, by default those that a daemon can use.
    """
    config_id = options.config_id or os.uname().nodename.partition(".")[0]
    with pause_gc():
        source = expand(
            options.config_file,
            files or Files(),
            config_id,
            os.environ,
            seed=time.time_ns(),
            all_checks=options.all_include_checks,
            name_files=NameFiles(),
        )
        if memory is not None and memory.lines and len(source.lines) > memory.lines + _MORE_LINES:
            try_to_load(source)
        is_reload = memory is not None and memory.loaded is not None
        loaded = load(source, memory)
        if is_reload and (loaded.scripts or _has_errors(loaded)):  # `check_machine` finds the errors of scripts
            loaded = replace(loaded, source=source)
        del source
        garbage.freeze()  # the configuration has no cycles, and looking for them would take as long as reading it
    return loaded


def _has_errors(loaded: Loaded) -> bool:
    return any(problem.severity is Severity.ERROR for problem in loaded.problems)


def start_status(loaded: Loaded) -> ExitStatus:
    """The exit status of the daemon if it was started with this configuration. OK if it can start."""
    # Line 0 means that the main file cannot be read. keepalived -t has no class for that.
    if any(problem.kind is ProblemClass.FILE_NOT_FOUND or not problem.span.line for problem in loaded.fatal):
        return ExitStatus.NO_CONFIG
    return ExitStatus.CONFIG if loaded.fatal else ExitStatus.OK


def check_machine(loaded: Loaded, patience: float = _SCRIPT_CHECK_TIMEOUT_SECONDS) -> Loaded:
    """Add the problems that the configuration has in this network namespace and file system.

    `patience`: the timeout for checking the scripts, in seconds.
    """
    checked = check_fips_mode(read_key_files(check_scripts(check_interfaces(loaded), patience)))
    return checked if checked.source is None or _has_errors(checked) else replace(checked, source=None)


def check_fips_mode(loaded: Loaded) -> Loaded:
    """Put the instances with `auth_type AH` into FAULT if this system forbids MD5, and add a problem for each."""
    if not loaded.ah_places:
        return loaded
    from pyvrrp.wire.md5 import may_authenticate_with_md5

    if may_authenticate_with_md5():
        return loaded
    places = dict(loaded.ah_places)
    instances = tuple(
        replace(instance, is_ah_forbidden=True) if instance.name in places else instance
        for instance in loaded.config.vrrp_instances
    )
    message = "auth_type AH needs MD5, which this system forbids (FIPS mode)"
    fix = "use auth_hmac (SHA-256) on all directors instead"
    return replace(loaded, config=replace(loaded.config, vrrp_instances=instances)).with_problems(
        ConfigProblem(place, Severity.ERROR, message, f"{name} stays in FAULT", fix) for name, place in places.items()
    )


def check_interfaces(loaded: Loaded) -> Loaded:
    """Add a problem for each network device that does not exist."""
    if not loaded.interfaces:
        return loaded
    from pyvrrp.kernel.devices.rtnetlink import main_name

    try:
        present = {name for _, name in socket.if_nameindex()}
    except OSError as error:
        message = f"the network devices cannot be listed: {error.strerror}"
        effect = "the configuration is not compared with them"
        problem = ConfigProblem(loaded.interfaces[0].span, Severity.WARNING, message, effect)
        return loaded.with_problems([problem])
    dynamic = loaded.config.global_defs.dynamic_interfaces
    present |= {vmac.name for instance in loaded.config.vrrp_instances for vmac in instance.vmacs}
    missing = frozenset(use.name for use in loaded.interfaces if use.needed and use.name not in present)
    loaded = replace(loaded, missing_interfaces=frozenset() if dynamic else missing)
    return loaded.with_problems(absent_interfaces(loaded.interfaces, present, dynamic=dynamic, main_name=main_name))


def check_scripts(loaded: Loaded, patience: float) -> Loaded:
    """Check the scripts on this machine: add their problems, and remove the scripts that cannot be run.

    If their disk or the user database times out, all are used as they are.
    """
    uses = (*loaded.scripts, *loaded.idle_scripts)
    if not uses:
        return loaded
    try:
        found, idle = wait_for(partial(_find_script_problems, loaded), patience, is_vital=True)
    except OSError as error:
        message, effect = f"the scripts cannot be checked: {error.strerror}", "they are used as they are"
        problem = ConfigProblem(uses[0].span, Severity.WARNING, message, effect)
        return loaded.with_problems([problem])
    places = {problem.span for problem in (*found, *idle) if problem.severity is Severity.ERROR}
    refused = {use.command for use in uses if use.span in places}
    idle_errors = [_as_idle(problem) for problem in idle if problem.severity is Severity.ERROR]
    return loaded.without_commands(refused).with_problems((*found, *idle_errors))


def _as_idle(problem: ConfigProblem) -> ConfigProblem:
    """No event is lost if an idle script is not run. So that is only a notice, unless `keepalived -t` reports it."""
    return replace(problem, severity=Severity.NOTICE) if problem.kind is ProblemClass.OK else problem


def _find_script_problems(loaded: Loaded) -> tuple[Sequence[ConfigProblem], Sequence[ConfigProblem]]:
    """The problems of `loaded.scripts`, and those of `loaded.idle_scripts`."""
    rules = loaded.config.global_defs.scripts
    files = ScriptFiles()
    found = script_problems(loaded.scripts, rules, files, fatal=stops_keepalived(loaded.problems))
    return found, script_problems(loaded.idle_scripts, rules, files)


def read_key_files(loaded: Loaded) -> Loaded:
    """Add the keys of auth_hmac from their files. Workers read no files."""
    if not loaded.key_files:
        return loaded
    config, found = with_keys(loaded.config, loaded.key_files, Files().read_key)
    return replace(loaded, config=config).with_problems(found)


def needs_restart(old: Config, new: Config) -> list[str]:
    """The keywords that have changed but that a reload cannot change."""
    names = ("net_namespace", "instance", "use_pid_dir")
    changed = [name for name in names if getattr(old.global_defs, name) != getattr(new.global_defs, name)]
    places = {config.global_defs.ipvs and config.global_defs.ipvs.net_namespace_ipvs for config in (old, new)}
    return [*changed, "net_namespace_ipvs"] if len(places) > 1 else changed


def reload_refusal(new: Loaded, running: Loaded | None = None) -> str | None:
    """Why a running daemon refuses a new configuration. None if it uses the new one.

    It refuses damage, missing network devices and an empty file, unless the running configuration has the same problem.
    """
    if not new.statements and (running is None or running.statements) and (reason := _why_empty(new, running)):
        return reason
    old = Counter(map(_problem_key, running.problems if running is not None else ()))
    for problem in new.problems:
        damaged = problem.damage or (problem.kind in DAMAGED and problem.severity is not Severity.NOTICE)
        if problem.severity is Severity.FATAL:
            return format_problem(problem)
        if not damaged:
            continue
        is_cut = problem.kind is ProblemClass.MISSING_EOB and running is not None and _is_cut(new, running)
        if is_cut or not old[_problem_key(problem)]:
            return format_problem(problem)
        old[_problem_key(problem)] -= 1
    if running is not None:
        known = {use.name for use in running.interfaces}
        places = {use.span for use in new.interfaces if use.name in new.missing_interfaces - known}
        for problem in new.problems:
            if problem.span in places and problem.severity is Severity.ERROR:
                return format_problem(problem)
    return None


def _why_empty(new: Loaded, running: Loaded | None) -> str | None:
    """Why a configuration without statements looks like an accident. None if the last included file was deleted."""
    if new.fatal:
        return format_problem(new.fatal[0])
    missing = sorted(new.missing_parts.difference(() if running is None else running.missing_parts))
    if folder := next((path for path in missing if path.endswith("/")), None):
        return f"the included folder {folder} does not exist, so the configuration is empty"
    if missing or new.lines or not new.includes_empty_folder:
        return "the file is empty, or it is not a configuration"
    return None


def _problem_key(problem: ConfigProblem) -> tuple[str, ProblemClass, str]:
    """Identifies a problem across versions of the file, regardless of its line number."""
    return problem.span.file, problem.kind, problem.message


def _is_cut(new: Loaded, running: Loaded) -> bool:
    """Whether the end of the file seems to be missing, for example because the file is still being written."""
    return new.lines < running.lines and new.ending != running.ending


def format_problem(problem: ConfigProblem) -> str:
    """One line for the log and the status, without the arguments of scripts. `pyvrrp check` has them."""
    span = problem.span
    place = f"{span.file}:{span.line}:{span.column}" if span.line else span.file
    texts = (problem.message, problem.effect, problem.suggestion or "")
    message, effect, advice = (mask_arguments(text, span.statement) for text in texts)
    return f"{place}: {problem.severity.value}: {message} ({effect}){advice and f'; {advice}'}"


def log_lines(problems: Iterable[ConfigProblem]) -> list[tuple[Level, str]]:
    return [(LEVELS[problem.severity], format_problem(problem)) for problem in problems]


def missing_right_lines(config: Config) -> list[tuple[Level, str]]:
    """Return a log line for each right that this configuration needs, and that the daemon lacks."""
    try:
        from pyvrrp.supervision.missing_rights import describe_own

        return describe_own(config)
    except (OSError, ValueError, ImportError, MemoryError) as error:  # advice must not abort a start or a reload
        return [(Level.NOTICE, f"the rights of the daemon cannot be checked: {error!r}")]


def lasting_problems(problems: Iterable[ConfigProblem]) -> list[str]:
    """Write the problems that `pyvrrp show` mentions as long as they last, one line each."""
    return [format_problem(problem) for problem in problems if problem.severity in LASTING and not _is_over(problem)]


def _is_over(problem: ConfigProblem) -> bool:
    """Whether the missing network device exists now."""
    if not problem.device:
        return False
    from pyvrrp.kernel.devices.rtnetlink import device_index

    return device_index(problem.device) > 0


def dump_values(config: object, name: str = "configuration", depth: int = 0) -> Iterator[str]:
    """List the configuration with all defaults, one value on each line (--dump-conf), without passwords and keys."""
    from pyvrrp.config.secret_fields import secret_fields

    indent = "  " * depth
    if is_dataclass(config) and not isinstance(config, type):
        yield f"{indent}{name}: {type(config).__name__}"
        for member in fields(config):
            value = getattr(config, member.name)
            secret = bool(value) and member.name in secret_fields(config)
            yield from dump_values("(not shown)" if secret else value, member.name, depth + 1)
    elif isinstance(config, Sequence) and any(is_dataclass(item) for item in config):
        for item in config:
            yield from dump_values(item, name, depth)
    else:
        yield f"{indent}{name} = {_format_value(config)}"


def _format_value(value: object) -> str:
    if isinstance(value, tuple):
        return ", ".join(map(_format_value, value)) or "none"
    if value is None:
        return "none"
    if isinstance(value, bytes):
        return f"({len(value)} bytes)"
    return value.name if hasattr(value, "name") else str(value)
