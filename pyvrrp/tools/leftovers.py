"""Finds the virtual addresses that a killed daemon has left, for `pyvrrp show` if no daemon runs."""

from __future__ import annotations

import json
import os
from contextlib import closing
from shlex import quote

from pyvrrp.core.vrrp.own_addresses import has_secondaries, left_addresses, removal
from pyvrrp.errors import KernelError
from pyvrrp.kernel.devices.links import LinuxLinks
from pyvrrp.kernel.netns import namespace_path, visit
from pyvrrp.observe.control import ControlError
from pyvrrp.observe.events import OWNER_FILE, find_events
from pyvrrp.runtime.options import Options
from pyvrrp.supervision.configuration import read
from pyvrrp.workers.vrrp.stray_addresses import added_before


def describe_leftovers(socket: str | None, netns: str | None) -> list[str]:
    """The VIPs that the last daemon in the network namespace left behind, with the commands that remove them."""
    try:
        with open(os.path.join(find_events(socket=socket, netns=netns), OWNER_FILE), "rb") as file:
            owner = json.load(file)
        config = read(Options(config_file=owner["config_file"])).config
        place = netns or owner.get("net_namespace")
        with visit(namespace_path(place)), closing(LinuxLinks()) as links:
            devices = {name: facts.addresses for name, facts in links.dump().items()}
            added = added_before()
    except (ControlError, KernelError, OSError, ValueError, KeyError, TypeError):  # this is only additional advice
        return []
    enter = f"ip netns exec {quote(place)} " if place else ""
    found = []
    for _, vip in left_addresses(config.vrrp_instances, devices):
        if (vip.dev, vip.address) not in added:  # the file may have changed, and now name the machine's own address
            continue
        command = removal(vip, promote=has_secondaries(vip.interface, devices[vip.dev]))
        found.append(
            f"{vip.address} is still on {vip.dev}, and another director may have it too."
            f" Start pyvrrpd, or remove it: {enter}{command.replace('&& ', f'&& {enter}')}"
        )
    return found
