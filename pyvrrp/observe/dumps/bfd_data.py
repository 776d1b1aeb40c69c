"""keepalived_bfd.data: the BFD sessions."""

from __future__ import annotations

from pyvrrp.model.config import Config
from pyvrrp.observe.dumps.definitions import definitions
from pyvrrp.observe.dumps.text import indented, joined, true
from pyvrrp.observe.status import Status


def bfd_data_text(config: Config, status: Status) -> str:
    lines = definitions(config)
    if config.bfd_instances:
        lines.append("------< BFD Topology >------")
    sessions = {} if status.bfd is None else {session.name: session for session in status.bfd.sessions}
    for instance in config.bfd_instances:
        lines += [
            f" BFD Instance = {instance.name}",
            f"   Neighbor IP = {instance.neighbor_ip}",
            *([] if instance.source_ip is None else [f"   Source IP = {instance.source_ip}"]),
            f"   Required min RX interval = {instance.min_rx} us",
            f"   Desired min TX interval = {instance.min_tx} us",
            f"   Desired idle TX interval = {instance.idle_tx} us",
            f"   Detection multiplier = {instance.multiplier}",
            f"   TTL = {instance.ttl or 255}",
            f"   max_hops = {instance.max_hops or 0}",
            f"   passive = {true(instance.passive)}",
            f"   send event to VRRP process = {'Yes' if instance.vrrp else 'No'}",
            f"   send event to checker process = {'Yes' if instance.checker else 'No'}",
        ]
        if (now := sessions.get(instance.name)) is None:
            continue
        remote = now.remote
        lines += indented(
            [
                f"local state = {now.state}",
                f"remote state = {remote.state}",
                f"local discriminator = 0x{now.discriminator:x}",
                f"remote discriminator = 0x{remote.discriminator:x}",
                f"local diag = {now.diagnostic}",
                f"remote diag = {remote.diagnostic}",
                f"remote min tx intv = {remote.min_tx} us",
                f"remote min rx intv = {remote.min_rx} us",
                f"remote detect multiplier = {remote.multiplier}",
                f"local tx intv = {now.interval or 0} us",
                f"local detection time = {now.detection_time} us",
            ],
            3,
        )
    return joined(lines)
