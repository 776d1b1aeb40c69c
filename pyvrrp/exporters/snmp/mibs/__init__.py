"""The daemon's configuration and status as SNMP objects."""

from __future__ import annotations

from collections.abc import Iterator

from pyvrrp.exporters.snmp.mibs.global_objects import tables
from pyvrrp.exporters.snmp.mibs.mib import Table, View
from pyvrrp.exporters.snmp.mibs.source import Source


def view(source: Source) -> View:
    """Make the view with all enabled tables."""
    return View.of(_tables(source))


def _tables(source: Source) -> Iterator[Table]:
    # Import only the enabled tables.
    observers = source.observers
    if observers.enable_snmp_vrrp or observers.enable_snmp_checker:
        yield from tables(source)
    if observers.enable_snmp_vrrp:
        from pyvrrp.exporters.snmp.mibs import routing, vrrp

        yield from vrrp.tables(source)
        yield from routing.tables(source)
    if observers.enable_snmp_checker:
        from pyvrrp.exporters.snmp.mibs import lvs

        yield from lvs.tables(source)
    if observers.vrrp_mib:
        from pyvrrp.exporters.snmp.mibs import rfc

        yield from rfc.tables2(source)
    if observers.vrrpv3_mib:
        from pyvrrp.exporters.snmp.mibs import rfc

        yield from rfc.tables3(source)
