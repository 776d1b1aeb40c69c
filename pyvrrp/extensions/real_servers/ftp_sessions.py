"""Says whether weight 0 would break the transfers of a server's open FTP sessions, with this kernel's settings."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pyvrrp.core.lvs.failed_servers import GONE, WITHOUT_WEIGHT
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.ftp import has_persistent_transfers, has_translated_transfers

if TYPE_CHECKING:
    from pyvrrp.model.lvs import VirtualServer
    from pyvrrp.model.real_server import RealServer

_MODULE_PORTS: Final = Path("/sys/module/ip_vs_ftp/parameters/ports")
TURN_OFF: Final = "Run sysctl -w net.ipv4.vs.expire_nodest_conn=0 on each director first"


def why_transfers_fail(servers: Iterable[tuple[VirtualServer, RealServer]]) -> str | None:
    """Say in which pool a drain of these servers would refuse the transfers of open sessions."""
    causes = (_why_refused(virtual) for virtual, real in servers if real.weight and not real.drained)
    return next(filter(None, causes), None)


def transfer_warnings(virtual: VirtualServer) -> Iterator[str]:
    """Describe the harm to the FTP sessions of a server that has got weight 0 in this pool."""
    if cause := _why_refused(virtual):
        yield cause
    elif has_persistent_transfers(virtual) and _is_on(WITHOUT_WEIGHT):
        yield (
            f"{_name(virtual)} is an FTP service, and the sysctl net.ipv4.vs.expire_quiescent_template is on:"
            " the transfers of this server's open sessions go to other servers, and fail"
        )


def _why_refused(virtual: VirtualServer) -> str | None:
    if not has_translated_transfers(virtual, _read_module_ports()) or not _is_on(GONE):
        return None
    return (
        f"{_name(virtual)} is an FTP service, and the sysctl net.ipv4.vs.expire_nodest_conn is on:"
        " with weight 0, IPVS refuses the transfers of this server's open sessions"
    )


def _name(virtual: VirtualServer) -> str:
    return str(virtual.key.endpoint or virtual.key)


def _is_on(setting: str) -> bool:
    return LinuxSysctls().read(setting) not in (None, "0")


def _read_module_ports() -> set[int]:
    """The ports on which ip_vs_ftp reads sessions. There are none while it is not loaded."""
    try:
        return {int(port) for port in _MODULE_PORTS.read_text().split(",") if port.strip()}
    except OSError:
        return set()
