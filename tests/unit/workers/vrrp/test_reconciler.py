"""The requests of a reload, and their order. `tests/topology/reload/test_reconciler.py` has a real kernel."""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from types import SimpleNamespace
from typing import Any

import pytest

from pyvrrp.core.vrrp.resources import identity
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.routing import Route
from pyvrrp.workers.vrrp.reconciler import Audit, Reconciler, ambiguous
from tests.waiting import eventually

VIP = VirtualAddress(interface=ip_interface("192.0.2.10/24"), dev="eth0")
VIP6 = VirtualAddress(interface=ip_interface("2001:db8::10/64"), dev="eth0")
ROUTE = Route(destination=ip_interface("10.9.0.0/16"), via=ip_address("192.0.2.7"), dev="eth0")
RESOURCES: dict[str, Any] = {
    "vip": VIP,
    "labeled": replace(VIP, label="eth0:1"),
    "narrow": replace(VIP, interface=ip_interface("192.0.2.10/25")),
    "moved": replace(VIP, dev="eth1"),
    "vip6": VIP6,
    "flagged6": replace(VIP6, noprefixroute=True),
    "narrow6": replace(VIP6, interface=ip_interface("2001:db8::10/80")),
    "route": ROUTE,
    "rival": replace(ROUTE, metric=5),
    "direct": replace(ROUTE, via=None),
    "sourced": replace(ROUTE, src=VIP.address),
    "sourced6": Route(destination=ip_interface("2001:db8:9::/64"), dev="eth0", src=VIP6.address),
    "no_dev": replace(ROUTE, dev=None),
    "link": Route(destination=ip_interface("192.0.2.7/32"), dev="eth1"),
}
NAMES = {resource: name for name, resource in RESOURCES.items()}


def resources(names: str) -> list[Any]:
    return [RESOURCES[name] for name in names.split()]


def reload(
    old: str, new: str, refusals: Iterable[str] = (), *, is_repair: bool = False, error: int = errno.EINVAL
) -> str:
    """Returns the requests, and what has failed. The kernel has `old`, and refuses each of `refusals` once."""
    calls, refusing = list[str](), list(refusals)
    before, after = resources(old), resources(new)

    def request(verb: str) -> Callable[..., Any]:
        def call(some: Any, unwanted: Any = ()) -> Any:
            names = [NAMES.get(resource, "placeholder") for resource in some] + [
                f"-{NAMES[resource]}" for resource in unwanted
            ]
            calls.append(text := " ".join((verb, *names)))
            if text not in refusing:
                return []
            refusing.remove(text)
            return [(resource, kernel_error(error, verb)) for resource in some]

        return call

    present = {identity(resource): resource for resource in before}
    kernel: Any = SimpleNamespace(
        **{verb: request(verb.partition("_")[0]) for verb in ("add", "update", "remove", "remove_only", "remove_own")},
        reconcile=request("reconcile"),
        follow_gateways=lambda routes, _: request("follow")(routes),
        compare=lambda addresses, _: [(address, present.get(identity(address))) for address in addresses],
    )
    reconciler = Reconciler(kernel, kernel, lambda: kernel, lambda _: calls.append("record"))
    added, removed = (
        [resource for resource in after if resource not in before],
        [resource for resource in before if resource not in after],
    )
    failures = reconciler.apply(added, [] if is_repair else removed, after, is_repair=is_repair)
    return ", ".join((*calls, *(f"FAILED {NAMES[resource]}" for resource, _ in failures)))


