"""What it costs that directors know each other: .venv/bin/python -m tests.bench.pair [INSTANCES] [SERVERS] [SECONDS]

Two directors with `keep_connections` have INSTANCES (1,000) and SERVERS (10,000). It prints how much CPU time
their supervisors and the processes with the connections need: while nothing changes, and while an instance of one
director changes its state each second. An older release in the same place shows what is new.
"""

from __future__ import annotations

import sys
import tempfile
import time
from pathlib import Path

from tests.bench.connections import ticks
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.gateways import helper
from tests.topology.helpers.lab import Lab, instance
from tests.waiting import until

ON_A_DEVICE = 250
IN_A_POOL = 100


def configuration(lab: Lab, name: str, instances: int, servers: int, flag: Path) -> str:
    """The instances are on devices without other directors, so all are MASTER on both."""
    host = lab.hosts[name]
    parts = [f"vrrp_track_file flag {{\n    file {flag}\n    weight 0\n}}\n"]
    for device in range(-(-instances // ON_A_DEVICE)):
        one, end = f"many{device}", f"end{device}"
        host.run_ip(
            f"link add {one} type veth peer name {end}",
            f"link set {one} up",
            f"link set {end} up",
            f"addr add 10.{device}.0.1/16 dev {one}",
        )
    for number in range(instances):
        device, vrid = divmod(number, ON_A_DEVICE)
        tracks = "    track_file {\n        flag\n    }\n" if number == 0 else ""
        parts.append(
            f"vrrp_instance many{number} {{\n    interface many{device}\n    virtual_router_id {vrid + 1}\n{tracks}"
            f"    virtual_ipaddress {{\n        10.{device}.1.{vrid + 1}/32\n    }}\n}}\n"
        )
    for pool in range(servers // IN_A_POOL):
        real = "".join(f"    real_server 10.9.{pool}.{index + 1} 80 {{\n    }}\n" for index in range(IN_A_POOL))
        parts.append(f"virtual_server 10.8.0.{pool + 1} 80 {{\n    protocol TCP\n{real}}}\n")
    return "".join(parts)


def main() -> None:
    given = [int(argument) for argument in sys.argv[1:]]
    instances, servers, seconds = (*given, *(1000, 10_000, 30)[len(given) :])
    with tempfile.TemporaryDirectory() as directory:
        lab = Lab(Path(directory), segments=1)
        flags = {name: Path(directory, f"{name}.flag") for name in ("d1", "d2")}
        try:
            for name, flag in flags.items():
                flag.write_text("0\n")
                own = instance(priority=200 if name == "d1" else 100, more="keep_connections")
                lab.start(name, OURS, own + configuration(lab, name, instances, servers, flag))
            until(lambda: known(lab) == instances + 1, within=120)
            time.sleep(60)  # until all events of the start are exchanged
            for is_busy in (False, True):
                pids = {f"{name} {what}": pid for name in flags for what, pid in processes(lab, name).items()}
                before, began = {name: ticks(pid) for name, pid in pids.items()}, time.monotonic()
                for second in range(seconds):
                    if is_busy:
                        flags["d2"].write_text(f"{second % 2}\n")
                    time.sleep(1)
                took = time.monotonic() - began
                print("one change a second:" if is_busy else "no changes:")
                for name, pid in pids.items():
                    print(f"  {name}: {(ticks(pid) - before[name]) / took:.2f} % of a processor")
        finally:
            lab.close()


def known(lab: Lab) -> int:
    """Number of instances of d2 that d1 knows."""
    others = lab.daemons["d1"].show()["other_directors"]
    return len(others[0]["instances"]) if others else 0


def processes(lab: Lab, name: str) -> dict[str, int]:
    return {"supervisor": lab.daemons[name].pid, "connections": helper(lab, name)}


if __name__ == "__main__":
    main()
