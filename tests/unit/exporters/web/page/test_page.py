"""The status page as text. `tests/unit/exporters/web/test_web_page.py` opens it in a browser."""

from __future__ import annotations

import re
import subprocess
import sys
from dataclasses import replace

import pytest

from pyvrrp.exporters.web.page.page import Html, status_page, tag
from pyvrrp.observe.events import Event
from pyvrrp.observe.timeline import HERE, make_timeline
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import DEAD, EPOCH, EXAMPLE_STATUS, OTHER, PAIR, SERVER, WORST
from tests.unit.observe.helpers.samples import change, pool_change

EVENTS = (
    Event(
        at=EPOCH,
        kind="tracker",
        subject="fit",
        text="script fails",
        causes=("the script ended with exit status 3",),
        state="fails",
    ),
    Event(at=EPOCH + SECOND, kind="state", subject="web", text="MASTER to BACKUP", state="BACKUP", times=7),
    Event(at=EPOCH + 2 * SECOND, kind="daemon", subject="", text="pyvrrpd stops"),
)


def page() -> str:
    return status_page(WORST, EVENTS, 2).decode()


def test_text_is_escaped_and_html_is_not() -> None:
    made = tag("p", "<b>&", Html("<br>"), "\N{RIGHT-TO-LEFT OVERRIDE}\x1b", data_x='"', class_="a")
    assert made == '<p data-x="&quot;" class="a">&lt;b&gt;&amp;<br>\\u202e\\x1b</p>'


def test_it_has_all_that_pyvrrp_show_has() -> None:
    text = re.sub("<[^>]*>", "", page())
    for part in (
        "1 MASTER",
        "no load balancing",
        "1 with two masters",
        "No load balancing: this kernel has no IPVS",
        "192.0.2.3 advertise, and neither yields: password differs",
        "track_script chk_nginx",
        "TCP_CHECK 10.71.12.76:15000: connect timed out",
        "upstream-router",
        "BFD: listen on UDP port 4784: Address already in use",
    ):
        assert part in text


def test_events_come_newest_first() -> None:
    text = page()
    times = re.findall("<time>(.*?)</time>", text)
    assert len(times) == 3
    assert times == sorted(times, reverse=True)
    assert '<span class="badge bad">fails</span><strong>fit</strong>' in text
    assert "because the script ended with exit status 3" in text
    assert '<span class="badge calm">BACKUP</span>' in text
    assert "MASTER to BACKUP (the last of 7 similar events)" in text


def test_the_pair_comes_first() -> None:
    line = make_timeline({HERE: [change(1, "MASTER")], "192.0.2.2": [change(1, "BACKUP")]}, EPOCH, EPOCH + 9 * SECOND)
    text = status_page(PAIR, EVENTS, 2, line).decode()
    parts = [
        "would take over",
        'class="pair"',
        "director2",
        'class="line good"',
        "Who had the addresses",
        "<rect",
        "<table",
    ]
    assert sorted(parts, key=text.index) == [*parts[:2], *parts[3:4], *parts[2:3], *parts[4:]]
    for broken in (replace(OTHER, is_there=False, instances=()), None):
        others = () if broken is None else (broken,)
        text = status_page(replace(PAIR, other_directors=others), EVENTS, 2).decode()
        assert 'class="line bad">no connection' in text
    third = status_page(replace(PAIR, other_directors=(OTHER, OTHER)), EVENTS, 2).decode()
    assert third.count('class="line good">connected for ') == 2
    assert 'class="pair"' not in status_page(EXAMPLE_STATUS, EVENTS, 2, line).decode()


def test_a_long_table_shows_what_has_failed() -> None:
    assert WORST.lvs is not None
    service = WORST.lvs.virtual_servers[0]
    many = replace(service, real_servers=(SERVER,) * 5000 + (replace(DEAD, address="192.0.2.99:80"),))
    status = replace(WORST, lvs=replace(WORST.lvs, virtual_servers=(many,)))
    text = status_page(status, (), 2).decode()
    assert "192.0.2.99:80" in text
    assert "more rows; all of them: pyvrrp show lvs" in text
    assert len(text) < 20_000


def test_the_answer_comes_first() -> None:
    text = status_page(EXAMPLE_STATUS, (), 2).decode()
    assert (
        '<h1 class="warn">director1</h1><p class="answer good">This machine has 192.0.2.10 and 10.71.12.1.</p>' in text
    )
    assert "<title>director1: 1 MASTER, 1/2 servers up</title>" in text


def test_without_ipvs_title_and_badges_are_red() -> None:
    assert EXAMPLE_STATUS.lvs is not None
    service = replace(EXAMPLE_STATUS.lvs.virtual_servers[0], real_servers=(SERVER,))
    well = replace(EXAMPLE_STATUS, lvs=replace(EXAMPLE_STATUS.lvs, virtual_servers=(service,)))
    assert 'class="bad"' not in status_page(well, (), 2).decode()
    text = status_page(replace(well, lvs=replace(well.lvs, ipvs_problem="no IPVS")), (), 2).decode()
    assert "<title>director1: 1 MASTER, no load balancing</title>" in text
    assert '<h1 class="bad">' in text
    assert '<li class="bad"><strong>no</strong> load balancing</li>' in text
    assert '<span class="bad">1/1 up</span>' in text
    assert "servers up" not in text


def test_a_worker_without_an_answer_is_in_the_title() -> None:
    text = status_page(replace(EXAMPLE_STATUS, vrrp=None), (), 2).decode()
    assert "<title>director1: no answer from vrrp, 1/2 servers up</title>" in text


def test_without_a_daemon() -> None:
    text = status_page(None, (), 2).decode()
    assert "The daemon does not answer" in text
    assert "<title>pyvrrp: no answer</title>" in text


@pytest.mark.slow
def test_the_page_loads_nothing_when_it_is_made() -> None:
    """The process has no rights then, and Python's library may be readable by root only."""
    program = """
import sys
from dataclasses import replace
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.exporters.web.page.page import status_page
from tests.unit.observe.helpers.example_status import MASTER, WORST
from tests.unit.exporters.web.page.test_page import EVENTS
name = "web\\N{NO-BREAK SPACE}\\x1bmain\\N{RIGHT-TO-LEFT OVERRIDE}\\udc80"
status = replace(WORST, vrrp=VrrpSnapshot(instances=(replace(MASTER, name=name),)))
sys.path[:], sys.meta_path[:], before = [], [], set(sys.modules)
text = status_page(status, EVENTS, 2).decode()
assert "web\\\\xa0\\\\x1bmain\\\\u202e\\\\udc80" in text
assert set(sys.modules) == before
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("has_link", [True, False])
def test_an_outage_of_a_pool_is_shown_also_without_keep_connections(*, has_link: bool) -> None:
    status = replace(EXAMPLE_STATUS, other_directors=(OTHER,) if has_link else None)

    def text(*events: Event) -> str:
        timeline = make_timeline({HERE: [change(1, "MASTER"), *events]}, EPOCH, EPOCH + 100 * SECOND)
        return status_page(status, (), 2, timeline).decode()

    found = text(pool_change(20, "DOWN"), pool_change(44, "UP"))
    assert "<div>TCP 192.0.2.10:80 served nobody for 24 s, on this machine" in found
    assert 'x="200" width="240" height="10" class="bad"' in found
    assert ("Who had the addresses" in text()) is has_link
