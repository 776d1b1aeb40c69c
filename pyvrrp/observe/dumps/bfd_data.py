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
    for one in config.bfd_instances:
        lines += [
            f" BFD Instance = {one.name}",
            f"   Neighbor IP = {one.neighbor_ip}",
            *([] if one.source_ip is None else [f"   Source IP = {one.source_ip}"]),
            f"   Required min RX interval = {one.min_rx} us",
            f"   Desired min TX interval = {one.min_tx} us",
            f"   Desired idle TX interval = {one.idle_tx} us",
            f"   Detection multiplier = {one.multiplier}",
            f"   TTL = {one.ttl or 255}",
            f"   max_hops = {one.max_hops or 0}",
            f"   passive = {true(one.passive)}",
            f"   send event to VRRP process = {'Yes' if one.vrrp else 'No'}",
            f"   send event to checker process = {'Yes' if one.checker else 'No'}",
        ]
        if (now := sessions.get(one.name)) is None:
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
