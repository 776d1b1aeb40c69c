"""When a virtual address has moved in a simulated cloud: pyvrrpd with `cloud`, and keepalived with a script.

    sudo .venv/bin/python -m tests.bench.cloud aws|google [EVENT...]

Its figures are in docs/cloud.md. Advertisements are sent every second. The script of keepalived uses the client
of the provider, which tries each request up to five times, and is called by notify_master. Google needs 2 s a change.
"""

from __future__ import annotations

import itertools
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from tests.topology.helpers.amazon_cloud import REGION, AwsCloud
from tests.topology.helpers.clouds import ENDPOINTS
from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.google_cloud import TOKEN, GoogleCloud
from tests.topology.helpers.lab import VIP, Lab, instance

LIMIT = 90.0
"""Seconds after which an address counts as lost."""
AWS_SCRIPT = f"""#!{sys.executable}
import os
os.environ |= {ENDPOINTS!r}
import boto3
boto3.client("ec2", region_name="{REGION}").assign_private_ip_addresses(
    NetworkInterfaceId="%s", PrivateIpAddresses=["{VIP}"], AllowReassignment=True)
"""
GOOGLE_SCRIPT = f"""#!{sys.executable}
import time
from google.oauth2.credentials import Credentials
from googleapiclient.discovery import build
options = {{"api_endpoint": {ENDPOINTS["CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE"]!r}}}
compute = build("compute", "v1", credentials=Credentials("{TOKEN}"), client_options=options)

def give(name, aliases):
    place = {{"project": "demo", "zone": "europe-west1-b"}}
    interface = compute.instances().get(instance=name, **place).execute(num_retries=4)["networkInterfaces"][0]
    change = {{"aliasIpRanges": aliases, "fingerprint": interface["fingerprint"]}}
    request = compute.instances().updateNetworkInterface(instance=name, networkInterface="nic0", body=change, **place)
    operation = request.execute(num_retries=4)
    while operation["status"] != "DONE":
        time.sleep(0.5)
        operation = compute.zoneOperations().get(operation=operation["name"], **place).execute(num_retries=4)

own = "%s"
give({{"d1": "d2", "d2": "d1"}}[own], [])
give(own, [{{"ipCidrRange": "{VIP}/32"}}])
"""


class Stage:
    """Two directors in a simulated cloud."""

    provider = "aws"

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.cloud: AwsCloud | GoogleCloud
        if self.provider == "aws":
            self.cloud, self.change = AwsCloud(lab), "AssignPrivateIpAddresses"
        else:
            self.cloud, self.change = GoogleCloud(lab), "PATCH"
            self.cloud.duration = 2

    def script(self, name: str) -> str:
        """What keepalived runs on a director that becomes master."""
        if isinstance(self.cloud, AwsCloud):
            return AWS_SCRIPT % self.cloud.interfaces[name].id
        return GOOGLE_SCRIPT % name


@contextmanager
def stage() -> Iterator[tuple[Lab, Stage]]:
    with tempfile.TemporaryDirectory() as directory, closing(Lab(Path(directory))) as lab:
        lab.directory.chmod(0o755)
        made = Stage(lab)
        with closing(made.cloud):
            yield lab, made


def start(lab: Lab, made: Stage, program: str, name: str) -> None:
    conf, more = "", f"cloud {made.provider}"
    if program == KEEPALIVED:
        script = lab.directory / f"{name}.script"
        script.write_text(made.script(name))
        script.chmod(0o755)
        conf, more = "global_defs {\n    script_user root\n}\n", f"notify_master {script}"
    priority = 150 if name == "d1" else 100
    lab.start(name, program, conf, instance(priority=priority, version=2, interval=1, more=more))


def start_both(lab: Lab, made: Stage, program: str) -> None:
    start(lab, made, program, "d1")
    start(lab, made, program, "d2")
    wait(lambda: made.cloud.holders() == ["d1"])
    time.sleep(3)


def wait(condition: Callable[[], bool]) -> float | None:
    """Seconds until the condition is true; None after LIMIT."""
    began = time.monotonic()
    while not condition():
        if time.monotonic() - began > LIMIT:
            return None
        time.sleep(0.01)
    return time.monotonic() - began


def moved(took: float | None, wrong: str) -> str:
    return f"**still {wrong} after {LIMIT:.0f} s**" if took is None else f"after {took:.1f} s"


def power_loss(program: str, refusals: int = 0) -> str:
    with stage() as (lab, made):
        start_both(lab, made, program)
        made.cloud.refusals = refusals
        lab.kill("d1")
        return moved(wait(lambda: made.cloud.holders() == ["d2"]), "at the dead machine")


def refused(program: str) -> str:
    return power_loss(program, refusals=12)


def slow(program: str) -> str:
    with stage() as (lab, made):
        start_both(lab, made, program)
        made.cloud.delay = 4
        at = lab.kill("d1")
        said = moved(wait(lambda: made.cloud.holders() == ["d2"]), "at the dead machine")
        time.sleep(5)
        times = [advert.at for advert in lab.adverts("d2", since=at)]
        gap = max(after - before for before, after in itertools.pairwise(times))
        return f"{said}; longest gap between advertisements {gap:.2f} s"


def partition(program: str) -> str:
    with stage() as (lab, made):
        start_both(lab, made, program)
        lab.set_isolated(True)
        wait(lambda: made.cloud.holders() == ["d2"])
        lab.set_isolated(False)
        wait(lambda: lab.holders() == ["d1"])
        return moved(wait(lambda: made.cloud.holders() == ["d1"]), "at the backup")


def late(program: str) -> str:
    with stage() as (lab, made):
        start(lab, made, program, "d2")
        wait(lambda: made.cloud.holders() == ["d2"])
        made.cloud.delays["d1"] = 8
        start(lab, made, program, "d1")
        wait(lambda: bool(made.cloud.requests["d1", made.change]))
        lab.kill("d1")
        wait(lambda: made.cloud.holders() != ["d2"])
        return moved(wait(lambda: made.cloud.holders() == ["d2"]), "at the dead machine")


EVENTS = {
    "power": ("the master loses its power", power_loss),
    "partition": ("the directors do not hear each other, and the address moves; later it is back", partition),
    "refused": ("power loss, and the cloud refuses the next 12 requests", refused),
    "slow": ("power loss, and each request takes 4 s", slow),
    "late": ("a request of the dead master arrives late; then the address is back", late),
}


if __name__ == "__main__":
    os.environ |= ENDPOINTS
    Stage.provider = sys.argv[1]
    print(f"| event | pyvrrpd with `cloud {Stage.provider}` | keepalived 2.2.7 with a script |\n|---|---|---|")
    for name in sys.argv[2:] or EVENTS:
        what, measure = EVENTS[name]
        print(f"| {what} | {measure(OURS)} | {measure(KEEPALIVED)} |", flush=True)
