"""What `pyvrrp.observe.forwarding` had in version 0.14.0."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.site.script_texts import Read


def failover_groups(config: Config) -> list[list[VrrpInstance]]:
    """Return the members of each sync group, and each other instance alone."""
    return [list(group.members) for group in config.failover_groups]


def configured_gateways(config: Config, *, has_guests: bool) -> set[str]:
    """Return the instances whose configuration is that of a gateway."""
    from pyvrrp.site.gateways import Gateway, find_gateways

    found = find_gateways(config, ["docker0"] if has_guests else [], tuple)
    return {name for name, answer in found.items() if answer is Gateway.YES}


def switched_by_scripts(config: Config, read: Read) -> set[str]:
    """Return the instances for which a script switches forwarding on at a takeover."""
    from pyvrrp.site.master_actions import master_actions

    return {name for name, actions in master_actions(config, read).items() if actions.enables_forwarding}
