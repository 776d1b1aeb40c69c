import math
from collections.abc import Iterable, Mapping
from typing import Any

from pyvrrp.core.lvs.ipvs_table import Destination, Dump, Service
from pyvrrp.kernel import ipvs_messages as ip_vs
from pyvrrp.kernel.ipvs import LinuxIpvs, _inner
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.net import Address
from pyvrrp.released.adapters import old_form_of

_dump = LinuxIpvs.dump


@old_form_of(LinuxIpvs.dump, when=lambda keys, **_: not isinstance(keys, Mapping))
def _dump_keys(self: LinuxIpvs, keys: Iterable[ServiceKey]) -> Dump:
    nothing_expected: Any = None, {}
    return _dump(self, dict.fromkeys(keys, nothing_expected))


class Decoder:
    """Decodes the kernel's answers about services and destinations."""

    def __init__(self) -> None:
        self._seen: set[Service | Destination | None] = set()

    def __len__(self) -> int:
        return len(self._seen)

    def forget(self) -> None:
        self._seen.clear()

    def service(self, body: bytes) -> Service | None:
        state = ip_vs.decode_service(_inner(body, ip_vs.SERVICE))
        self._seen.add(service := None if state is None else state.service)
        return service

    def destination(self, body: bytes, service_family: int) -> Destination:
        self._seen.add(destination := ip_vs.decode_destination(_inner(body, ip_vs.DEST), service_family).destination)
        return destination


def connection_states(virtual: Endpoint) -> list[str]:
    """The states of all TCP connections to a virtual server, such as ESTABLISHED."""
    from pyvrrp.kernel.ipvs_clients import spell
    from pyvrrp.kernel.ipvs_listing import read_connections

    try:
        lines = read_connections(max_rows=math.inf, max_seconds=math.inf).lines
    except OSError:
        return []
    rows = (line.decode().split() for line in lines if line.startswith(b"TCP"))
    return [row[7] for row in rows if row[3:5] == [spell(virtual.address), f"{virtual.port:04X}"]]


def half_open_connections() -> dict[tuple[Endpoint, Address], int]:
    """The number of clients that wait, by virtual and real server."""
    from pyvrrp.kernel.ipvs_clients import read_client_table

    return read_client_table().half_open()
