"""Records what a checkers worker has put into IPVS.

The next worker removes what it does not need. It finds the record after a crash, after a restart, and if all processes
were killed, whatever was changed in the configuration meanwhile. The file is one of `kernel.saved_settings`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from pyvrrp.core.lvs.drift import service_key, service_name
from pyvrrp.core.lvs.ipvs_settings import SetTimeouts, StartSync, StopSync, SyncRole, timeouts_of
from pyvrrp.core.lvs.ipvs_table import AddService, Operation, RemoveService
from pyvrrp.core.lvs.messages import LeftInIpvs
from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.saved_settings import IPVS, SavedSettings, saved_files
from pyvrrp.model.globals import IpvsTimeouts
from pyvrrp.runtime.log import log_refused

SUFFIX: Final = IPVS
"""The end of the names of the files."""
_TIMEOUTS: Final = "timeouts"
_SYNC: Final = "synchronisation"


class IpvsRecord:
    """`place`: path of the network namespace in which IPVS works; None for the present one."""

    def __init__(
        self, log: Callable[[Level, str], None], place: str | None = None, saved: SavedSettings | None = None
    ) -> None:
        self._log = log
        self._place = place or ""
        self._saved = saved or SavedSettings(suffix=SUFFIX)
        self._names: set[str] = set()
        self._problem: str | None = None

    def adopt(self) -> LeftInIpvs:
        """What earlier workers have left. Removes at once what is in another network namespace."""
        places: defaultdict[str, dict[str, str]] = defaultdict(dict)
        try:
            for name, value in self._saved.adopt().items():
                place, _, rest = value.partition(" ")
                places[place][name] = rest
                self._names.add(name)
        except KernelError as error:
            self._report(error)
        here = places.pop(self._place, {})
        for place, entries in places.items():
            self.remove(_left(entries), place)
        return _left(here)

    def remove(self, left: LeftInIpvs, place: str | None = None) -> None:
        """Remove what earlier workers have left, by default in the present network namespace."""
        operations: list[Operation] = [RemoveService(key) for key in left.services]
        if left.former_timeouts is not None:
            operations.append(SetTimeouts(left.former_timeouts))
        if left.synchronised:
            operations += [StopSync(role) for role in SyncRole]
        try:
            ipvs = LinuxIpvs(place)
            ipvs.ready()
            log_refused(self._log, ipvs.apply(operations))
        except KernelError as error:  # the namespace or IPVS has gone, with everything in it
            self._log(Level.INFO, f"Nothing to remove from IPVS: {error}")
        self._update({}, [*map(service_name, left.services), _TIMEOUTS, _SYNC])

    def add(self, operations: Iterable[Operation], former: IpvsTimeouts | None) -> None:
        """Record what these operations change, before they are performed. `former`: the timeouts before the first
        change."""
        entries: dict[str, str] = {}
        for operation in operations:
            match operation:
                case AddService(service):
                    entries[service_name(service.key)] = ""
                case SetTimeouts() if former is not None:
                    entries[_TIMEOUTS] = f" {former.tcp} {former.tcpfin} {former.udp}"
                case StartSync():
                    entries[_SYNC] = ""
        self._update(entries)

    def keep(self, services: Iterable[str], *, timeouts: bool, sync: bool) -> None:
        """Record these services, and forget all others. `timeouts`, `sync`: whether these settings are changed."""
        wanted = dict.fromkeys(services, "")
        settings = {name for name, used in ((_TIMEOUTS, timeouts), (_SYNC, sync)) if used}
        self._update(wanted, self._names - wanted.keys() - settings)

    def _update(self, entries: Mapping[str, str], gone: Iterable[str] = ()) -> None:
        new = {name: f"{self._place}{value}" for name, value in entries.items() if name not in self._names}
        gone = set(gone)
        self._names = (self._names | new.keys()) - gone
        try:
            self._saved.update({**new, **dict.fromkeys(gone)})
        except KernelError as error:
            self._report(error)

    def _report(self, error: KernelError) -> None:
        if str(error) != self._problem:
            self._problem = str(error)
            self._log(Level.ERROR, f"{error}. If the daemon is killed, its services may stay in IPVS")


def remove_left(log: Callable[[Level, str], None]) -> None:
    """Remove what earlier workers have left. For a daemon without a checkers worker."""
    if saved_files(suffix=SUFFIX):
        record = IpvsRecord(log)
        record.remove(record.adopt())


def _left(entries: Mapping[str, str]) -> LeftInIpvs:
    timeouts = entries.get(_TIMEOUTS)
    return LeftInIpvs(
        services=tuple(service_key(name) for name in entries if name not in (_TIMEOUTS, _SYNC)),
        former_timeouts=None if timeouts is None else timeouts_of(map(int, timeouts.split())),
        synchronised=_SYNC in entries,
    )
