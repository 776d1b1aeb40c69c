"""Shows the events of the lab: as live tables on a terminal, otherwise as lines of text."""

from __future__ import annotations

import re
import sys
from collections import deque
from typing import Any, Protocol, TextIO

from rich.console import Console, Group, RenderableType
from rich.live import Live
from rich.panel import Panel
from rich.table import Table
from rich.text import Text

RATE = 20
BIN = 0.5
"""Seconds of one column of the sparkline."""
IN_A_ROW = 2
"""Number of directors side by side."""
BARS = " ▁▂▃▄▅▆▇█"
STATE_STYLES = {"MASTER": "bold green", "BACKUP": "cyan", "starting": "yellow"}
"""Others are bold red."""

Event = dict[str, Any]

_STAMP = re.compile(r"^\w{3} \w{3} +\d+ [\d:]+ \d{4}: ")
_TELLING = re.compile(
    r"Entering \w+ STATE|(Removing|Adding) service|Announcing|Withdrawing"
    r"|failed|timeout|priority 0|sent 0|quorum|error|refused|cannot|can serve",
    re.IGNORECASE,
)


def important(line: str) -> str | None:
    """The log line without its time if it is important, otherwise None."""
    return _STAMP.sub("", line) if _TELLING.search(line) else None


class View(Protocol):
    def show(self, event: Event) -> None: ...
    def close(self) -> None: ...


class PlainView:
    """One line for each event, for files, pipes and CI."""

    def __init__(self, output: TextIO) -> None:
        self.output = output
        self.holders: list[str] | None = None

    def show(self, event: Event) -> None:
        match event["event"]:
            case "act":
                self.line(event, f"▶ {event['title']}")
            case "done":
                self.line(event, f"{mark(event['ok'])} {event['text']}")
            case "log" if text := important(event["line"]):
                self.line(event, f"    {event['host']}: {text}")
            case "state":
                directors = event["directors"].items()
                holders = [host for host, director in directors if director.get("used", director["vip"])]
                if holders != self.holders:
                    many = any("used" in director for _, director in directors)
                    text = "the router uses" if many else "the VIP is on"
                    self.line(event, f"    {text} {' and '.join(holders) or 'nobody'}")
                    self.holders = holders

            case "hint":
                for line in event["lines"]:
                    self.line(event, line)

    def line(self, event: Event, text: str) -> None:
        print(f"{event['at']:6.1f}  {text}", file=self.output, flush=True)

    def close(self) -> None:
        pass


