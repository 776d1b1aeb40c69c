"""CPU time and memory for each input from outside, at the usual size and at ten times that size.

    python -m tests.bench.inputs

Each row runs in a process of its own. docs/reference/limits.md has the result.
"""

from __future__ import annotations

import argparse
import ctypes
import json
import lzma
import resource
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
RECORDING = ROOT / "tests/unit/released/recordings/failover.vrrp.xz"
PIECE = 16_384
CLONE_NEWNET = 0x40000000


def configuration(size: int) -> Callable[[], object]:
    from pyvrrp.config import load
    from tests.unit.config.helpers.files import source

    server = "real_server 10.{}.{}.{} 80 {{\nTCP_CHECK {{\nconnect_timeout 3\n}}\n}}\n"
    servers = "".join(server.format(n >> 16, n >> 8 & 255, n & 255) for n in range(size))
    text = f"virtual_server 192.0.2.1 80 {{\nprotocol TCP\n{servers}}}\n"
    return lambda: load(source(text))


def includes(size: int) -> Callable[[], object]:
    from pyvrrp.config import load
    from tests.unit.config.helpers.files import source

    files: dict[str, str | None] = {f"part{n}": f"vrrp_script s{n} {{\nscript /bin/true\n}}\n" for n in range(size)}
    return lambda: load(source("include /etc/part*.conf\n", "host", **files))


def recording(size: int) -> Callable[[], object]:
    from pyvrrp.tools.replay.recording import Recording

    with lzma.open(RECORDING) as file:
        first, *events = file.readlines()
    lines = [first, *(events[:-1] * (size // len(events) + 1))[:size]]
    return lambda: sum(1 for _ in Recording(lines).entries())


def http(size: int) -> Callable[[], object]:
    from pyvrrp.wire.http import Response

    answer = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + b"8\r\nabcdefgh\r\n" * (size // 13)

    def read() -> None:
        response = Response()
        for start in range(0, len(answer), PIECE):
            response.feed(answer[start : start + PIECE])
            assert not response.complete
        assert response.texts

    return read


def netlink(size: int) -> Callable[[], object]:
    """A dump of the addresses in a network namespace of its own."""
    from pyvrrp.kernel.devices.links import LinuxLinks

    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "it needs root"
    lines = "".join(f"address add 10.{n >> 16}.{n >> 8 & 255}.{n & 255}/32 dev lo\n" for n in range(1, size))
    subprocess.run(["ip", "-batch", "-"], input=lines, text=True, check=True)
    return lambda: len(LinuxLinks().dump())


INPUTS: dict[str, tuple[Callable[[int], Callable[[], object]], int, str]] = {
    "configuration": (configuration, 2_000, "real servers"),
    "included files": (includes, 100, "files"),
    "netlink dump": (netlink, 1_000, "addresses"),
    "recording": (recording, 2_000, "events"),
    "HTTP answer in small chunks": (http, 1 << 20, "bytes"),
}


def measure(name: str, size: int) -> None:
    make = INPUTS[name][0](size)
    memory = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    began = time.process_time()
    result = make()
    took = time.process_time() - began
    grown = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - memory
    del result
    print(json.dumps([took * 1000, grown / 1024]))


def main() -> None:
    for name, (_, size, unit) in INPUTS.items():
        cells = []
        for number in (size, 10 * size):
            command = [sys.executable, "-m", "tests.bench.inputs", name, str(number)]
            milliseconds, megabytes = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)
            cells.append(f"{number:,} {unit}: {milliseconds:,.0f} ms, {megabytes:,.0f} MiB")
        print(f"| {name} | {' | '.join(cells)} |")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("input", nargs="?", choices=INPUTS, help="measure only this input, in this process")
    parser.add_argument("size", nargs="?", type=int, default=1_000)
    options = parser.parse_args()
    measure(options.input, options.size) if options.input else main()
