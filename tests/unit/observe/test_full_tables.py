"""What `pyvrrp show`, `pyvrrp doctor` and the metrics say about a full table of the kernel."""

from dataclasses import replace

import pytest

from pyvrrp.core.kernel_tables import CONNTRACK, NEIGHBORS, KernelTable
from pyvrrp.errors import Severity
from pyvrrp.exporters.web.prometheus import all_families, render
from pyvrrp.observe.status import Status, TableSnapshot
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.verdicts import Verdict
from pyvrrp.tools.diagnosis.host.director import full_tables
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import HOST

INSTANCE = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\nvirtual_ipaddress {\n192.0.2.10/24\n}\n}\n"


def status_with(table: KernelTable) -> Status:
    snapshot = TableSnapshot(table.name, table.entries, table.limit, table.sysctl, table.warning)
    return replace(EXAMPLE_STATUS, kernel_tables=(snapshot,))


@pytest.mark.parametrize(("entries", "words"), [(799, None), (800, "is nearly full"), (1000, "is full")])
def test_show_warns_and_names_the_sysctl(entries: int, words: str | None) -> None:
    status = status_with(KernelTable(CONNTRACK, entries, 1000))
    found = [sentence for sentence in summarize(status) if "net.netfilter.nf_conntrack_max" in sentence.text]
    assert [(words in one.text, one.verdict) for one in found] == ([(True, Verdict.WARNING)] if words else [])


def test_doctor_gives_a_notice_with_the_command() -> None:
    tables = KernelTable(CONNTRACK, 512, 512), KernelTable(NEIGHBORS[4], 10, 1024), KernelTable(NEIGHBORS[6], 900, 1024)
    found = examine(INSTANCE, replace(HOST, kernel_tables=tables), [full_tables])
    assert [problem.severity for problem in found] == 2 * [Severity.NOTICE]
    assert [problem.command.partition(" | ")[0] for problem in found] == [
        "sysctl -w net.netfilter.nf_conntrack_max=2048",
        "sysctl -w net.ipv6.neigh.default.gc_thresh3=4096 net.ipv6.neigh.default.gc_thresh2=2048",
    ]


def test_the_metrics_have_entries_and_limit() -> None:
    status = status_with(KernelTable(CONNTRACK, 400, 512))
    lines = render(all_families(status), openmetrics=False).decode().splitlines()
    own = '{table="conntrack",sysctl="net.netfilter.nf_conntrack_max"}'
    assert f"pyvrrp_kernel_table_entries{own} 400" in lines
    assert f"pyvrrp_kernel_table_limit{own} 512" in lines