EXCHANGE = "record, add placeholder, remove vip, add labeled, remove placeholder, record"


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("vip route", "vip route", ""),
        ("", "vip route", "add vip, reconcile route"),
        ("vip route", "", "remove route, remove vip"),
        ("vip route", "narrow route", "add narrow, remove vip, add narrow"),
        ("vip route", "labeled route", EXCHANGE),
        ("vip6 sourced6", "flagged6 sourced6", "update flagged6"),
        # The kernel drops a route with its source address.
        ("vip sourced", "labeled sourced", f"{EXCHANGE}, reconcile sourced"),
        ("vip sourced rival", "narrow sourced rival", "add narrow, remove vip, add narrow, reconcile sourced rival"),
        ("vip6 sourced6", "narrow6 sourced6", "remove vip6, add narrow6, reconcile sourced6"),
        # A removal can match a similar entry.
        ("route", "rival", "reconcile rival -route"),
        ("route rival", "rival", "reconcile rival -route, reconcile rival -route"),
        ("route rival", "", "reconcile -route -rival, reconcile -route -rival"),
        # A gateway may be on another device now.
        ("vip no_dev", "moved no_dev", "add moved, remove vip, add moved, follow no_dev"),
        ("no_dev", "link no_dev", "reconcile link, follow no_dev"),
        ("link no_dev", "no_dev", "remove link, follow no_dev"),
        ("no_dev", "vip6 no_dev", "add vip6"),
    ],
)
def test_edit(old: str, new: str, expected: str) -> None:
    assert reload(old, new) == expected


@pytest.mark.parametrize(
    ("old", "new", "refusals", "expected"),
    [
        ("vip", "route", ["reconcile route"], "reconcile route, remove vip, reconcile route"),
        ("", "route", ["reconcile route"] * 2, "reconcile route, reconcile route, FAILED route"),
        ("", "vip", ["add vip"] * 2, "add vip, add vip, FAILED vip"),
        ("vip route", "", ["remove route", "remove vip"], "remove route, remove vip, FAILED route, FAILED vip"),
    ],
)
def test_only_the_last_refusal_counts(old: str, new: str, refusals: list[str], expected: str) -> None:
    assert reload(old, new, refusals) == expected


@pytest.mark.parametrize(
    ("kernel", "wanted", "expected"),
    [
        ("", "vip", "add vip"),
        ("vip", "labeled", EXCHANGE),
        ("vip", "vip labeled", ""),  # two instances share it
        ("vip6", "flagged6", "update flagged6"),
        ("", "no_dev", "reconcile no_dev, follow no_dev"),
    ],
)
def test_repair(kernel: str, wanted: str, expected: str) -> None:
    assert reload(kernel, wanted, is_repair=True) == expected


def test_an_address_that_has_gone_already_counts_as_removed() -> None:
    assert reload("vip", "", ["remove vip"], error=errno.EADDRNOTAVAIL) == "remove vip"


def test_an_edited_ipv6_address_is_updated_although_it_looks_right() -> None:
    """The comparison with the kernel cannot see each edit, because lifetimes count down."""
    new, updated = resources("flagged6"), list[object]()
    kernel: Any = SimpleNamespace(compare=lambda *_: [(new[0], new[0])], update=lambda some: updated.extend(some) or [])
    Reconciler(kernel, kernel, lambda: kernel, print).apply(new, [VIP6], new, is_repair=False)
    assert updated == new


def test_different_routes_to_one_destination_are_ambiguous() -> None:
    assert ambiguous(resources("route direct link link")) == set(resources("route direct"))


async def test_an_audit_waits_for_deadlines_and_accepts_any_version_of_a_shared_address() -> None:
    routes = [replace(ROUTE, metric=number) for number in range(250)]
    addresses: Any = SimpleNamespace(compare=lambda some: ((address, VIP) for address in some))
    routing: Any = SimpleNamespace(compare=lambda some, **_: ((route, route != routes[-1]) for route in some))
    deadlines, repaired = [False, False, True, False, True], list[object]()
    audit = Audit(addresses, lambda: routing, deadlines.pop, repaired.append, print)
    audit.start([*resources("vip labeled"), *routes])
    assert audit.is_running
    await eventually(lambda: not audit.is_running)
    assert (repaired, deadlines) == ([{routes[-1]}], [])
