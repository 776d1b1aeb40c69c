"""Removes what crashed workers have left in the kernel: addresses, routes, rules, IPVS services.

The supervisor does this in its own process, because it must also work when no new process can be started. `prepare`
imports the modules for addresses and routes in advance. Other modules are imported when they are needed.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError
from pyvrrp.kernel.process.system import SpareDescriptors
from pyvrrp.kernel.saved_settings import ANNOUNCED, DRAIN, IPVS, TABLES, saved_files
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import State
from pyvrrp.runtime.log import Log, log_refused, report_bug
from pyvrrp.runtime.options import Options
from pyvrrp.supervision.processes.orphaned_addresses import static_resources

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.resources import Resource
    from pyvrrp.kernel.devices.addresses import LinuxAddresses
    from pyvrrp.kernel.routes.routing import LinuxRouting
    from pyvrrp.model.routing import Route, Rule


class KernelCleanup:
    """Removes settings from the kernel. It logs errors, and continues with the remaining settings."""

    def __init__(self, options: Options, log: Log, spare: SpareDescriptors) -> None:
        self._log = log
        # Stands for the worker in its code that is used here.
        self._worker: Any = SimpleNamespace(log=log, state_changed=lambda: None)
        self._spare = spare
        self._addresses: LinuxAddresses | None = None
        self._routing: LinuxRouting | None = None

    def prepare(self, config: Config) -> None:
        """Import the modules for addresses and routes, and open the sockets. Later there may be no memory for it."""
        self._try(self._open_addresses)
        if any(
            not isinstance(resource, VirtualAddress)
            for resource in (*virtual_resources(config), *static_resources(config))
        ):
            self._try(self._open_routing)

    def remove_resources(self, resources: Iterable[Resource], reason: str) -> bool:
        """Remove these addresses, routes and rules, if they exist. Returns whether none is left."""
        unique = dict.fromkeys(resources)
        addresses = [resource for resource in unique if isinstance(resource, VirtualAddress)]
        routing = [resource for resource in unique if not isinstance(resource, VirtualAddress)]
        done = not routing or self._try(lambda: self._remove_routing(routing[::-1]))
        return (not addresses or self._try(lambda: self._remove_addresses(addresses, reason))) and done

    def remove_vrrp(self, configs: Collection[Config]) -> None:
        """Remove everything that a VRRP worker has set up: virtual and static addresses, routes and rules, VMACs,
        firewall rules, IPVS connection synchronisation. `configs`: the configurations that it used."""
        everything = (
            resource for config in configs for resource in (*virtual_resources(config), *static_resources(config))
        )
        self.remove_resources(everything, "the daemon has no VRRP worker that could remove it")
        self.remove_leftovers("vrrp")
        for config in configs:
            self._try(partial(self._stop_synchronisation, config))

    def remove_ipvs(self, config: Config) -> None:
        """Remove what a checkers worker has set up. Announced addresses expire."""
        self.remove_leftovers("checkers", _ipvs_namespace(config))

    def remove_leftovers(self, role: str, namespace: str | None = None) -> None:
        """Remove what dead workers of this role have saved, whatever the configuration is now. `namespace`: the
        path of the network namespace in which IPVS works; None for the present one."""
        if role == "vrrp":
            self._try(self._remove_left_resources)
            self._try(self._remove_left_devices)
        else:
            self._try(self._remove_left_services)
            self._try(partial(self._remove_left_routes, namespace))
        self.remove_tables(role)

    def remove_tables(self, role: str) -> None:
        """Remove the nftables tables of dead workers of this role, unless the running one needs them, and what the
        drains of dead daemons have left."""
        self._try(partial(_remove_left_tables, f".{role}{TABLES}"))
        if role == "vrrp":
            self._try(_remove_left_drains)

    # Addresses, routes and rules

    def _open_addresses(self) -> LinuxAddresses:
        if self._addresses is None:
            from pyvrrp.kernel.devices.addresses import LinuxAddresses

            self._addresses = LinuxAddresses()
        return self._addresses

    def _open_routing(self) -> LinuxRouting:
        if self._routing is None:
            from pyvrrp.kernel.routes.routing import LinuxRouting

            self._routing = LinuxRouting()
        return self._routing

    def _remove_routing(self, entries: list[Route | Rule]) -> bool:
        refused = self._open_routing().remove_own(entries)
        log_refused(self._log, refused)
        return not refused

    def _remove_addresses(self, addresses: list[VirtualAddress], reason: str) -> bool:
        linux = self._open_addresses()
        present = linux.present(addresses)
        refused = linux.remove(present)
        failed = {address for address, _ in refused}
        for address in present:
            if address not in failed:
                self._log(Level.WARNING, f"removed {address.interface} from {address.dev}: {reason}")
        log_refused(self._log, refused)
        return not refused

    # What workers have saved

    def _remove_left_resources(self) -> None:
        from pyvrrp.workers.vrrp.resource_record import ResourceRecord

        ResourceRecord(None, self._log).remove_leftovers(())

    def _remove_left_devices(self) -> None:
        if saved_files():
            from pyvrrp.workers.vrrp.devices import VmacDevices

            VmacDevices(self._worker, lambda name: None).stop()

    def _remove_left_services(self) -> None:
        if saved_files(suffix=IPVS):
            from pyvrrp.workers.checkers.ipvs_record import remove_left

            remove_left(self._log)

    def _remove_left_routes(self, namespace: str | None) -> None:
        if saved_files(suffix=ANNOUNCED):
            from pyvrrp.workers.checkers.announcer import LocalPackets

            LocalPackets(self._worker, namespace).close()

    def _stop_synchronisation(self, config: Config) -> None:
        from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
        from pyvrrp.workers.vrrp.ipvs_sync import IpvsSync, sync_daemon_of

        daemon = sync_daemon_of(config)
        if daemon is None or daemon.instance is None:
            return
        ipvs = LinuxIpvs(_ipvs_namespace(config))
        with suppress(KernelError):  # the kernel has no IPVS, and therefore nothing to stop
            ipvs.ready()
            follower = IpvsSync(ipvs, self._log)
            follower.configure(daemon)
            follower.state_changed(daemon.instance, State.STOP.name)

    def _try(self, step: Callable[[], object]) -> bool:
        """Run one step and log its errors, so that the next steps are run too. Returns whether it succeeded."""
        with self._spare.released():
            try:
                return step() is not False
            except KernelError as error:
                self._log(Level.ERROR, str(error))
            except Exception as error:
                report_bug(self._log, error)
        return False


def virtual_resources(config: Config) -> Iterator[Resource]:
    """The addresses, routes and rules that only a MASTER has."""
    from pyvrrp.core.vrrp.resources import wanted_resources

    return (resource for instance in config.vrrp_instances for resource in wanted_resources(instance))


def _ipvs_namespace(config: Config) -> str | None:
    """The path of the network namespace in which IPVS works; None for the present one."""
    from pyvrrp.kernel.netns import namespace_path

    defined = config.global_defs.ipvs
    return namespace_path(defined.net_namespace_ipvs if defined else None)


def _remove_left_drains() -> None:
    if saved_files(suffix=DRAIN):
        from pyvrrp.kernel.routes.drain_changes import KernelChanges

        KernelChanges().remove_left()


def _remove_left_tables(suffix: str) -> None:
    if saved_files(suffix=suffix):
        from pyvrrp.workers.nft_tables import remove_left

        remove_left(suffix)
