"""Lost clients when one of three servers returns, with and without a slow start. Not a test. It takes ten minutes.

    sudo tests/uml/run --timeout 1200 -- .venv/bin/python -m tests.bench.slow_start

The servers are the model of `tests.kernel.helpers.cold_traffic`. The pool is the one of `pyvrrp init`, and HAProxy
gets the same check. It prints the table of docs/slow-start.md.
"""

from __future__ import annotations

import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Final

from tests.faults.sites import OUR_KEYWORDS
from tests.kernel.helpers.cold_traffic import CAPACITY, SERVED, Pace, RequestQueue
from tests.kernel.helpers.init_bed import GATEWAY, InitBed, WebServers
from tests.kernel.helpers.traffic_bed import NAMES, PORT, VIP, private
from tests.topology.helpers.daemons import KEEPALIVED, OURS, Daemon

SECONDS: Final = 40
"""How long clients are counted after the return."""
FALSE_ALARM_SECONDS: Final = 5
RETURNING: Final = NAMES[-1]
BALANCERS: Final = {
    "keepalived": (KEEPALIVED, ""),
    "pyvrrp": (OURS, ""),
    "pyvrrp, `slow_start 30`": (OURS, "slow_start 30"),
    "HAProxy": ("haproxy", ""),
    "HAProxy, `slowstart 30s`": ("haproxy", "slowstart 30s"),
}


class SlowServers(WebServers):
    def __init__(self) -> None:
        self.queues = {name: RequestQueue(is_cold=False) for name in NAMES}
        super().__init__()

    def _reply(self, connection: socket.socket, name: str) -> None:
        self._selector.unregister(connection)
        with connection, suppress(OSError):
            request = connection.recv(4096)
            if request.startswith(b"GET") and self.statuses[name] != SERVED:
                connection.sendall(f"HTTP/1.0 {self.statuses[name]} Status\r\n\r\n".encode())
            elif request:
                connection.sendall(self.queues[name].answer(request, name))


class SlowServersBed(InitBed):
    answers: SlowServers
    web_servers = SlowServers

    def balance(self, program: str, option: str, stack: ExitStack) -> None:
        self.init()
        self.hold_vip()
        director = self.directors["d1"]
        director.add_address("eth1", f"{GATEWAY}/24")
        if program == "haproxy":
            file = self.directory / "haproxy.cfg"
            file.write_text(haproxy_file(option))
            process = stack.enter_context(subprocess.Popen(director.command("haproxy", "-f", str(file))))
            stack.callback(process.kill)
        else:
            pool = "virtual_server " + self.files["d1"].partition("\nvirtual_server ")[2]
            text = pool.replace("protocol TCP", f"protocol TCP\n{option}")
            text = OUR_KEYWORDS.sub("", text) if program == KEEPALIVED else text
            self.daemons["d1"] = Daemon(program, director, self.directory, text)
        self.until(lambda: self.ask() != "-", what="a client is served")

    def send_clients(self, load: float, seconds: float) -> list[str]:
        pace, end = Pace(load * CAPACITY * len(NAMES)), time.monotonic() + seconds
        results = []
        while time.monotonic() < end:
            time.sleep(pace.next_pause())
            results.append(self.ask())
        return results


def haproxy_file(option: str) -> str:
    lines = ["global", "maxconn 200", "listen pool", "mode tcp", f"bind {VIP}:{PORT}", "balance roundrobin"]
    lines += ["option httpchk GET /", "timeout connect 2s", "timeout client 1m", "timeout server 1m"]
    for name in NAMES:
        lines.append(f"server {name} {private(name)}:{PORT} check inter 2s fastinter 1s fall 2 rise 1 {option}")
    return "\n".join([*lines, ""])


def cold_return(bed: SlowServersBed) -> list[str]:
    bed.answers.statuses[RETURNING] = 503
    bed.send_clients(0.5, 10)
    bed.answers.queues[RETURNING] = RequestQueue(is_cold=True)
    bed.answers.statuses[RETURNING] = SERVED
    return bed.send_clients(0.5, SECONDS)


def false_alarm(bed: SlowServersBed) -> list[str]:
    """The server stays warm. Only its checks fail."""
    bed.send_clients(0.85, 5)
    bed.answers.statuses[RETURNING] = 503
    results = bed.send_clients(0.85, FALSE_ALARM_SECONDS)
    bed.answers.statuses[RETURNING] = SERVED
    return results + bed.send_clients(0.85, SECONDS)


def measure(program: str, option: str, scenario: Callable[[SlowServersBed], list[str]]) -> str:
    with (
        tempfile.TemporaryDirectory() as directory,
        closing(SlowServersBed(Path(directory))) as bed,
        ExitStack() as stack,
    ):
        bed.balance(program, option, stack)
        results = scenario(bed)
    lost = sum(not result.endswith(str(SERVED)) for result in results)
    return f"{lost} of {len(results):,}"


def main() -> None:
    sys.stdout.write("| | a cold server returns at 50 % load | a false alarm at 85 % load |\n|---|---|---|\n")
    for title, (program, option) in BALANCERS.items():
        cells = [measure(program, option, scenario) for scenario in (cold_return, false_alarm)]
        sys.stdout.write(f"| {title} | {' | '.join(cells)} |\n")
        sys.stdout.flush()


if __name__ == "__main__":
    main()
