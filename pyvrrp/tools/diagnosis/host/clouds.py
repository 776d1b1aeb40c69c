"""Ask the cloud whether the virtual addresses can move to this director, and whether it lets advertisements pass."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Iterator
from shlex import quote

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.extensions.cloud.provider import CloudError, provider
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import NEEDS_ROOT
from pyvrrp.tools.diagnosis.findings.finding import edit, finding


def clouds(case: Case) -> Iterator[ConfigProblem]:
    if any(instance.cloud is not None for instance in case.instances):
        yield from asyncio.run(_all_clouds(case))


async def _all_clouds(case: Case) -> list[ConfigProblem]:
    return [finding for instance in case.instances async for finding in _cloud(instance, case)]


async def _cloud(instance: VrrpInstance, case: Case) -> AsyncIterator[ConfigProblem]:
    if instance.cloud is None:
        return
    file = instance.cloud.token_file
    if file is not None and os.geteuid() != 0 and not os.access(file, os.R_OK):
        again = f"sudo pyvrrp doctor {quote(case.file)}"
        yield finding("unread", f"the token in {file}", NEEDS_ROOT, again, Severity.UNCHECKED)
        return
    cloud = provider(instance.cloud)
    for address in instance.cloud_addresses:
        try:
            await cloud.dry_run(*address)
        except CloudError as error:
            yield _problem(case, f"{address[0]} cannot be moved to this director: {error}", error)
    if not instance.unicast_peer:  # `pyvrrp check` says that this cannot work
        return
    try:
        for refusal in await cloud.closed_to(instance.unicast_peer, instance.interface):
            command, effect = refusal.cure or edit(case.file), "both directors become master (split brain)"
            yield finding("cloud-firewall", str(refusal), effect, command, hint=refusal.hint)
    except CloudError as error:
        yield _problem(case, f"the firewall of the cloud is unknown: {error}", error, Severity.UNCHECKED)


def _problem(case: Case, message: str, error: CloudError, severity: Severity = Severity.WARNING) -> ConfigProblem:
    return finding("cloud", message, "", error.cure or edit(case.file), severity, error.hint)
