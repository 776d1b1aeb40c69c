"""`cloud google`: which requests it makes, in the simulation that follows Google's description of the API."""

from __future__ import annotations

import asyncio
import re
from ipaddress import ip_address
from types import SimpleNamespace
from typing import Any

import pytest
from werkzeug.test import Client

from pyvrrp.extensions.cloud import google
from pyvrrp.extensions.cloud.provider import CloudError
from pyvrrp.net import Address
from tests.topology.helpers.google_cloud import BASE, ZONE, GoogleCloud

VIP, SECOND, ROUTED = map(ip_address, ("192.0.2.100", "192.0.2.101", "10.99.0.10"))
MACS = {"d1": "02:00:00:00:00:01", "d2": "02:00:00:00:00:02", "d3": "02:00:00:00:00:03"}


class Local(GoogleCloud):
    """Without a network: `request` takes the place of the function that sends requests."""

    def __init__(self) -> None:
        addresses = {name: f"192.0.2.{number}" for number, name in enumerate(MACS, 1)}
        self.apps: list[Any] = []
        lab: Any = SimpleNamespace(hosts=dict.fromkeys(MACS), mac=MACS.get, address=addresses.get)
        super().__init__(lab)
        self.duration = 0
        self.answers: dict[str, tuple[int, bytes]] = {}
        """Other answers, by the end of the path."""

    def serve(self, host: Any, port: int, app: Any, certificate: Any = None) -> None:
        self.apps.append(app)

    async def request(
        self, method: str, url: str, headers: dict[str, str], body: bytes = b"", **_: Any
    ) -> tuple[int, bytes]:
        for end, answer in self.answers.items():
            if url.partition("?")[0].endswith(end):
                return answer
        metadata = "computeMetadata" in url
        path = f"/{url.partition('://')[2].partition('/')[2]}"
        client = Client(self.apps[1 if metadata else 0])
        answer = client.open(path, method=method, headers=headers, data=body)
        return answer.status_code, answer.data


@pytest.fixture
def cloud(monkeypatch: pytest.MonkeyPatch) -> Local:
    local = Local()
    monkeypatch.setattr(google, "request", local.request)
    monkeypatch.setattr(google, "mac_address", MACS.get)
    monkeypatch.setattr(google, "_POLL_SECONDS", 0.0)
    monkeypatch.setenv("CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE", "http://127.0.0.1:1/compute/v1")
    monkeypatch.setenv("GCE_METADATA_HOST", "127.0.0.1:1")
    return local


def give(cloud: Local, name: str, *addresses: Address) -> dict[str, Any]:
    interface: dict[str, Any] = cloud.instances[name]["networkInterfaces"][0]
    interface["aliasIpRanges"] = [{"ipCidrRange": f"{address}/32"} for address in addresses]
    return interface


async def move(*addresses: Address) -> list[Any]:
    """Move them to d1 at the same moment. Returns the errors."""
    here = google.Google()
    done = await asyncio.gather(*(here.move(address, "d1") for address in addresses), return_exceptions=True)
    for address, error in zip(addresses, done, strict=True):
        assert await here.is_here(address, "d1") is (error is None)
    return [future for future in done if future is not None]


async def test_aliases_move_together_and_others_stay(cloud: Local) -> None:
    other = ip_address("192.0.2.77")
    before, here = give(cloud, "d2", VIP, other, SECOND), give(cloud, "d1", ip_address("192.0.2.55"))
    elsewhere = give(cloud, "d3", VIP)
    elsewhere["network"] = f"{BASE}/demo/global/networks/another"
    assert await move(VIP, SECOND) == []
    assert before["aliasIpRanges"] == [{"ipCidrRange": f"{other}/32"}]
    assert [alias["ipCidrRange"] for alias in here["aliasIpRanges"]] == ["192.0.2.55/32", f"{VIP}/32", f"{SECOND}/32"]
    assert (before["fingerprint"], here["fingerprint"]) == ("1", "1"), "one change of each interface"
    assert elsewhere["fingerprint"] == "0", "another network may use the same addresses"
    assert cloud.wrong == []


async def test_an_alias_that_cannot_move_does_not_stop_the_others(cloud: Local) -> None:
    taken = ip_address("192.0.2.3")
    (error,) = await move(VIP, taken, SECOND)
    assert "IP_IN_USE_BY_ANOTHER_RESOURCE" in str(error)
    assert cloud.holders(str(VIP)) == cloud.holders(str(SECOND)) == ["d1"]


@pytest.mark.parametrize("zone", ["zones/us-east1-b", f"zones/{ZONE}"])
async def test_one_zone_does_not_answer(zone: str, cloud: Local) -> None:
    """The address was at a director of the first one, or at none."""
    give(cloud, "d2", *([] if zone == f"zones/{ZONE}" else [VIP]))
    cloud.silent_zone = zone
    assert await move(VIP) == []
    assert cloud.holders(str(VIP)) == ["d1"]
    assert cloud.wrong == []


async def test_there_is_always_a_route(cloud: Local) -> None:
    holder = cloud.add_route(f"{ROUTED}/32", "d2")
    cloud.routes["vip0"]["tags"] = ["clients"]
    assert await move(ROUTED) == []
    assert holder() == "d1"
    (route,) = cloud.routes.values()
    assert (route["priority"], route["tags"]) == (999, ["clients"]), "it was better than the former one"
    assert await google.Google().is_here(ROUTED, "d2")  # the metadata server says that this is d1
    cloud.add_route(f"{ROUTED}/32", "d2")  # as if Google had refused to remove it
    assert await move(ROUTED) == []
    assert list(cloud.routes.values()) == [route]
    route |= {"priority": 0, "nextHopInstance": cloud.instances["d2"]["selfLink"]}
    assert await move(ROUTED) == []
    assert [route["priority"] for route in cloud.routes.values()] == [1000]


@pytest.mark.parametrize(
    ("answers", "message"),
    [
        ({"/token": (404, b"")}, "this machine has no service account: attach one"),
        ({"/token": (200, b"null")}, "token: the cloud gave an unusual answer"),
        ({"/network-interfaces/": (200, b"[]")}, "network-interfaces: the cloud gave an unusual answer"),
        ({"/instances/d1": (200, b"{}")}, "the cloud gave an unusual answer (KeyError('networkInterfaces'))"),
        ({"/instances/d1": (502, b"<html>")}, "GET d1, status 502: the cloud gave an unusual answer"),
        (
            {"/instances/d1": (403, b'{"error": {"message": "Request had insufficient authentication scopes."}}')},
            "the access scopes of this machine are too small",
        ),
        (
            {"/instances/d1": (403, b'{"error": {"message": "Required \'compute.instances.get\' permission for x"}}')},
            "the service account of this machine lacks the permission compute.instances.get",
        ),
        ({"/routes": (200, b'{"items": [], "nextPageToken": "1"}')}, "the answer has no end"),
        ({}, "it is in no range of the subnet 192.0.2.0/24, and no route of the network lab leads to 10.99.0.10/32"),
    ],
)
async def test_messages(answers: dict[str, tuple[int, bytes]], message: str, cloud: Local) -> None:
    cloud.answers = answers
    with pytest.raises(CloudError, match=re.escape(message)):
        await google.Google().dry_run(ROUTED, "d1")
