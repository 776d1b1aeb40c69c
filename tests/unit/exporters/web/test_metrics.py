"""The status as metrics."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

from pyvrrp.core.notes import Histogram
from pyvrrp.exporters.web.prometheus import Family, labels, render
from tests.unit.observe.helpers.example_status import WORST
from tests.unit.observe.helpers.samples import complete_text, metrics_text


def lines(*, openmetrics: bool = False) -> list[str]:
    return metrics_text(WORST, openmetrics=openmetrics).decode().splitlines()


def test_the_names_of_keepalived_exporter() -> None:
    """All metrics of the exporter, without the one for its own check scripts."""
    names = {line.split()[2] for line in lines() if line.startswith("# TYPE keepalived_")}
    counters = (
        "gratuitous_arp_delay advertisements_received advertisements_sent become_master release_master"
        " packet_length_errors advertisements_interval_errors ip_ttl_errors invalid_type_received address_list_errors"
        " authentication_invalid authentication_mismatch authentication_failure priority_zero_received"
        " priority_zero_sent"
    )
    gauges = "exporter_build_info up vrrp_state vrrp_excluded_state script_status script_state"
    assert names == {f"keepalived_{name}_total" for name in counters.split()} | {
        f"keepalived_{name}" for name in gauges.split()
    }


def test_states_of_addresses() -> None:
    found = lines()
    master = 'iname="NC-MAIN-API-PUB",intf="%s",vrid="222",ip_address="%s"'
    assert f"keepalived_vrrp_state{{{master % ('bond1', '192.0.2.10/25')}}} 2" in found
    assert f"keepalived_vrrp_excluded_state{{{master % ('eth1', '10.71.12.1/24')}}} 2" in found


def test_an_instance_with_a_device_of_its_own() -> None:
    assert WORST.vrrp is not None
    own = replace(WORST.vrrp.instances[0], vmac="vrrp.222")
    text = metrics_text(replace(WORST, vrrp=replace(WORST.vrrp, instances=(own,))), openmetrics=False).decode()
    assert 'keepalived_become_master_total{iname="NC-MAIN-API-PUB",intf="vrrp.222",vrid="222"} 1' in text


def test_the_number_of_copied_connections() -> None:
    assert 'pyvrrp_connections_copied{iname="VI_6"} 1204' in lines()


def test_two_masters_are_named() -> None:
    labels = 'iname="NC-MAIN-API-PUB",intf="bond1",vrid="222",master="192.0.2.1",other_master="192.0.2.3"'
    assert f'pyvrrp_vrrp_two_masters{{{labels},reason="password differs"}} 1' in lines()
    assert 'pyvrrp_vrrp_two_masters{iname="VI_6",intf="eth2",vrid="6"} 0' in lines()


def test_a_cut_off_director_names_its_interface_and_router() -> None:
    assert re.search(r'pyvrrp_vrrp_cut_off{iname="web",.*,interface="eth0",router="192.0.2.254"} 1', complete_text())


def test_the_two_formats_have_the_same_samples() -> None:
    plain, openmetrics = lines(), lines(openmetrics=True)
    assert openmetrics.pop() == "# EOF"
    assert [line for line in plain if line[0] != "#"] == [line for line in openmetrics if line[0] != "#"]
    assert "# TYPE keepalived_become_master_total counter" in plain
    assert "# TYPE keepalived_become_master counter" in openmetrics


def test_no_series_appears_twice() -> None:
    """Prometheus would refuse all metrics."""
    assert WORST.vrrp is not None
    twice = replace(WORST, vrrp=replace(WORST.vrrp, instances=WORST.vrrp.instances * 2))
    series = [
        line.rpartition(" ")[0]
        for line in metrics_text(twice, openmetrics=False).decode().splitlines()
        if line[0] != "#"
    ]
    assert len(series) == len(set(series))


def test_labels_are_escaped() -> None:
    family = Family("a", "Help")
    family.add(1, labels(name='a"b\\c\nd\udc80'))
    assert render([family], openmetrics=False).decode().splitlines()[2] == r'a{name="a\"b\\c\nd?"} 1'


def test_a_metric_without_samples_is_left_out() -> None:
    assert render([Family("a", "Help")], openmetrics=False) == b""


def test_a_histogram_in_seconds() -> None:
    histogram = Histogram()
    for duration in (50, 100, 700_000, 20_000_000):
        histogram.add(duration)
    family = Family("a", "Help", is_histogram=True)
    family.add_histogram(histogram.snapshot(), labels(b="c"))
    found = render([family], openmetrics=False).decode().splitlines()
    assert found[1] == "# TYPE a histogram"
    assert 'a_bucket{b="c",le="0.0001"} 2' in found
    assert 'a_bucket{b="c",le="0.5"} 2' in found
    assert 'a_bucket{b="c",le="1"} 3' in found
    assert found[-3:] == ['a_bucket{b="c",le="+Inf"} 4', 'a_sum{b="c"} 20.70015', 'a_count{b="c"} 4']


def test_the_manual_names_metrics_that_exist() -> None:
    manual = (Path(__file__).parents[4] / "docs/monitoring.md").read_text()
    names = {line.split()[2] for line in complete_text().splitlines() if line.startswith("# TYPE ")}
    named = set(re.findall(r"`((?:keepalived|pyvrrp)_\w*[a-z])`", manual))
    assert len(named) > 5
    assert named - names == {"keepalived_exporter_check_script_status"}


def test_each_metric_has_a_help_text() -> None:
    """The manual sends readers there."""
    helps = [line.split(maxsplit=3) for line in complete_text().splitlines() if line.startswith("# HELP ")]
    assert len(helps) > 40
    assert [words for words in helps if len(words) < 4] == []
