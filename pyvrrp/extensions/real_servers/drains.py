"""Reads and saves which real servers are drained (`commands.overrides` has the format)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from pyvrrp.observe.control import BadRequestError
from pyvrrp.supervision.reload.overrides import drained_servers

if TYPE_CHECKING:
    from pyvrrp.supervision.reload.running_config import RunningConfig


class NotNowError(Exception):
    """The server is not drained, but a later attempt may succeed. The message has the reason."""


class SilentMasterError(NotNowError):
    """The master of a pool has not said whether it can spare the server."""


def saved(running: RunningConfig) -> dict[str, list[str]]:
    """The drained servers, and the virtual servers to which that is limited."""
    value = running.overrides.values.get("drain")
    return drained_servers(value) if isinstance(value, dict) else {}  # the log reports a damaged value


async def save(running: RunningConfig, values: Mapping[str, list[str]]) -> None:
    """Save the drained servers, and have IPVS use their weights."""
    result = await running.override("drain", {name: list(limits) for name, limits in values.items()} or None)
    if result.problems:
        raise BadRequestError(f"saved, but the daemon reports: {'; '.join(result.problems)}")
