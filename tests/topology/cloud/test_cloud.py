"""Virtual addresses in AWS, Google Cloud and Hetzner Cloud (`cloud`).

Tests import the packages of the clouds when they need them: to load them takes seconds, and each process of a test run
imports this file.
"""

from __future__ import annotations

import itertools
import json
import os
import shlex
import signal
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest

from pyvrrp.errors import ConfigProblem
from pyvrrp.extensions.cloud.aws import POLICY
from pyvrrp.extensions.cloud.google import UPDATE
from pyvrrp.tools.diagnosis.host.clouds import clouds
from tests.topology.helpers.clouds import ENDPOINTS, HetznerCloud
from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.google_cloud import TOKEN, GoogleCloud
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import inside
from tests.topology.helpers.servers import NAMES, certificates
from tests.unit.config.helpers.files import loaded

if TYPE_CHECKING:
    from tests.topology.helpers.amazon_cloud import AwsCloud

pytestmark = pytest.mark.root


@pytest.fixture(autouse=True)
def endpoints(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in ENDPOINTS.items():
        monkeypatch.setenv(name, value)


@pytest.fixture
def aws(lab: Lab) -> Iterator[AwsCloud]:
    from tests.topology.helpers.amazon_cloud import AwsCloud

    cloud = AwsCloud(lab)
    yield cloud
    cloud.close()


def start(lab: Lab, *names: str, vips: tuple[str, ...] = (f"{VIP}/24",), more: str = "cloud aws") -> None:
    for name in names or ("d1", "d2"):
        lab.start(name, OURS, instance(priority=150 if name == "d1" else 100, vips=vips, more=more))


def test_all_kinds_of_addresses_move_at_a_failover(lab: Lab, aws: AwsCloud) -> None:
    elastic, route, route6 = "198.51.100.7", "10.99.0.10", "2001:db8::10"
    places = [aws.add_elastic_ip(elastic), aws.add_route(f"{route}/32", "d2"), aws.add_route(f"{route6}/128", "d2")]
    for interface in aws.interfaces.values():
        interface.source_dest_check = False
    more = f"cloud aws\n    virtual_ipaddress_excluded {{\n        {route6}/128\n    }}"
    start(lab, vips=(f"{VIP}/24", f"{elastic}/32", f"{route}/32"), more=more)

    def holders() -> list[object]:
        return [aws.holders(), *(place() for place in places)]

    lab.until(lambda: holders() == [["d1"], "d1", "d1", "d1"], what="all addresses are at d1")
    lab.kill("d1")
    lab.until(lambda: holders() == [["d2"], "d2", "d2", "d2"], what="all addresses are at d2")


def until_settled(lab: Lab, cloud: AwsCloud) -> None:
    """d1 has the address, and d2 has found out that it could take it."""
    lab.until(lambda: cloud.holders() == ["d1"], what="the address is at d1")
    lab.until(lambda: said(lab, "d1", "is here"), what="d1 has seen it")
    lab.until(lambda: said(lab, "d2", "can be moved here"), what="d2 has checked its rights")


def said(lab: Lab, name: str, text: str) -> bool:
    return f"(VI_1) cloud: {VIP} {text}" in lab.daemons[name].log()


def test_refused_requests_are_repeated(lab: Lab, aws: AwsCloud) -> None:
    start(lab)
    until_settled(lab, aws)
    aws.refusals = 4
    lab.kill("d1")
    lab.until(lambda: aws.holders() == ["d2"], what="the address is at d2")
    assert said(
        lab, "d2", "cannot be moved here: AssignPrivateIpAddresses: RequestLimitExceeded: Request limit exceeded."
    )


def test_advertisements_do_not_wait_for_slow_answers(lab: Lab, aws: AwsCloud) -> None:
    start(lab)
    until_settled(lab, aws)
    aws.delay = 2
    at = lab.kill("d1")
    lab.until(lambda: aws.holders() == ["d2"], what="the address is at d2")
    lab.until(lambda: len(lab.adverts("d2", since=at)) > 11, what="d2 advertises")
    times = [advert.at for advert in lab.adverts("d2", since=at)]
    gaps = [after - before for before, after in itertools.pairwise(times)]
    assert len(gaps) > 10
    assert max(gaps) < aws.delay


def test_the_master_takes_its_addresses_back_after_a_partition(lab: Lab, aws: AwsCloud) -> None:
    start(lab)
    until_settled(lab, aws)
    lab.set_isolated(True)
    lab.until(lambda: aws.holders() == ["d2"], what="the address is at d2")
    lab.set_isolated(False)
    lab.until(lambda: aws.holders() == ["d1"], what="the address is back at d1")


def test_a_late_request_of_a_dead_master(lab: Lab, aws: AwsCloud) -> None:
    start(lab, "d2")
    lab.until(lambda: said(lab, "d2", "is here"), what="d2 is master")
    aws.delays["d1"] = 3
    start(lab, "d1")
    move = ("d1", "AssignPrivateIpAddresses")
    lab.until(lambda: aws.requests[move], what="the request of d1 is under way")
    lab.kill("d1")
    lab.until(lambda: ["d1"] in aws.history, what="the late request has moved the address")
    lab.until(lambda: aws.holders() == ["d2"], what="d2 has taken it back")


def test_a_missing_right_is_found_before_the_failover(lab: Lab, aws: AwsCloud) -> None:
    rights = POLICY["Statement"][0]["Action"]
    aws.allow(right for right in rights if "Assign" not in right)
    start(lab, "d2")
    problem = "the role of this machine lacks the permission ec2:AssignPrivateIpAddresses"
    lab.until(lambda: said(lab, "d2", f"cannot be moved here: {problem}"), what="d2 says so")
    (address,) = lab.daemons["d2"].show()["cloud"]
    assert (address["instance"], address["address"], address["reason"]) == ("VI_1", VIP, problem)
    aws.allow(rights)
    lab.until(lambda: aws.holders() == ["d2"], what="the address is at d2")


@pytest.fixture
def google(lab: Lab) -> Iterator[GoogleCloud]:
    cloud = GoogleCloud(lab)
    yield cloud
    cloud.close()
    assert cloud.wrong == []


def test_google(lab: Lab, google: GoogleCloud) -> None:
    """Aliases of both ranges of the subnet move together, and routes."""
    second, route, route6 = "10.7.0.9", "10.99.0.10", "2001:db8::10"
    places = [google.add_route(f"{route}/32", "d2"), google.add_route(f"{route6}/128", "d2")]
    more = f"cloud google\n    virtual_ipaddress_excluded {{\n        {route6}/128\n    }}"
    start(lab, vips=(f"{VIP}/24", f"{second}/32", f"{route}/32"), more=more)

    def holders() -> list[object]:
        return [google.holders(), google.holders(second), *(place() for place in places)]

    lab.until(lambda: holders() == [["d1"], ["d1"], "d1", "d1"], what="all addresses are at d1")
    lab.until(lambda: said(lab, "d1", "is here") and said(lab, "d2", "can be moved"), what="both say so")
    google.refusals = 4
    lab.kill("d1")
    lab.until(lambda: holders() == [["d2"], ["d2"], "d2", "d2"], what="all addresses are at d2")
    lab.until(lambda: len(google.routes) == 2, what="the former routes are removed")


def test_the_client_of_google_accepts_the_simulation(lab: Lab, google: GoogleCloud) -> None:
    from google.oauth2.credentials import Credentials
    from googleapiclient.discovery import build

    with inside(lab.hosts["d1"].namespace):
        options = {"api_endpoint": ENDPOINTS["CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE"]}
        client = build("compute", "v1", credentials=Credentials(TOKEN), client_options=options)
        place = {"project": "demo", "zone": "europe-west1-b", "instance": "d1"}
        (interface,) = client.instances().get(**place).execute()["networkInterfaces"]
        change = {"aliasIpRanges": [{"ipCidrRange": f"{VIP}/32"}], "fingerprint": interface["fingerprint"]}
        client.instances().updateNetworkInterface(**place, networkInterface="nic0", body=change).execute()
    lab.until(lambda: google.holders() == ["d1"], what="the alias is at d1")


def test_what_google_lacks(lab: Lab, google: GoogleCloud) -> None:
    """The log of a backup and doctor name it, with the command that adds it."""
    google.rights.remove(UPDATE)
    google.add_route("10.99.0.10/32", "d1")
    google.instances["d2"]["canIpForward"] = False
    more = "cloud google\n    unicast_peer {\n        192.0.2.1\n    }"
    text = instance(vips=(f"{VIP}/24", "10.99.0.10/32"), more=more)

    def findings() -> list[ConfigProblem]:
        with inside(lab.hosts["d2"].namespace):
            return list(clouds(SimpleNamespace(instances=loaded(text).config.vrrp_instances, file="k.conf")))

    alias, route, firewall = findings()
    assert alias.message.endswith(f"the service account of this machine lacks the permission {UPDATE}")
    assert alias.command.startswith(
        "gcloud iam roles create pyvrrp --project=demo --permissions=compute.instances.get,"
    )
    assert "IP forwarding of d2 is off" in route.message
    assert firewall.message == "no firewall rule of the network lab allows the advertisements of 192.0.2.1"
    assert firewall.command.endswith("--network=lab --allow=112 --source-ranges=192.0.2.1/32")
    google.rights.add(UPDATE)
    google.instances["d2"]["canIpForward"] = True
    google.firewalls.append({"allowed": [{"IPProtocol": "112"}], "sourceRanges": ["192.0.2.0/24"]})
    assert findings() == []


@pytest.fixture
def hetzner(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> Iterator[HetznerCloud]:
    certificates(lab.directory)
    authority = lab.directory / "ca.pem"
    authority.chmod(0o600)
    monkeypatch.setenv("SSL_CERT_FILE", str(authority))
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(authority))
    certificate = (str(lab.directory / f"{NAMES[0]}.crt"), str(lab.directory / f"{NAMES[0]}.key"))
    cloud = HetznerCloud(lab, "192.0.2.99", VIP, "2001:db8:1::/64", certificate=certificate)
    yield cloud
    cloud.close()


def test_the_client_of_hetzner_accepts_the_simulation(lab: Lab, hetzner: HetznerCloud) -> None:
    import hcloud
    from hcloud.servers.domain import Server

    with inside(lab.hosts["d1"].namespace):
        client = hcloud.Client(hetzner.TOKEN, api_endpoint=ENDPOINTS["HCLOUD_ENDPOINT"])
        first, *others = client.floating_ips.get_all()
        assert first.assign(Server(id=9)).status == "success"
    assert (hetzner.holders(), [other.ip for other in others]) == ([9, None, None], [VIP, "2001:db8:1::/64"])


def test_hetzner(lab: Lab, hetzner: HetznerCloud) -> None:
    """IPv4 and IPv6. The process has read the token and the certificates as root, and runs without privileges."""
    token = lab.directory / "token"
    token.write_text("old-token\n")
    token.chmod(0o600)
    start(lab, more=f"cloud hetzner {token}\n    virtual_ipaddress_excluded {{\n        2001:db8:1::10/64\n    }}")
    problem = "cannot be moved here: GET /floating_ips: the token is not valid: write a new one"
    lab.until(lambda: said(lab, "d1", problem) and said(lab, "d2", problem), what="the token is not valid")
    token.write_text(f"{hetzner.TOKEN}\n")
    lab.reload("d1")
    lab.reload("d2")
    lab.until(lambda: hetzner.holders() == [None, 1, 1], what="both floating IPs are at d1")
    lab.until(lambda: said(lab, "d2", "can be moved here"), what="d2 has checked the token")
    lab.until(lambda: len(helpers(lab, "d2")) == 1, what="the process with the old token has ended")
    (process,) = helpers(lab, "d2")
    status = Path(f"/proc/{process}/status").read_text()
    assert "Uid:\t65534\t65534\t65534\t65534" in status
    assert "CapEff:\t0000000000000000" in status
    lab.kill("d1")
    lab.until(lambda: hetzner.holders() == [None, 2, 2], what="both floating IPs are at d2")
    visible = [lab.daemons["d2"].log(), json.dumps(lab.daemons["d2"].show())]
    assert not any(hetzner.TOKEN in text for text in visible)
    assert not lab.hosts["d2"].processes(hetzner.TOKEN), "no command line has it"


def helpers(lab: Lab, name: str) -> list[int]:
    """The processes that talk to the cloud."""
    return lab.hosts[name].processes("extensions.cloud")


def test_the_process_exists_only_with_the_keyword_and_is_replaced(lab: Lab, aws: AwsCloud) -> None:
    start(lab, "d1", more="")
    lab.until_master("d1")
    assert helpers(lab, "d1") == []
    lab.reload("d1", instance(priority=150, more="cloud aws"))
    lab.until(lambda: aws.holders() == ["d1"], what="the address is at d1")
    (process,) = helpers(lab, "d1")
    os.kill(process, signal.SIGKILL)
    aws.take(VIP, "d2")
    lab.until(lambda: aws.holders() == ["d1"], what="a new process has moved the address")
    lab.reload("d1", instance(priority=150))
    lab.until(lambda: helpers(lab, "d1") == [], what="the process has ended")
    assert lab.holders() == ["d1"]


def test_doctor(lab: Lab, aws: AwsCloud) -> None:
    """It names what is missing in AWS, with the command that adds it."""
    aws.add_route("10.99.0.10/32", "d2")
    more = "cloud aws\n    unicast_peer {\n        192.0.2.2\n    }"
    text = instance(vips=(f"{VIP}/24", "10.99.0.10/32"), more=more)
    file = lab.directory / "d1.conf"
    file.write_text(text)
    said = lab.hosts["d1"].run(str(BIN / "pyvrrp"), "doctor", "--listen", "0", "--json", str(file), check=False)
    route, group = [finding for finding in json.loads(said)["findings"] if finding["check"].startswith("cloud")]
    assert "10.99.0.10 cannot be moved to this director: the source/destination check of eni-" in route["message"]
    assert route["command"].startswith("aws ec2 modify-network-interface-attribute --no-source-dest-check")
    assert group["message"].endswith("drops the advertisements of 192.0.2.2")
    assert group["command"].endswith("--ip-permissions 'IpProtocol=112,IpRanges=[{CidrIp=192.0.2.2/32}]'")

    def findings() -> list[ConfigProblem]:
        with inside(lab.hosts["d1"].namespace):
            return list(clouds(SimpleNamespace(instances=loaded(text).config.vrrp_instances, file=str(file))))

    aws.interfaces["d1"].source_dest_check = False
    aws.open_to("192.0.2.2/32")
    assert findings() == []
    aws.allow(["ec2:DescribeNetworkInterfaces", "ec2:DescribeSecurityGroups"])
    private, _ = findings()
    assert private.message.endswith("the role of this machine lacks the permission ec2:AssignPrivateIpAddresses")
    assert json.loads(shlex.split(private.command)[-1]) == POLICY
