"""`show`, the status page and the metrics say that a real server gets no new clients."""

from __future__ import annotations

from dataclasses import replace

from pyvrrp.core.lvs.snapshot import LvsSnapshot, RealServerSnapshot
from pyvrrp.core.lvs.virtual_server_status import pool_metrics
from pyvrrp.exporters.web.page.page import status_page
from pyvrrp.observe import view_lvs
from pyvrrp.observe.layout import MANY
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary import summarize
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.probed_site import ProbedSite, refusing
from tests.unit.core.lvs.helpers.samples import RS1, RS2, config, real_server, virtual_server
from tests.unit.observe.helpers.example_status import NOW, SERVER, SERVICE
from tests.unit.observe.helpers.samples import ALONE, metrics_text, of

WITHHELD = replace(SERVER, address="10.0.0.2:80", withheld_since=NOW - 3 * SECOND, withheld_reason="connection refused")
NOTE = "no new clients for the last 3s: connection refused"


def pool(*servers: RealServerSnapshot) -> LvsSnapshot:
    return LvsSnapshot(ipvs_ready=True, ipvs_problem=None, virtual_servers=(replace(SERVICE, real_servers=servers),))


def status(*servers: RealServerSnapshot) -> Status:
    return replace(of(ALONE), lvs=pool(*servers))


def table(*servers: RealServerSnapshot) -> str:
    lines = view_lvs.short_table(pool(*servers), NOW).lines(120)
    return " ".join("\n".join("".join(piece.text for piece in line) for line in lines).split())


def test_the_table_has_the_weight_of_the_kernel_the_cause_and_the_age() -> None:
    text = table(SERVER, WITHHELD)
    assert f"{SERVER.address} NAT 100 up" in text
    assert "10.0.0.2:80 NAT 0 up" in text
    assert text.endswith(NOTE)


def test_the_short_table_of_a_large_site_has_the_server() -> None:
    assert NOTE in table(*[SERVER] * MANY, WITHHELD)


def test_the_table_has_a_pause_of_the_probes() -> None:
    assert "probes pause for another 50s" in table(replace(SERVER, probes_paused_until=NOW + 50 * SECOND))


def test_the_summary_names_each_server_once() -> None:
    texts = [sentence.text for sentence in summarize(status(SERVER, WITHHELD, WITHHELD))]
    assert "10.0.0.2:80 accepts no connections, so it gets no new clients." in texts


def test_the_status_page_has_the_cause() -> None:
    assert NOTE.encode() in status_page(status(SERVER, WITHHELD), (), 2)


def test_the_metric_exists_only_in_a_pool_with_such_a_server() -> None:
    def samples(*servers: RealServerSnapshot) -> list[str]:
        lines = metrics_text(status(*servers), openmetrics=False).decode().splitlines()
        return [line.rpartition("=")[2] for line in lines if line.startswith("pyvrrp_real_server_withheld")]

    assert samples(SERVER) == []
    assert samples(SERVER, WITHHELD) == [f'"{SERVER.address}"}} 0', '"10.0.0.2:80"} 1']


def test_the_worker_reports_the_metric_and_no_drift() -> None:
    site = ProbedSite(config(virtual_server(real_server(RS1), real_server(RS2), redispatch=True)))
    site.run(3)
    (virtual,) = site.balancer.virtual_servers()
    assert pool_metrics(virtual, None, {}).withheld == ""
    site.ports[RS2] = refusing
    site.run(0.3)
    wanted = site.balancer.wanted()
    metrics = pool_metrics(virtual, site.kernel.dump(wanted), wanted)
    assert site.weights == [1, 0]
    assert (metrics.withheld, metrics.up, metrics.weight, metrics.differences) == ("0 1", "1 1", "1 1", 0)
