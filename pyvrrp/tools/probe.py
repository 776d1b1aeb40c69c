"""``pyvrrp probe``: run each health check of a configuration once, and print the results."""

from __future__ import annotations

import asyncio
import json
import os
import sys
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from ipaddress import ip_address
from typing import Final

from pyvrrp.checkers.outcome import CheckFailed, Passed
from pyvrrp.checkers.runner import run_check
from pyvrrp.data_classes import frozen
from pyvrrp.kernel.user_scripts.processes import Programs, Starter
from pyvrrp.model.checkers import BY_CLASS, Checker, CheckTiming, HttpCheck, MiscCheck
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.observe.selection import as_shown, is_address_of
from pyvrrp.runtime.exit_status import ExitStatus
from pyvrrp.runtime.options import Options
from pyvrrp.supervision.configuration import check_machine, log_lines, read, start_status

AT_A_TIME: Final = 100
"""Maximum number of checks that run at the same time."""


@frozen
class Probe:
    """One health check of a real server. A check with several urls becomes several probes."""

    virtual: str
    server: str
    kind: str
    target: str
    question: Checker


@frozen
class Answer:
    result: str
    """`passed` or `failed`, or `not made` if this machine could not run the check."""
    milliseconds: float
    reason: str | None
    stderr: str = ""
    """The last error line of a script that failed."""


def probe(path: str, server: str | None, *, json_output: bool, config_id: str | None) -> int:
    """Run the health checks of the configuration at `path`, or those of `server`, and print the results.

    Returns the exit status: 0 all passed, 1 some did not, 2 there is nothing to check, 3 wrong configuration.
    """
    if server is None and _is_address(path) and not os.path.exists(path):
        path, server = Options().config_file, path  # `pyvrrp probe 10.0.0.11:80`
    server = None if server is None else as_shown(server)
    reading = check_machine(read(Options(config_file=path, config_id=config_id)))
    if start_status(reading) is not ExitStatus.OK:
        sys.stderr.writelines(f"{text}\n" for _, text in log_lines(reading.problems))
        return 3
    probes = [probe for probe in _probes(reading.config) if server is None or is_address_of(server, probe.server)]
    if not probes:
        sys.stderr.write(f"pyvrrp probe: {path} has no health check{f' for {server}' if server else ''}\n")
        return 2
    answers = asyncio.run(_run_checks({probe.question for probe in probes}, reading.config))
    if json_output:
        found = [
            {
                "virtual_server": probe.virtual,
                "real_server": probe.server,
                "kind": probe.kind,
                "target": probe.target,
                "result": answers[probe.question].result,
                "milliseconds": round(answers[probe.question].milliseconds, 3),
                "reason": answers[probe.question].reason,
                "stderr": answers[probe.question].stderr,
            }
            for probe in probes
        ]
        sys.stdout.write(json.dumps(found) + "\n")
    else:
        sys.stdout.writelines(_lines(probes, answers))
    return int(any(answer.result != "passed" for answer in answers.values()))


def _probes(config: Config) -> Iterator[Probe]:
    for virtual in config.virtual_servers:
        for server in virtual.real_servers:
            for checker in server.checkers:
                kind = BY_CLASS[type(checker)].keyword
                if isinstance(checker, HttpCheck):
                    for question in single_requests(checker):
                        target = f"{question.connect.target} {question.urls[0].label}"
                        yield Probe(str(virtual.key), str(server.endpoint), kind, target, question)
                else:
                    plain = replace(checker, timing=CheckTiming())
                    target = str(plain.command if isinstance(plain, MiscCheck) else plain.connect.target)
                    yield Probe(str(virtual.key), str(server.endpoint), kind, target, plain)


def single_requests(checker: HttpCheck) -> list[HttpCheck]:
    """A check for each url. Those that send the same request and expect the same answer are equal."""
    return [replace(checker, timing=CheckTiming(), urls=(url,), fast_recovery=False) for url in checker.urls]


def _is_address(text: str) -> bool:
    """Whether it is an address, with or without a port."""
    for read_address in (ip_address, Endpoint.parse):
        with suppress(ValueError):
            read_address(text)
            return True
    return False


async def _run_checks(questions: set[Checker], config: Config) -> dict[Checker, Answer]:
    slots = asyncio.Semaphore(AT_A_TIME)
    starter = Starter()
    starter.attach()
    spawn = partial(Programs(config.global_defs.scripts, starter).start, listen=True, mortal=True)

    async def run_one(question: Checker) -> Answer:
        async with slots:
            begin = time.perf_counter()
            outcome = await run_check(question, spawn)
            took = (time.perf_counter() - begin) * 1000
        if isinstance(outcome, Passed):
            reason = f"status {outcome.status}: weight {outcome.status - 2}" if outcome.status else None
            return Answer("passed", took, reason)
        if isinstance(outcome, CheckFailed):
            return Answer("failed", took, str(outcome), outcome.stderr)
        return Answer("not made", took, str(outcome))

    ordered = list(questions)
    with closing(starter):
        return dict(zip(ordered, await asyncio.gather(*map(run_one, ordered)), strict=True))


def _lines(probes: list[Probe], answers: dict[Checker, Answer]) -> Iterator[str]:
    targets = (f"{probe.target} ".removeprefix(f"{probe.server} ") for probe in probes)  # usually the server itself
    names = [f"{probe.server} {probe.kind} {target}".rstrip() for probe, target in zip(probes, targets, strict=True)]
    width = max(map(len, names))
    virtual = None
    for probe, name in zip(probes, names, strict=True):
        if probe.virtual != virtual:
            virtual = probe.virtual
            yield f"{virtual}\n"
        answer = answers[probe.question]
        reason = f"  {answer.reason}{answer.stderr and f': {answer.stderr}'}" if answer.reason else ""
        yield f"  {name:{width}}  {answer.result:8}  {answer.milliseconds:8.1f} ms{reason}".rstrip() + "\n"
