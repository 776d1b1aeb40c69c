"""Assigns floating IPs to this machine in Hetzner Cloud (API version 1)."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable
from ipaddress import ip_network
from typing import Any, Final

from pyvrrp.extensions.cloud.provider import (
    METADATA_SERVICE,
    METADATA_TIMEOUT_SECONDS,
    CloudError,
    Joined,
    Provider,
    all_pages,
    read_token,
    reading,
    request,
)
from pyvrrp.net import Address

API: Final = "https://api.hetzner.cloud/v1"
METADATA: Final = f"{METADATA_SERVICE}/hetzner/v1/metadata"


class Hetzner(Provider):
    """The project of a token."""

    def __init__(self, token_file: str) -> None:
        """Read the token, before this process drops its privileges."""
        self._problem: CloudError | None = None
        token = ""
        try:
            token = read_token(token_file)
        except CloudError as error:
            self._problem = error
        self._headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        self._api = (os.environ.get("HCLOUD_ENDPOINT") or API).rstrip("/")
        self._metadata = (os.environ.get("HCLOUD_METADATA_ENDPOINT") or METADATA).rstrip("/")
        self._server: int | None = None
        self._joined = Joined()

    async def is_here(self, address: Address, device: str) -> bool:
        return (await self._find(address))[1] == await self._own_id()

    async def move(self, address: Address, device: str) -> None:
        (number, holder), server = await self._find(address), await self._own_id()
        if holder != server:  # otherwise the request is refused
            await self._call("POST", f"/floating_ips/{number}/actions/assign", {"server": server})

    async def dry_run(self, address: Address, device: str) -> None:
        await self._find(address)
        await self._own_id()

    async def closed_to(self, peers: Iterable[Address], device: str) -> list[CloudError]:
        if not any(peer.is_global for peer in peers):
            return []
        path = f"/servers/{await self._own_id()}"
        answer = await self._call("GET", path)
        with reading(f"GET {path}"):
            if not any(firewall["status"] == "applied" for firewall in answer["server"]["public_net"]["firewalls"]):
                return []
        message = "Hetzner's firewall drops advertisements between public addresses, and no rule can allow them"
        return [CloudError(message, hint="write the private addresses of the directors into unicast_peer")]

    async def _own_id(self) -> int:
        if self._server is None:
            status, number = await request("GET", f"{self._metadata}/instance-id", {}, limit=METADATA_TIMEOUT_SECONDS)
            if status != 200 or not number.strip().isdigit():
                raise CloudError(f"the metadata service does not know this machine (status {status})")
            self._server = int(number)
        return self._server

    async def _find(self, address: Address) -> tuple[int, int | None]:
        """The number of the floating IP with the address, and its server. One for IPv6 is a network."""
        for floating_ip in await self._joined.ask("floating IPs", self._floating_ips):
            with reading("GET /floating_ips"):
                if address in ip_network(floating_ip["ip"], strict=False):
                    return floating_ip["id"], floating_ip["server"]
        raise CloudError(f"the project of the token has no floating IP {address}")

    async def _floating_ips(self) -> list[dict[str, Any]]:
        async def read(page: int | None) -> tuple[list[dict[str, Any]], int | None]:
            answer = await self._call("GET", f"/floating_ips?per_page=50&page={page or 1}")
            return answer["floating_ips"], answer["meta"]["pagination"]["next_page"]

        return await all_pages("GET /floating_ips", read)

    async def _call(self, method: str, path: str, body: object = None) -> Any:
        if self._problem is not None:
            raise self._problem.with_traceback(None)  # otherwise each attempt makes the traceback longer
        data = b"" if body is None else json.dumps(body).encode()
        status, text = await request(method, self._api + path, self._headers, data)
        try:
            answer = json.loads(text)
            if status < 300:
                return answer
            error = answer["error"]
            reason = f"{error['message']} ({error['code']})"
        except (ValueError, KeyError, TypeError):
            reason = f"status {status}"
        if status == 401:
            reason = "the token is not valid: write a new one into its file, and reload"
        elif status == 403:
            reason = "the token may only read: create one that may read and write"
        raise CloudError(f"{method} {path.partition('?')[0]}: {reason}")
