"""What IPVS does.

tests/unit/kernel/lvs/test_ipvs_fakes.py runs each case on a real kernel, and on the fake of that part.

Add a case here before you teach a fake something new.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from errno import EEXIST, ENOENT, ERANGE, ESRCH

from pyvrrp.core.lvs.ipvs_settings import StartSync, StopSync, SyncRole
from pyvrrp.core.lvs.ipvs_table import (
    AddDestination,
    AddService,
    Destination,
    Flush,
    RemoveDestination,
    RemoveService,
    Service,
    SetDestination,
    SetService,
)
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.globals import SyncDaemon
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.model.real_server import Forwarding


@dataclass(frozen=True)
class Case:
    steps: str
    """`PACKET:STATE` is a packet of the client and the state after it. `<` marks a packet of the server. `stream`
    starts the sync daemon anew. `remove` and `return` change the real server."""
    rows: str
    counters: tuple[int, int]
    """The active and the inactive connections."""
    reports: str
    """The reports of the sync daemon, without repetitions and in alphabetical order."""
    method: Forwarding = Forwarding.DR
    timeout: int = 900
    is_persistent: bool = False
    expire_nodest: str = "0"


_OPEN = "SYN:SYN_RECV ACK:ESTABLISHED"
_NAT_OPEN = "SYN:SYN_RECV <SYN-ACK:SYN_RECV ACK:ESTABLISHED"
_NAT = Forwarding.NAT
TRAFFIC = {
    "half-open": Case("SYN:SYN_RECV", "SYN_RECV", (1, 0), ""),
    "half-open with NAT": Case("SYN:SYN_RECV <SYN-ACK:SYN_RECV", "SYN_RECV", (1, 0), "", _NAT),
    "established": Case(_OPEN, "ESTABLISHED", (1, 0), "open"),
    "established with NAT": Case(_NAT_OPEN, "ESTABLISHED", (1, 0), "open", _NAT),
    "idle since before the stream": Case(f"{_OPEN} stream", "ESTABLISHED", (1, 0), ""),
    "the client closes": Case(f"{_OPEN} FIN:FIN_WAIT", "FIN_WAIT", (0, 1), "ended open"),
    "the client closes with NAT": Case(f"{_NAT_OPEN} FIN:CLOSE_WAIT", "CLOSE_WAIT", (0, 1), "ended open", _NAT),
    "the client resets": Case(f"{_OPEN} RST:CLOSE", "CLOSE", (0, 1), "ended open"),
    "the server closes": Case(f"{_NAT_OPEN} <FIN:FIN_WAIT", "FIN_WAIT", (0, 1), "open", _NAT),
    "the server resets": Case(f"{_NAT_OPEN} <RST:CLOSE", "CLOSE", (0, 1), "open", _NAT),
    "both close": Case(f"{_NAT_OPEN} <FIN:FIN_WAIT FIN:TIME_WAIT", "TIME_WAIT", (0, 1), "ended open", _NAT),
    "UDP": Case("UDP:UDP", "UDP", (0, 1), "open"),
    "UDP with a timeout of 11 s": Case("UDP:UDP", "UDP", (0, 1), "open", timeout=11),
    "UDP with a timeout of 9 s": Case("UDP:UDP", "UDP", (0, 1), "", timeout=9),
    "TCP with a timeout of 9 s": Case(_OPEN, "ESTABLISHED", (1, 0), "", timeout=9),
    "a template": Case(_OPEN, "ESTABLISHED template", (1, 0), "open template", is_persistent=True),
    "a half-open template": Case("SYN:SYN_RECV", "SYN_RECV template", (1, 0), "template", is_persistent=True),
    "a removed server": Case(f"{_OPEN} remove", "ESTABLISHED", (0, 0), "open"),
    "a server returns": Case(f"{_OPEN} remove return", "ESTABLISHED", (1, 0), "open"),
    "expire_nodest_conn": Case(f"{_OPEN} remove", "", (0, 0), "open", expire_nodest="1"),
    "expire_nodest_conn with UDP": Case("UDP:UDP remove", "", (0, 0), "open", expire_nodest="1"),
    "expire_nodest_conn with a template": Case(
        f"{_OPEN} remove", "", (0, 0), "open template", is_persistent=True, expire_nodest="1"
    ),
}
"""The table of a master: `simulated_ipvs.Kernel`."""

COPIES = {
    "a connection": (1024, "open:21", [21]),
    "an ended connection": (1024, "open:21 ended:21 wait", []),
    "a connection changes its server": (1024, "open:21 open:22", [22]),
    "a connection changes its server after its end": (1024, "open:21 ended:21 open:22", [22]),
    "an inactive record changes no server": (1024, "open:21 inactive:22", [21]),
    "the end of an older connection": (1024, "open:22 ended:21", [22]),
    "a template keeps its server": (0, "open:21 open:22", [21]),
    "a template keeps its server right after its end": (0, "open:21 ended:21 open:22", [21]),
    "a template changes its server after its expiry": (0, "open:21 ended:21 wait open:22", [22]),
    "the end of an older template": (0, "open:22 ended:21 wait", []),
}
"""The table of a backup: `simulated_ipvs.BackupTable`. A case has the client's port, the records with their servers,
and the servers that the table has in the end. `wait` lets an ended entry expire."""

BINDINGS = {
    "a template without the port": (80, "template:7:0", False),
    "a template with the port": (80, "template:7:80", True),
    "a template for a server without a port": (0, "template:7:0", True),
    "a template keeps its port": (80, "template:7:0 template:7:80", False),
    "a template stays bound": (80, "template:7:80 template:7:0", True),
    "a connection without the mark": (80, "connection:0:80", False),
    "a connection with the mark": (80, "connection:7:80", True),
    "a connection to a server without a port": (0, "connection:7:80", True),
    "a connection to another port": (80, "connection:7:443", False),
    "a connection keeps its mark": (80, "connection:0:80 connection:7:80", False),
    "a connection stays bound": (80, "connection:7:80 connection:0:80", True),
}
"""The same table, beside a NAT pool with the mark 7. A case has the port of the pool's server, the records with their
marks and real ports, and whether the entry is bound to the server in the end."""

LISTINGS = {
    "empty": (0, 10, True),
    "one page": (3, 10, True),
    "several pages": (200, 1000, True),
    "exactly the limit": (200, 200, True),
    "beyond the limit": (200, 199, False),
}
"""/proc/net/ip_vs_conn: `connection_table.fake_connections`. A case has the number of rows, the reader's limit, and
whether the listing is complete."""

KEY = ServiceKey.of(Endpoint.parse("192.0.2.10:80"), Protocol.TCP)
_SERVICE = Service(key=KEY, scheduler="rr")
_SERVER = Destination(endpoint=Endpoint.parse("192.0.2.21:80"), forwarding=_NAT, weight=1)
_HEAVY = replace(_SERVER, weight=5)
_POOL = AddService(_SERVICE), AddDestination(KEY, _SERVER)
_REMOVE = RemoveDestination(KEY, _SERVER.endpoint)
_START, _STOP = StartSync(SyncRole.BACKUP, SyncDaemon(interface="lo")), StopSync(SyncRole.BACKUP)
OPERATIONS = {
    "add a service twice": ([*_POOL, AddService(_SERVICE)], [], [_SERVER]),
    "add a server twice": ([*_POOL, AddDestination(KEY, _HEAVY)], [], [_HEAVY]),
    "change a server": ([*_POOL, SetDestination(KEY, _HEAVY)], [], [_HEAVY]),
    "remove a server twice": ([*_POOL, _REMOVE, _REMOVE], [], []),
    "change a removed server": ([*_POOL, _REMOVE, SetDestination(KEY, _HEAVY)], [ENOENT], []),
    "a removed server returns": ([*_POOL, _REMOVE, AddDestination(KEY, _HEAVY)], [], [_HEAVY]),
    "a removed service returns": ([*_POOL, RemoveService(KEY), AddService(_SERVICE)], [], []),
    "change a missing service": ([SetService(_SERVICE), AddDestination(KEY, _SERVER)], [ESRCH, ESRCH], None),
    "remove from a missing service": ([_REMOVE, RemoveService(KEY)], [], None),
    "wrong thresholds": ([*_POOL, SetDestination(KEY, replace(_SERVER, lower_threshold=1))], [ERANGE], [_SERVER]),
    "flush": ([*_POOL, Flush()], [], None),
    "start and stop a sync daemon twice": ([_START, _START, _STOP, _STOP], [EEXIST], None),
}
"""Services and servers: `FakeIpvs`. A case has the operations, their errors, and the servers of `KEY` if it exists."""