class LiveView:
    """The lab on one screen of at least 80 columns and 24 lines."""

    def __init__(self, console: Console, title: str) -> None:
        self.title = title
        self.messages: deque[Text] = deque(maxlen=200)
        self.current: Text | None = None
        self.state: Event = {"at": 0.0, "directors": {}, "client": {"sent": 0, "answered": 0, "lost": 0, "by": {}}}
        self.bins: dict[int, list[int]] = {}
        """Number of answered and of lost connections, for each half second since the start of the client."""
        self.screen = console.height >= 20
        self.live = Live(console=console, screen=self.screen, auto_refresh=False, transient=not self.screen)
        self.console = console
        self.live.start()
        self.draw()

    def close(self) -> None:
        self.live.stop()

    def show(self, event: Event) -> None:
        match event["event"]:
            case "act":
                self.current = Text.assemble(("▶ ", "yellow"), (event["title"], "bold yellow"))
            case "done":
                self.current = None
                self.messages.append(Text.assemble(result_mark(event["ok"]), " ", event["text"]))
            case "log" if text := important(event["line"]):
                self.messages.append(Text(f"    {event['host']}: {text}", style="dim"))
            case "state":
                self.count(event)
                self.state = event
            case "hint":
                self.messages.extend(Text(line, style="bold") for line in event["lines"])
            case "interrupted":
                self.messages.append(Text("interrupted: removing everything …", style="bold yellow"))
            case _:
                return
        self.draw()

    def count(self, event: Event) -> None:
        before, now = self.state["client"], event["client"]
        if not now["sent"]:
            return
        bin_ = self.bins.setdefault(int(event["at"] / BIN), [0, 0])
        bin_[0] += now["answered"] - before["answered"]
        bin_[1] += now["lost"] - before["lost"]

    # ---- drawing

    def draw(self) -> None:
        directors = Table.grid(expand=True)
        panels = [director_panel(host, director) for host, director in self.state["directors"].items()]
        for _ in panels[:IN_A_ROW]:
            directors.add_column(ratio=1)
        for first in range(0, len(panels), IN_A_ROW):
            directors.add_row(*panels[first : first + IN_A_ROW])
        height = sum(panel.height or 0 for panel in panels[::IN_A_ROW])
        head = Text(f" {self.title}", style="bold", no_wrap=True, overflow="ellipsis")
        head.append(f"   {self.state['at']:.0f} s", style="dim")
        room = max(3, self.console.height - 1 - height - 4 - 2)
        lines = [*self.messages, *([self.current] if self.current else [])][-room:]
        lines += [Text("")] * (room - len(lines) if self.screen else 0)
        for line in lines:
            line.no_wrap, line.overflow = True, "ellipsis"
        messages = Panel(Group(*lines), title="events", title_align="left", border_style="dim")
        self.live.update(Group(head, directors, self.client_panel(), messages), refresh=True)

    def client_panel(self) -> Panel:
        client = self.state["client"]
        width = self.console.width - 4
        answers = ", ".join(f"{name} {count}" for name, count in sorted(client["by"].items()))
        now = int(self.state["at"] / BIN)
        recent = [self.bins.get(n, [0, 0])[0] for n in (now - 2, now - 1)]
        text = f"{sum(recent) / (2 * BIN):.0f} answers/s   sent {client['sent']}"
        text += f"   answered {client['answered']} ({answers or 'nobody yet'})   lost {client['lost']}"
        line = Text(text, no_wrap=True, overflow="ellipsis")
        return Panel(
            Group(self.sparkline(width, now), line),
            title=f"client: {self.connections()}",
            title_align="left",
            subtitle=f"a download: {download_text(download)}" if (download := client.get("download")) else None,
            subtitle_align="left",
            border_style="dim",
        )

    def connections(self) -> str:
        client = self.state["client"]
        if "open" not in client:
            return "new connections to 192.0.2.10:15000"
        return f"{client['open']} long connections ({client['cut']} cut) and new ones to {client['address']}"

    def sparkline(self, width: int, now: int) -> Text:
        """Draw the number of answers in each half second as a column. Red and yellow mean lost connections."""
        text = Text(no_wrap=True)
        if not self.bins:
            return text
        full = RATE * BIN
        for n in range(max(min(self.bins), now - width), now):
            answered, lost = self.bins.get(n, (0, 0))
            level = min(1.0, answered / full)
            style = "green" if not lost else "red" if lost > answered else "yellow"
            text.append(BARS[max(1, round(level * 8))], style=style)
        return text


def director_panel(host: str, director: Event) -> Panel:
    if "used" in director:
        return announcer_panel(host, director)
    state = director["state"] or ("starting" if director["running"] else "not running")
    if not director["powered"]:
        state = "no power"
    lines = [Text.assemble((state, STATE_STYLES.get(state, "bold red")), (about(director), "dim"))]
    if director["vip"]:
        stray = state != "MASTER"
        where = "VIP and gateway" if director["gateway"] else "VIP"
        lines.append(Text(f"still has {where}" if stray else f"● {where} here", style="yellow" if stray else "green"))
    else:
        lines.append(Text("○ no VIP", style="dim"))
    for name, server in director["pool"].items():
        lines.append(server_line(name, server))
    adverts = "" if director["sent"] is None else f"adverts sent {director['sent']}, received {director['received']}"
    lines.append(Text(adverts, style="dim"))
    for line in lines:
        line.no_wrap, line.overflow = True, "ellipsis"
    return Panel(
        Group(*lines), title=host, title_align="left", border_style="green" if state == "MASTER" else "dim", height=7
    )


