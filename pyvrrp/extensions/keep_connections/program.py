"""Keeps connections alive at a takeover: python -m pyvrrp.extensions.keep_connections.program

A director that is not MASTER connects to the one that is. It gets all connections, and then each change, and adds them
to its own kernel at once. So they are there before the VIPs are, and a takeover waits for nothing.
"""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError
from pyvrrp.extensions.connection_copies.backup import Backup
from pyvrrp.extensions.connection_copies.ipvs_stream import stop_stream
from pyvrrp.extensions.connection_copies.ipvs_tracker import IpvsTracker
from pyvrrp.extensions.connection_copies.master import Master, create_tracker
from pyvrrp.extensions.link.helper_settings import HelperSettings, ResetSettings, start_requirements
from pyvrrp.extensions.link.messages import Messages
from pyvrrp.extensions.link.supervisor_reports import SupervisorReports
from pyvrrp.kernel.lvs.ipvs_connections import stop_daemon
from pyvrrp.kernel.netfilter.conntrack import Conntrack
from pyvrrp.kernel.saved_settings import SYNC, UPLINK, SavedSettings
from pyvrrp.observe.codec import from_json
from pyvrrp.runtime.helper_process import become_nobody, expected_requirements, frames, log, run

if TYPE_CHECKING:
    from pyvrrp.extensions.dhcp.internet import Internet
    from pyvrrp.extensions.resets.pool_runner import PoolRunner
    from pyvrrp.extensions.resets.runner import ResetRunner


async def _main() -> None:
    supervisor = SupervisorReports()
    internet: Internet | None = None
    resets: ResetRunner | None = None
    pools: PoolRunner | None = None
    table: Conntrack | None = None
    role: Master | Backup | None = None
    tracker: IpvsTracker | None = None
    messages = Messages(supervisor.heard)
    present: HelperSettings | None = None
    saved, sync_sysctls = SavedSettings(suffix=UPLINK), SavedSettings(suffix=SYNC)
    async for frame in frames():
        settings = from_json(HelperSettings, json.loads(frame), lenient=True)  # an earlier release may have saved it
        if table is None:
            keywords = start_requirements(settings) | expected_requirements
            capabilities = ["CAP_NET_ADMIN", "CAP_NET_BIND_SERVICE"]
            try:
                if saved.adopt() or "dhcp_address" in keywords:
                    saved.keep_open()
            except KernelError as error:
                log(Level.ERROR, str(error))
            # The imports are here, because the user nobody may be unable to read the files.
            if saved.entries or "dhcp_address" in keywords:
                from pyvrrp.extensions.dhcp.internet import Internet
                from pyvrrp.extensions.dhcp.uplink import restore
            if "reset_broken_connections" in keywords:
                from pyvrrp.extensions.resets.runner import ResetRunner

                resets = ResetRunner(supervisor, messages)
            if "virtual_server" in keywords:
                from pyvrrp.extensions.resets.pool_runner import PoolRunner
            if keywords:
                capabilities.append("CAP_NET_RAW")
            with suppress(KernelError):  # the tracker reports it if it needs the file
                sync_sysctls.keep_open()
                sync_sysctls.adopt()
            become_nobody(*capabilities)
            table = Conntrack()
            stop_daemon()  # a process that was killed has left it
            stop_stream(sync_sysctls)
        messages.publish(dict(settings.messages))
        supervisor.instance = settings.instance
        if resets is not None:
            resets.configure(settings.resets)  # before the link closes, so that the next master gets the last list
        if pools is not None and settings.pools is not None and settings.is_master:
            pools.configure(settings.pools)
        elif pools is not None:
            pools.close()  # before the backup starts the sync daemon that both use
            pools = None
        before = present
        # A change of these fields must not restart the role, which would send all copies again.
        present = replace(
            settings,
            messages=(),
            held_addresses=(),
            binding_pools=(),
            pools=None,
            resets=settings.resets and ResetSettings(),
        )
        if isinstance(role, Backup) and not settings.is_master:
            role.hold(settings.held_addresses)
            role.use_pools(settings.binding_pools)
        if present == before:
            continue
        if internet is not None and internet.address != settings.dhcp_address:
            await internet.remove()
            internet = None
        if saved.entries:
            restore(saved, in_use=None if settings.dhcp_address is None else settings.dhcp_address.interface)
        if internet is None and settings.dhcp_address is not None:
            internet = Internet(settings.dhcp_address, supervisor, messages, saved)
        if internet is not None and settings.is_master:
            internet.take(settings)  # first, because clients wait for it
        copies = {} if role is None else await role.stop(taken_over=settings.is_master)
        tracker = _update_tracker(tracker, settings, sync_sysctls, copies if isinstance(role, Backup) else None)
        if internet is not None and not settings.is_master:
            await internet.release(settings)  # last, because the firewall forgets the connections of a removed address
        if not settings.is_master:
            role = Backup(
                settings, table, copies, supervisor, messages, was_master=role is not None and role.was_master
            )
            continue
        if isinstance(role, Backup) and copies:
            supervisor.event(Level.INFO, f"{len(copies):,} continue")
        role = Master(settings, table, supervisor, messages, None if isinstance(role, Master) else copies, tracker)
        del copies  # it can be large
        if pools is None and tracker is not None and settings.pools is not None:
            pools = PoolRunner(supervisor, tracker, settings.pools)
    if pools is not None:
        pools.close()
    if isinstance(role, Master):
        await role.send_last_changes()
    if internet is not None:
        await internet.remove()
        restore(saved)
    if resets is not None:
        await resets.stop()  # it waits for the next master, which needs the copies and the address before it takes over
    if role is not None:
        await role.stop(taken_over=False)
    if tracker is not None:
        tracker.close()


def _update_tracker(
    tracker: IpvsTracker | None, settings: HelperSettings, saved: SavedSettings, copies: dict[bytes, bytes] | None
) -> IpvsTracker | None:
    """A master keeps its tracker across reloads, because a large table cannot be listed again quickly."""
    if settings.is_master and settings.is_balancer:
        tracker = tracker or create_tracker(saved, copies)
        tracker.has_mixed_families = settings.has_mixed_families
        return tracker
    if tracker is not None:
        tracker.close()
    return None


if __name__ == "__main__":
    run(_main())
