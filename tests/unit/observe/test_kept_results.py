"""What `pyvrrp show`, the plugin and the metrics say about checks that only keep their last results."""

from dataclasses import replace

from pyvrrp.core.kept_results import KeptResult
from pyvrrp.exporters.web.prometheus import all_families, render
from pyvrrp.observe.selection import select_named
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.verdicts import Verdict
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, MASTER

FULL = "the table is full"
SERVER = EXAMPLE_STATUS.lvs.virtual_servers[0].real_servers[0].address
SCRIPT = KeptResult(kind="vrrp_script", name="web", cause=FULL, since=EXAMPLE_STATUS.taken - 30 * SECOND)
CHECK = replace(SCRIPT, kind="TCP_CHECK", name=SERVER, since=EXAMPLE_STATUS.taken - 5 * SECOND)


def status_with(*checks: KeptResult, scripts: tuple[KeptResult, ...] = (), state: str = "MASTER") -> Status:
    vrrp = replace(EXAMPLE_STATUS.vrrp, instances=(replace(MASTER, state=state),), kept_results=scripts)
    return replace(EXAMPLE_STATUS, vrrp=vrrp, lvs=replace(EXAMPLE_STATUS.lvs, kept_results=checks))


def warnings(status: Status) -> list[str]:
    found = [sentence for sentence in summarize(status) if "got no result" in sentence.text]
    assert all(sentence.verdict is Verdict.WARNING for sentence in found)
    return [sentence.text.removesuffix(" The last result counts, even if the service is dead.") for sentence in found]


def metrics(status: Status) -> list[str]:
    lines = render(all_families(status), openmetrics=False).decode().splitlines()
    return [line for line in lines if line.startswith("pyvrrp_check_result_kept")]


def test_each_cause_has_one_sentence() -> None:
    assert warnings(status_with()) == []
    assert warnings(status_with(CHECK, replace(CHECK, kind="HTTP_GET", cause="no port"), scripts=(SCRIPT,))) == [
        f"The script web and the TCP_CHECK of {SERVER} got no result in the last 30s: the table is full.",
        f"The HTTP_GET of {SERVER} got no result in the last 5s: no port.",
    ]


def test_many_checks_make_a_short_sentence() -> None:
    (text,) = warnings(status_with(*(replace(CHECK, name=f"10.0.0.{number}:80") for number in range(100))))
    assert text.endswith("of 10.0.0.2:80 and other checks got no result in the last 5s: the table is full.")


def test_the_metric_names_the_cause() -> None:
    expected = 'pyvrrp_check_result_kept{kind="vrrp_script",name="web",cause="the table is full"} 1'
    assert metrics(status_with(scripts=(SCRIPT,))) == [expected]


def test_a_backup_cannot_check_from_the_vip() -> None:
    from_vip = replace(CHECK, bindto=MASTER.addresses[0].address.partition("/")[0])
    for report in (warnings, metrics):
        assert report(status_with(from_vip, state="BACKUP")) == []
        assert len(report(status_with(from_vip))) == 1
        assert len(report(status_with(replace(CHECK, bindto="198.18.0.1"), state="BACKUP"))) == 1


def test_show_with_a_name_has_only_its_checks() -> None:
    status = select_named(status_with(CHECK, replace(CHECK, name="198.18.0.1:80"), scripts=(SCRIPT,)), SERVER)
    assert (status.vrrp.kept_results, status.lvs.kept_results) == ((), (CHECK,))
