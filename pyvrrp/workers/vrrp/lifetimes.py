"""Renews the VIPs of instances with `vip_lifetime`. All other addresses are permanent.

A renewal needs the kernel's network lock, so it runs in the thread of `network_lock`. Advertisements never wait for it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import groupby
from typing import TYPE_CHECKING, Final

from pyvrrp.core.vrrp.own_addresses import DeviceAddress
from pyvrrp.core.vrrp.resources import addresses_of
from pyvrrp.errors import KernelError
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices.addresses import LinuxAddresses
from pyvrrp.kernel.devices.rtnetlink import FOREVER
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import State
from pyvrrp.time_units import HANDOVER_LIMIT, MILLISECOND, SECOND, Micros, seconds

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.machine import Machine

_BATCH: Final = 32
"""Addresses that are renewed together. A change of state waits for them: 10 ms if the device has a thousand IPv6
addresses."""
_EARLY_EXPIRY: Final = 100 * MILLISECOND
"""The kernel can remove an address 20 ms early, and a renewal must not arrive after that."""


class Lifetimes:
    """Adds addresses with the lifetime that the configuration gives them, and renews it."""

    def __init__(
        self,
        addresses: LinuxAddresses,
        machines: Callable[[], Iterable[Machine]],
        before_renewal: Callable[[], None],
    ) -> None:
        """`before_renewal` must handle expired and removed addresses, because a renewal adds a missing one again."""
        self._addresses = addresses
        self._machines = machines
        self._before_renewal = before_renewal
        self._virtual: list[VirtualAddress] = []
        self._lifetimes: dict[DeviceAddress, int] = {}
        """Seconds, for the addresses that are not permanent."""
        self._shortest: Micros = 0
        self._interval: Micros = 0
        self._renewed_at: Micros = 0
        """When the last complete round of renewals began, or when a renewal last waited for the network lock."""
        self._timer: asyncio.TimerHandle | None = None

    def configure(self, config: Config) -> None:
        """Use this configuration for `add`. An address that several instances share gets the longest lifetime."""
        instances = config.vrrp_instances
        self._virtual = [address for instance in instances for address in instance.addresses]
        found = {(address.dev, address.address): FOREVER for address in config.static_ipaddress}
        if any(instance.vip_lifetime for instance in instances):
            for instance in instances:
                for address in instance.addresses:
                    # The temporary addresses that the kernel derives from one with mngtmpaddr would expire with it.
                    lifetime = FOREVER if address.mngtmpaddr else instance.vip_lifetime or FOREVER
                    found[address.dev, address.address] = max(lifetime, found.get((address.dev, address.address), 0))
        self._lifetimes = {key: lifetime for key, lifetime in found.items() if lifetime != FOREVER}
        self._shortest = min(self._lifetimes.values(), default=0) * SECOND
        self._interval = min((instance.renewal_interval for instance in instances if instance.vip_lifetime), default=0)

    def add(self, addresses: Sequence[VirtualAddress]) -> list[tuple[VirtualAddress, KernelError]]:
        """Like `LinuxAddresses.add`."""
        if not self._lifetimes:
            return self._addresses.add(addresses)
        groups = groupby(addresses, self._lifetime)  # in order: the first address of a subnet is the primary one
        return [refusal for lifetime, group in groups for refusal in self._addresses.add(list(group), lifetime)]

    def update(self, addresses: Iterable[VirtualAddress]) -> list[tuple[VirtualAddress, KernelError]]:
        """Like `LinuxAddresses.update`."""
        return self._addresses.update({address: self._lifetime(address) for address in addresses})

    def start(self, *, handed_over: bool = False) -> None:
        """Give existing addresses the configured lifetime, and start the renewals. Call it after each `configure`.

        `handed_over`: the previous worker still runs, and may renew its own lifetimes a few more times.
        """
        was_renewing = self._timer is not None
        self.stop()
        self._renewed_at = monotonic()
        if (was_renewing or handed_over or self._lifetimes) and self._apply() and handed_over:
            self._apply_until(self._renewed_at + 3 * HANDOVER_LIMIT)
        if self._lifetimes:
            self._schedule(self._interval, self._begin_round)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def make_permanent(self) -> None:
        """Stop the renewals, and remove all lifetimes."""
        self._lifetimes = {}
        self.start()

    def expired(self) -> Collection[str]:
        """The MASTER instances whose addresses were not renewed in time."""
        if not self._lifetimes or (now := monotonic() + _EARLY_EXPIRY) < self._renewed_at + self._shortest:
            return ()
        return [
            machine.config.name
            for machine in self._machines()
            if machine.state is State.MASTER
            and (lifetime := min(map(self._lifetime, machine.config.addresses), default=FOREVER)) != FOREVER
            and now >= max(self._renewed_at, machine.instance.since) + lifetime * SECOND
        ]

    def _lifetime(self, address: VirtualAddress) -> int:
        return self._lifetimes.get((address.dev, address.address), FOREVER)

    def _apply(self) -> bool:
        """Set the lifetime of existing addresses. Returns whether one had or gets a lifetime."""
        with suppress(KernelError):
            return self._addresses.set_lifetimes({address: self._lifetime(address) for address in self._virtual})
        return True

    def _apply_until(self, end: Micros) -> None:
        def again() -> None:
            if not self.expired():
                self._apply()
            self._apply_until(end)

        if monotonic() < end:
            asyncio.get_running_loop().call_later(1, again)

    def _schedule(self, delay: Micros, call: Callable[[], None]) -> None:
        self._timer = asyncio.get_running_loop().call_later(seconds(delay), call)

    def _begin_round(self) -> None:
        due = [
            (machine, address)
            for machine in self._machines()
            for address in addresses_of(machine.present_resources)
            if self._lifetime(address) != FOREVER
        ]
        self._renew_batch(monotonic(), due)

    def _renew_batch(self, began: Micros, due: list[tuple[Machine, VirtualAddress]]) -> None:
        self._before_renewal()
        batch = {vip: self._lifetime(vip) for machine, vip in due[-_BATCH:] if vip in machine.present_resources}
        del due[-_BATCH:]
        if self.expired():  # during a handover, the instance stays MASTER although they have expired
            self._end_round(began)
        elif batch:
            self._await_batch(network_lock.Request(partial(self._addresses.renew, batch)), began, due)
        else:
            self._continue_round(began, due)

    def _await_batch(
        self, request: network_lock.Request[None], began: Micros, due: list[tuple[Machine, VirtualAddress]]
    ) -> None:
        if not request.wait():
            # The kernel needs the same lock to remove an address. This worker advertises, so nobody takes over.
            if not self.expired():
                self._renewed_at = monotonic()
            again = partial(self._await_batch, request, began, due)
            self._timer = asyncio.get_running_loop().call_later(network_lock.RETRY_SECONDS, again)
            return
        try:
            request.result()
        except KernelError:  # the next round retries
            self._end_round(began)
        else:
            self._continue_round(began, due)

    def _continue_round(self, began: Micros, due: list[tuple[Machine, VirtualAddress]]) -> None:
        if due:
            self._schedule(0, partial(self._renew_batch, began, due))
        else:
            self._renewed_at = max(began, self._renewed_at)
            self._end_round(began)

    def _end_round(self, began: Micros) -> None:
        self._schedule(max(0, began + self._interval - monotonic()), self._begin_round)
