"""The module `pyvrrp.daemon.gateway_clients` of version 0.14.0, which listened in a child process."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.daemon.processes.unprivileged import drop_privileges, in_unprivileged_child

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance

_TIMEOUT_SECONDS: Final = 30.0


@dataclass(frozen=True, slots=True)
class _Result:
    has_transit: bool


async def has_routed_clients(config: Config, instances: Sequence[VrrpInstance], seconds: float) -> bool:
    """Whether a client sends a packet through these instances within this time. False if that cannot be seen."""
    # A cloud also delivers packets for addresses that no machine has.
    devices = {vip.dev for instance in instances if not instance.cloud for vip in instance.addresses} - {"lo"}
    if not devices:
        return False
    try:
        result = await in_unprivileged_child(partial(_listen, config, devices, seconds), _Result, _TIMEOUT_SECONDS)
    except OSError:
        return False
    return result.has_transit


def _listen(config: Config, devices: Collection[str], seconds: float) -> _Result:
    from pyvrrp.released.reachability_transit import has_transit  # only the child needs it

    drop_privileges("CAP_NET_RAW")
    return _Result(has_transit(config, devices, seconds))
