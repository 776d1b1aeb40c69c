"""Chooses the fields of the status that the status page may show, because the page has no login.

Numbers, flags and enumerations always pass. A text passes only if its field is listed here. List a field only if it can
never quote the arguments or the output of a script, a URL, or a line of the configuration. A director of an earlier
release can send more in the same field than this release writes.
"""

from __future__ import annotations

from dataclasses import fields, is_dataclass, replace
from enum import Enum
from typing import Any, Final, TypeVar

from pyvrrp.core.lvs.snapshot import CheckerSnapshot
from pyvrrp.core.vrrp.snapshot import Cause, InstanceSnapshot, InstanceTracker
from pyvrrp.model.tracked import Tracker
from pyvrrp.observe.daemon_snapshot import DaemonSnapshot
from pyvrrp.observe.others import OtherInstance, describe_failures

T = TypeVar("T")

HIDDEN: Final = "see pyvrrp show"
"""Replaces each other text. An empty text stays empty, so that all verdicts stay the same."""
_TABLE: Final = {
    "AddressSnapshot": "address dev",
    "AnnouncementSnapshot": "address dev reason virtual_servers",
    "BfdSnapshot": "refused problem",
    "CheckerSnapshot": "kind target",
    "ClosedPort": "instance address protocol program master",
    "CloudSnapshot": "instance address",
    "ConflictSnapshot": "instance text",
    "ConnectionsSnapshot": "instance directors problem",
    "DaemonSnapshot": "version config_file instance net_namespace router_id last_reload_result unsaved dropped",
    "Difference": "service destination wanted present",
    "DisabledIpv6": "instance address cause",
    "DrainOrder": "server virtual_server director refusal",
    "DrainSnapshot": "name peer",
    "FailedScript": "subject keyword state program result",
    "FailoverTestSnapshot": "name result reason",
    "GatewaySnapshot": "interface router detail unanswered_on",
    "GroupSnapshot": "name state members",
    "InstanceSnapshot": (
        "name state interface vmac sync_group source_address master_address master_lacks failover gives_way faults"
        " warnings lost_devices unit_checks last_reject last_reject_source last_reject_counter second_master"
        " second_master_address second_master_reason replica_checks"
    ),
    "InstanceTracker": "kind name failure",
    "InternetSnapshot": "instance device address router problem",
    "KeptResult": "kind name bindto",
    "LostPools": "instance state failover_name virtual_servers",
    "LvsSnapshot": "ipvs_problem disabled_forwarding suspended",
    "MissingForwarding": "instance sysctl gateway",
    "OtherDirector": "address name problem differences",
    "OtherInstance": "name state addresses sync_group",
    "OtherServer": "virtual_server real_server",
    "OtherUnit": "owner unit",
    "PoolTrackerSnapshot": "detail",
    "RealServerSnapshot": "address forwarding withheld_reason",
    "RemoteSnapshot": "state diagnostic",
    "ResetServer": "address reason",
    "ResetsSnapshot": "instance problem",
    "RouteSnapshot": "daemon sent problem",
    "RoutingSnapshot": "text",
    "SeenPriority": "address",
    "ServerChangeSnapshot": "server virtual_server",
    "SessionSnapshot": "name neighbor source state reason diagnostic last_reject refused",
    "Stranger": "source addresses",
    "TableSnapshot": "name sysctl warning",
    "TrackerSnapshot": "kind name state detail",
    "Transition": "instance old new peer",
    "UnitSnapshot": "owner unit text",
    "VirtualServerSnapshot": "name address protocol scheduler services silent_servers",
    "WorkerSnapshot": "role",
}
_PUBLIC: Final = {name: frozenset(words.split()) for name, words in _TABLE.items()}
"""The public fields of each class."""
_CHECKS_WITHOUT_URL: Final = frozenset(
    {"TCP_CHECK", "UDP_CHECK", "PING_CHECK", "DNS_CHECK", "SMTP_CHECK", "MISC_CHECK", "FILE_CHECK", "BFD_CHECK"}
)


def public_part(value: T) -> T:
    """Return a copy of the status, or of a part of it, in which only public fields have their texts."""
    result: T = _public(value)
    return result


def _public(value: Any) -> Any:
    if isinstance(value, tuple):
        return tuple(map(_public, value))
    if isinstance(value, str) and not isinstance(value, Enum):
        return value and HIDDEN
    if not is_dataclass(value) or isinstance(value, type):
        return value
    listed = _PUBLIC.get(type(value).__name__, frozenset())
    others = {field.name: _public(getattr(value, field.name)) for field in fields(value) if field.name not in listed}
    return replace(value, **(others | _chosen_by_kind(value)))


def _chosen_by_kind(value: object) -> dict[str, object]:
    """The fields that are public only for some kinds of an object, or that another field can stand for."""
    match value:
        case CheckerSnapshot() if value.kind in _CHECKS_WITHOUT_URL:
            return {"last_error": value.last_error, "stderr": ""}
        case CheckerSnapshot() if value.error_without_url is not None:
            return {"last_error": value.error_without_url}
        case DaemonSnapshot():
            return {"last_reload": value.last_reload_result}
        case InstanceSnapshot() if value.cause is not Cause.TRACKED_SCRIPT:
            return {"detail": value.detail}
        case InstanceTracker():
            return {"detail": "" if value.kind == Tracker.SCRIPT else value.detail}
        case OtherInstance():
            return {"problem": _obstacle(value)}
    return {}


def _obstacle(instance: OtherInstance) -> str:
    """Why an instance of another director would not take over. Only a failed script can put its output there."""
    faults = [tracker for tracker in instance.failed_trackers or () if not tracker.weight]
    if instance.problem and instance.state == "FAULT" and any(fault.kind == Tracker.SCRIPT for fault in faults):
        return f"its {describe_failures(public_part(tuple(faults)))}"
    return instance.problem