def announcer_panel(host: str, director: Event) -> Panel:
    """A director behind routers: whether it has the address, whether the router uses it, and its connections."""
    state = "no power" if not director["powered"] else "running" if director["running"] else "stopped"
    parts = [(state, "" if director["running"] else "bold red")]
    for there, yes, no in ((director["vip"], "announced", "withdrawn"), (director["used"], "in use", "not in use")):
        parts += [("  ", ""), (f"● {yes}", "green") if there else (f"○ {no}", "dim")]
    connections = "  ".join(f"{name} {server['active']}" for name, server in director["pool"].items())
    lines = [Text.assemble(*parts), Text(connections)]
    for line in lines:
        line.no_wrap, line.overflow = True, "ellipsis"
    border = "green" if director["used"] else "dim"
    return Panel(Group(*lines), title=host, title_align="left", border_style=border, height=4)


def about(director: Event) -> str:
    parts = []
    if director["since"] is not None and director["running"]:
        parts.append(f"for {director['since']:.0f} s")
    if director["priority"] is not None and director["running"]:
        parts.append(f"priority {director['priority']}")
    return "  " + ", ".join(parts)


def server_line(name: str, server: Event) -> Text:
    """Describe a real server in the IPVS table of a director."""
    if server["weight"] is None:
        return Text(f"{name} not in the pool", style="red")
    connections = f"conns {server['active']} + {server['inactive']}"
    dead = server["alive"] is False
    return Text(f"{name} weight {server['weight']}  {connections}", style="yellow" if dead else "")


def mark(ok: bool) -> str:
    return "✔" if ok else "✘"


def result_mark(ok: bool) -> Text:
    return Text(mark(ok), style="bold green" if ok else "bold red")


# ---- the report at the end


MEASURED = {"took": "took", "expected": "expected", "gap": "client waited", "lost": "lost", "cut": "long ones cut"}
"""The columns of the report. One without values is left out."""


def report(console: Console, acts: list[Event], client: Event, total: int, slowness: float) -> None:
    table = Table(title="What was measured", title_justify="left", title_style="bold", box=None, pad_edge=False)
    columns = {key: name for key, name in MEASURED.items() if any(act.get(key) is not None for act in acts)}
    for column in ("act", "", *columns.values()):
        table.add_column(column, justify="left" if column in ("act", "") else "right", no_wrap=column != "act")
    for act in acts:
        table.add_row(
            act["title"],
            result_mark(act["ok"]),
            *(cell(act[key]) for key in columns),
        )
    console.print(table)
    answers = ", ".join(f"{name} {count}" for name, count in sorted(client["by"].items()))
    console.print(
        f"The client made {client['answered'] + client['lost']} connections: {client['answered']} answered"
        f" ({answers}), {client['lost']} lost."
    )
    for download in filter(None, (act.get("download") for act in acts)):
        text = f"continued after the power loss: {download_text(download)}"
        console.print(f"A download {text if download['continued'] else 'broke off at the power loss'}.")
    if slowness > 1:
        console.print(
            f"This machine is slow now: a program needs {slowness:g} times as long. So the limits are longer, too."
        )
    for act in acts:
        if not act["ok"]:
            console.print(Text.assemble(result_mark(ok=False), f" {act['title']}: {act['text']}"), soft_wrap=True)
    if len(acts) < total:
        console.print(f"{total - len(acts)} of {total} acts were not run.")
    elif all(act["ok"] for act in acts):
        console.print(f"[bold green]All {total} acts succeeded.[/]")


def download_text(download: Event) -> str:
    return f"{download['seconds']:.0f} s, longest pause {download['pause']:.1f} s"


def cell(value: Any) -> RenderableType:
    match value:
        case None:
            return ""
        case [low, high]:
            return f"{low:.2f} s" if low == high else f"{low:.2f}–{high:.2f} s"
        case float():
            return f"{value:.2f} s"
    return str(value)


def choose(title: str, *, json: bool) -> View:
    """Choose the live view for a terminal, and lines for other outputs. With `json`, use standard error."""
    output = sys.stderr if json else sys.stdout
    console = Console(file=output)
    if console.is_terminal and not console.is_dumb_terminal:
        return LiveView(console, title)
    return PlainView(output)
