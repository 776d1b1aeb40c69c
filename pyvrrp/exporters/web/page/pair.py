"""The pair of directors on the status page: a box for each, and below them who had which address when."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from pyvrrp.core.notes import PoolState
from pyvrrp.exporters.web.page.html import Html, tag
from pyvrrp.observe.layout import Style
from pyvrrp.observe.others import OtherDirector
from pyvrrp.observe.outages import Outage
from pyvrrp.observe.status import Status
from pyvrrp.observe.timeline import OFF, AddressHistory, Ownership, StateSpan, Timeline
from pyvrrp.observe.view_timeline import OUTAGES_TITLE, describe, describe_outage, outages_by_pool
from pyvrrp.observe.view_vrrp import state_style
from pyvrrp.observe.views import local_time
from pyvrrp.time_units import Micros, format_age

_MAX_HISTORIES: Final = 8
_MAX_CHANGES: Final = 6
"""Maximum number of changes below the timeline, and of outages, newest first."""
_BADGES: Final[Mapping[str, str]] = {
    PoolState.DOWN: "outage",
    PoolState.SORRY: "sorry server",
    PoolState.FAIL_OPEN: "fail_open",
}
_WIDTH: Final = 1000
"""Units of a drawn line, which is as wide as the page allows."""
_MIN_BAR_WIDTH: Final = 4
"""In the same units. Shorter periods are drawn this wide, so that they are visible."""


def boxes(status: Status, others: Sequence[OtherDirector]) -> Html:
    """A box for this director, and for each other one a line and a box."""
    address = next((instance.source_address for instance in status.instances if instance.source_address), None) or ""
    found = [_box(status.daemon.router_id, address, [instance.state for instance in status.instances], "this director")]
    masters = {instance.second_master_address or instance.master_address for instance in status.instances}
    # A backup can also hear two masters, but its own connections say nothing about these.
    hears_second_master = any(each.is_master and each.second_master for each in status.instances)
    is_split = hears_second_master or status.unheard_masters
    for director in others:
        age = format_age(status.taken - director.since)
        if director.is_there and not is_split:
            found.append(tag("div", f"connected for {age}", class_="line good"))
        else:
            text = "they do not hear each other" if director.is_there else f"no connection for {age}"
            found.append(tag("div", text, class_="line bad"))
        heard = ["MASTER"] if director.problem and director.address in masters else []
        found.append(
            _box(director.name, director.address, [instance.state for instance in director.instances] or heard)
        )
    if not others:
        found += [tag("div", "no connection", class_="line bad"), _box("another director", "", [])]
    return tag("section", *found, class_="pair")


def _box(name: str, address: str, states: Sequence[str], note: str = "") -> Html:
    counts = Counter(states)
    found = [(state if len(counts) == 1 else f"{counts[state]} {state}", state_style(state)) for state in counts]
    badges = [
        tag("span", text, class_=f"badge {style.name.lower()}") for text, style in found or [("unknown", Style.FAINT)]
    ]
    facts = " · ".join(filter(None, (name and address, note)))
    return tag("div", tag("strong", name or address), *badges, tag("div", facts, class_="faint"), class_="director")


def time_line(timeline: Timeline) -> Html:
    """Who had the addresses and which pools had an outage, as bars, and the last changes with their causes."""
    parts: list[Html] = []
    for history in timeline.histories[:_MAX_HISTORIES]:
        parts.append(tag("h3", history.title))
        parts += [_row(name, _states(spans, timeline)) for name, spans in history.directors]
        if wrong := list(_wrong_times(history, timeline)):
            parts.append(_row("nobody, or two", wrong))
    if pools := outages_by_pool(timeline):
        parts.append(tag("h3", OUTAGES_TITLE))
        parts += [_row(title, _outage_bars(pools[title], timeline)) for title in list(pools)[:_MAX_HISTORIES]]
    times = (timeline.begin, (timeline.begin + timeline.end) // 2, timeline.end)
    axis = tag("div", *(tag("time", _minute(at)) for at in times), class_="axis")
    changes = [
        (owned, history) for history in timeline.histories for owned in history.owners if owned.begin > timeline.begin
    ]
    changes.sort(key=lambda found: -found[0].begin)
    items = [(owned.begin, _change(owned, history, timeline)) for owned, history in changes[:_MAX_CHANGES]]
    outages = sorted(timeline.outages, key=lambda outage: -outage.end)
    items += [(outage.begin, _outage(outage, timeline)) for outage in outages[:_MAX_CHANGES]]
    newest_first = (item for _, item in sorted(items, key=lambda found: -found[0]))
    title = "Who had the addresses" if timeline.histories else "Timeline"
    return tag("section", tag("h2", title), *parts, axis, tag("ol", *newest_first), class_="timeline events")


def _row(name: str, bars: Iterable[Html]) -> Html:
    picture = tag("svg", *bars, viewBox=f"0 0 {_WIDTH} 10", preserveAspectRatio="none", role="img", aria_label=name)
    return tag("div", tag("span", name), picture, class_="track")


def _states(spans: Iterable[StateSpan], timeline: Timeline) -> Iterator[Html]:
    for span in spans:
        if span.state != OFF:
            title = f"{span.state} from {local_time(span.begin)} to {local_time(span.end)}"
            yield _bar(span.begin, span.end, timeline, state_style(span.state), title)


def _wrong_times(history: AddressHistory, timeline: Timeline) -> Iterator[Html]:
    """The periods in which no director had the VIPs, or two did (split brain)."""
    for owned in history.owners:
        if len(owned.owners) != 1:
            text, style = describe(owned, history.title, is_over=owned.end < timeline.end)
            yield _bar(owned.begin, owned.end, timeline, style, f"{local_time(owned.begin)}: {text}")


def _outage_bars(outages: Iterable[Outage], timeline: Timeline) -> Iterator[Html]:
    for outage in sorted(outages, key=lambda outage: outage.state == PoolState.DOWN):  # it is drawn over the others
        text, style = describe_outage(outage, timeline)
        yield _bar(outage.begin, outage.end, timeline, style, f"{local_time(outage.begin)}: {text}")


def _outage(outage: Outage, timeline: Timeline) -> Html:
    text, style = describe_outage(outage, timeline)
    return _item(
        outage.begin, tag("span", _BADGES[outage.state], class_=f"badge {style.name.lower()}"), text, outage.causes
    )


def _item(at: Micros, badge: Html, text: str, causes: Iterable[str]) -> Html:
    reasons = (tag("div", f"because {cause}", class_="faint") for cause in causes)
    return tag("li", tag("time", local_time(at).partition(".")[0]), badge, tag("div", text, *reasons))


def _bar(begin: Micros, end: Micros, timeline: Timeline, style: Style, title: str) -> Html:
    length = max(1, timeline.end - timeline.begin)
    left, right = ((at - timeline.begin) * _WIDTH // length for at in (begin, end))
    width = max(_MIN_BAR_WIDTH, right - left)
    x = min(left, _WIDTH - width)
    return tag("rect", tag("title", title), x=str(x), width=str(width), height="10", class_=style.name.lower())


def _change(owned: Ownership, history: AddressHistory, timeline: Timeline) -> Html:
    text, style = describe(owned, history.title, is_over=owned.end < timeline.end)
    number = {0: "nobody", 1: "one director"}.get(len(owned.owners), "two directors")
    badge = tag("span", number, class_=f"badge {'good' if style is not Style.BAD else 'bad'}")
    return _item(owned.begin, badge, text, owned.causes)


def _minute(at: Micros) -> str:
    """``2026-11-23 10:42``."""
    return local_time(at)[:16]
