"""The search in SNMP tables."""

from __future__ import annotations

import re
from dataclasses import replace
from ipaddress import IPv4Address

import pytest

from pyvrrp.core.vrrp.snapshot import Cause, Stats
from pyvrrp.exporters.snmp.agentx import Oid, SearchRange
from pyvrrp.exporters.snmp.mibs.lvs import REAL_SERVER, VIRTUAL_SERVER, Service, servers
from pyvrrp.exporters.snmp.mibs.mib import END_OF_MIB_VIEW, NO_SUCH_INSTANCE, NO_SUCH_OBJECT, Table, View, integer, text
from pyvrrp.exporters.snmp.mibs.notifications import Changes
from pyvrrp.exporters.snmp.mibs.rfc import STATISTICS3, protocol_errors
from pyvrrp.exporters.snmp.mibs.source import KEEPALIVED
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.model.globals import Mail
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.net import AF_INET
from pyvrrp.observe.dumps.lvs_data import lvs_data_text
from pyvrrp.observe.layout import Rates
from tests.unit.core.lvs.helpers.samples import RS1, real_server, virtual_server
from tests.unit.observe.helpers.example_status import BACKUP, EXAMPLE_STATUS, MASTER
from tests.unit.observe.helpers.snmp_sources import change, source

ROWS = {"a": 1, "b": None, "c": 3}
COLUMNS = (text(2, "Name", lambda row: row), integer(3, "Number", ROWS.get))
VIEW = View.of([Table((9, 1), COLUMNS, {(1,): "a", (2,): "b", (10,): "c"}), Table((9, 2), COLUMNS[:1], {})])


def walk(start: Oid, end: Oid = ()) -> list[Oid]:
    found: list[Oid] = []
    while (one := VIEW.next(SearchRange(start, False, end))).value != END_OF_MIB_VIEW:
        found.append(one.name)
        start = one.name
    return found


def test_a_walk_is_sorted_by_column_and_row() -> None:
    assert walk((9,)) == [(9, 1, 2, 1), (9, 1, 2, 2), (9, 1, 2, 10), (9, 1, 3, 1), (9, 1, 3, 10)]


def test_a_range_ends_before_its_end() -> None:
    assert walk((9,), (9, 1, 2, 10)) == [(9, 1, 2, 1), (9, 1, 2, 2)]
    assert walk((9,), (9, 1, 3)) == [(9, 1, 2, 1), (9, 1, 2, 2), (9, 1, 2, 10)]


def test_the_start_may_be_included() -> None:
    assert VIEW.next(SearchRange((9, 1, 3, 1), True)).name == (9, 1, 3, 1)
    assert VIEW.next(SearchRange((9, 1, 3, 1), False)).name == (9, 1, 3, 10)


def test_one_object() -> None:
    assert VIEW.get((9, 1, 3, 10)).value.data == 3
    assert VIEW.get((9, 1, 3, 2)).value == NO_SUCH_INSTANCE
    assert VIEW.get((9, 1, 3)).value == NO_SUCH_INSTANCE
    assert VIEW.get((9, 1, 4, 1)).value == NO_SUCH_OBJECT


def test_a_sync_group_reports_each_state_although_it_has_changed_again() -> None:
    """The status is read only after a while, but the notification about the start must not be missing."""
    instances = [
        replace(
            MASTER,
            name=name,
            transitions=(change(name, at, "INIT", "BACKUP"), change(name, at + 20, "BACKUP", "MASTER")),
        )
        for name, at in (("A", 10), ("B", 11))
    ]
    state = (*KEEPALIVED, 2, 1, 1, 3)
    sent = [
        variable
        for notification in Changes().find(source(*instances))
        for variable in notification
        if variable.name == state
    ]
    assert [variable.value.data for variable in sent] == [1, 2]


def test_the_reason_of_the_last_master_stays_known() -> None:
    changes = (
        change("A", 1, "BACKUP", "MASTER", Cause.PRIORITY_ZERO),
        change("A", 2, "MASTER", "BACKUP", Cause.PREEMPTED),
    )
    row = next(iter(source(replace(BACKUP, name="A", transitions=changes)).instances))[1]
    assert next(column for column in STATISTICS3 if column.number == 2).get(row) == 1  # priority


def test_the_last_protocol_error_counts() -> None:
    first, second = (
        source(replace(MASTER, name="A", stats=Stats(**counters))).status
        for counters in ({"ip_ttl_err": 5, "chk_err": 1}, {"ip_ttl_err": 6, "chk_err": 1})
    )
    known = protocol_errors({}, None, first)
    assert known == {"A": 3}
    assert protocol_errors(known, first, first) == known
    assert protocol_errors(known, first, second) == {"A": 1}


def test_a_virtual_server_without_an_address_shows_both_granularities() -> None:
    mark = replace(virtual_server(real_server(RS1)), key=ServiceKey(AF_INET, None, None, fwmark=5))
    row = Service(mark, None, Rates(EXAMPLE_STATUS), GlobalDefs())
    columns = {column.number: column.get(row) for column in VIRTUAL_SERVER if column.number in (15, 51)}
    assert columns == {15: IPv4Address("255.255.255.255"), 51: 0xFFFFFFFF}


@pytest.mark.parametrize(
    ("mail", "quorum", "checks"),
    [
        (None, 2, 1),
        (Mail(smtp_alert=True), 1, 1),
        (Mail(smtp_alert=True, smtp_alert_checker=False), 2, 2),
    ],
)
def test_servers_show_whether_mails_are_sent_about_them(mail: Mail | None, quorum: int, checks: int) -> None:
    definitions = GlobalDefs(mail=mail)
    service = Service(virtual_server(real_server(RS1)), None, Rates(EXAMPLE_STATUS), definitions)
    (server,) = servers(service)
    found = [
        column.get(row)
        for columns, row in ((VIRTUAL_SERVER, service), (REAL_SERVER, server))
        for column in columns
        if column.name == "SmtpAlert"
    ]
    assert found == [quorum, checks]
    data = lvs_data_text(Config(global_defs=definitions, virtual_servers=(service.config,)), EXAMPLE_STATUS)
    assert re.findall("Using smtp notification = (.*)", data) == [{1: "yes", 2: "no"}[variable] for variable in found]
