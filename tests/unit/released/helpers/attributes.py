"""Lists the fields of all classes that a recording may hold, and the values of its enumerations.

For a new release: `python -m tests.unit.released.helpers.attributes > tests/unit/released/COMMIT/attributes.json`.
"""

import importlib
import json
import pkgutil
from dataclasses import fields, is_dataclass
from enum import Enum
from typing import get_args, get_type_hints

import pyvrrp.model
from pyvrrp.core.bfd import messages as bfd
from pyvrrp.core.lvs import messages as lvs
from pyvrrp.core.lvs.ipvs_table import Destination, Service
from pyvrrp.core.lvs.nftables_marks import MarkTable
from pyvrrp.core.vrrp import messages as vrrp
from pyvrrp.core.vrrp.conditions import TrackerResult
from pyvrrp.core.vrrp.receiver import ReceivedAdvert, Rejected
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.model.addresses import Scope
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import ServiceFlag
from pyvrrp.model.packed_servers import RealServers
from pyvrrp.model.real_server import RealServer
from pyvrrp.model.routing import EncapType, RouteType, RuleAction
from pyvrrp.wire.bfd import ControlPacket, Diagnostic

MESSAGES = (vrrp.Event, vrrp.Action, lvs.Event, lvs.Action, bfd.Event, bfd.Action)
MEMORY = (VrrpSnapshot, TrackerResult, ReceivedAdvert, Rejected, MarkTable, Service, Destination, ControlPacket)
"""What the tables in `pyvrrp/record` refer to."""
WITHOUT_HINT = (RealServer, Diagnostic, EncapType, RuleAction, RouteType, Scope, ServiceFlag)
"""No type hint leads to these: real servers are packed, and the others are in fields of the type int."""
ROOMS = [
    importlib.import_module(f"pyvrrp.model.{module.name}") for module in pkgutil.iter_modules(pyvrrp.model.__path__)
]
NAMES = {name: member for room in ROOMS for name, member in vars(room).items() if isinstance(member, type)}
"""Some modules import these only for type hints."""


def classes():
    """Each class that a recording may hold, under its name there."""
    found, waiting = set(), [Config, *MESSAGES, *MEMORY, *WITHOUT_HINT]
    while waiting:
        hint = waiting.pop()
        waiting += get_args(hint)
        if isinstance(hint, type) and hint.__module__.startswith("pyvrrp.") and hint not in found:
            if hint is not RealServers:  # a recording has a tuple
                found.add(hint)
            waiting += [] if issubclass(hint, Enum) else get_type_hints(hint, None, NAMES).values()
            waiting += hint.__subclasses__()
    return {f"{cls.__module__}.{cls.__qualname__}".removeprefix("pyvrrp."): cls for cls in found}


def attributes(cls):
    """Fields of a dataclass; values of an enumeration; fields of a named tuple in order."""
    if issubclass(cls, Enum):
        return [member.value for member in cls]
    return sorted(field.name for field in fields(cls)) if is_dataclass(cls) else list(cls._fields)


if __name__ == "__main__":
    lines = (f"{json.dumps(name)}: {json.dumps(attributes(cls))}" for name, cls in sorted(classes().items()))
    print("{", ",\n".join(lines), "}", sep="\n")  # noqa: T201
