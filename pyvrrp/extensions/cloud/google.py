"""Moves addresses to this machine in Google Cloud, by the documented requests of Compute Engine (API version 1).

The service account of the machine grants the permissions, and the metadata server has its token. An address in a range
of the interface's subnet is an alias of the interface. Any other address is the destination of a route.
"""

from __future__ import annotations

import asyncio
import json
import os
import shlex
import time
from collections.abc import Callable, Iterable
from ipaddress import IPv4Network, ip_network
from typing import Any, Final, TypeAlias
from urllib.parse import quote, urlencode
from zlib import crc32

from pyvrrp.data_classes import frozen
from pyvrrp.extensions.cloud.provider import (
    METADATA_SERVICE,
    METADATA_TIMEOUT_SECONDS,
    CloudError,
    Joined,
    Provider,
    all_pages,
    mac_address,
    reading,
    request,
)
from pyvrrp.net import IPPROTO_VRRP, Address

JSON: TypeAlias = dict[str, Any]

API: Final = "https://compute.googleapis.com/compute/v1"
UPDATE: Final = "compute.instances.updateNetworkInterface"
RIGHTS: Final = (
    "compute.instances.get",
    "compute.instances.list",
    UPDATE,
    "compute.instances.use",
    "compute.subnetworks.get",
    "compute.subnetworks.use",
    "compute.networks.updatePolicy",
    "compute.routes.list",
    "compute.routes.create",
    "compute.routes.delete",
    "compute.zoneOperations.get",
    "compute.globalOperations.get",
    "compute.instances.getEffectiveFirewalls",
)
"""The permissions that the service account needs. The last one is only for `pyvrrp doctor`."""
_INSTANCES: Final = (
    "items/*/instances(selfLink,networkInterfaces(name,network,fingerprint,aliasIpRanges)),nextPageToken"
)
"""The parts of the instances that are needed."""
_REFRESH_MARGIN_SECONDS: Final = 240.0
"""The token is refreshed this many seconds early. The metadata server has a new one five minutes before."""
_OPERATION_TIMEOUT_SECONDS: Final = 60.0
"""Seconds after which an operation that has not ended counts as failed."""
_POLL_SECONDS: Final = 0.5
_BATCH_WINDOW_SECONDS: Final = 0.02
"""Seconds for which aliases are collected into one request."""
_USUAL_PRIORITY: Final = 1000


@frozen
class Interface:
    name: str
    """nic0, nic1 …"""
    network: str
    ranges: tuple[tuple[IPv4Network, str], ...]
    """The ranges of its subnet, with the names of secondary ones."""

    def find_range(self, address: Address) -> dict[str, str] | None:
        """The address as an alias of the interface. None if it is in no range."""
        for network, name in self.ranges:
            if address in network:
                return {"ipCidrRange": _host(address)} | ({"subnetworkRangeName": name} if name else {})
        return None


class Google(Provider):
    """Google Cloud, with the permissions of this machine's service account."""

    def __init__(self) -> None:
        host = os.environ.get("GCE_METADATA_HOST") or METADATA_SERVICE
        self._metadata = f"{host if '://' in host else f'http://{host}'}/computeMetadata/v1"
        self._api = (os.environ.get("CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE") or API).rstrip("/")
        self._token, self._token_ends = "", 0.0
        self._own = ""
        """The path of this machine: /projects/…/zones/…/instances/…"""
        self._interfaces: dict[str, Interface] = {}
        """By MAC address: another interface can get the name of a former one."""
        self._joined = Joined()
        self._changing = asyncio.Lock()
        """The aliases of an interface can only be changed together, and one change after the other."""
        self._wanted: dict[Address, str] = {}
        """Aliases that must move here, and their network devices."""

    async def is_here(self, address: Address, device: str) -> bool:
        own = await self.interface(device)
        if own.find_range(address) is not None:
            with reading("GET instance"):
                return _holds(_interfaces(await self._describe())[own.name], address)
        routes = await self._routes(address, own)
        best = min(route["priority"] for route in routes)
        return all(self._leads_here(route) for route in routes if route["priority"] == best)

    async def dry_run(self, address: Address, device: str) -> None:
        own = await self.interface(device)
        if own.find_range(address) is not None:
            allowed = await self._call("POST", f"{self._own}/testIamPermissions", {"permissions": [UPDATE]})
            if UPDATE not in allowed.get("permissions", ()):
                raise await self._missing_permission(UPDATE)
            return
        (route, *_) = await self._routes(address, own)
        if not (await self._describe()).get("canIpForward"):
            name = self._own.rpartition("/")[2]
            raise CloudError(f"IP forwarding of {name} is off, so that Google drops packets for the address")
        # There is no such route. Without the permission to delete routes, the error differs.
        await self._call("DELETE", f"{_path(route['selfLink']).rpartition('/')[0]}/pyvrrp-rehearsal", unless=404)

    async def move(self, address: Address, device: str) -> None:
        own = await self.interface(device)
        if own.find_range(address) is None:
            await self._replace_routes(address, own)
            return
        self._wanted[address] = device
        try:
            async with self._changing:
                await asyncio.sleep(_BATCH_WINDOW_SECONDS)
                if address not in self._wanted:  # it was moved with another one
                    return
                try:
                    await self._take(dict(self._wanted))
                except CloudError:
                    if len(self._wanted) == 1:
                        raise
                    await self._take({address: device})  # perhaps another one cannot be moved
        finally:
            self._wanted.pop(address, None)

    async def closed_to(self, peers: Iterable[Address], device: str) -> list[CloudError]:
        own = await self.interface(device)
        answer = await self._call("GET", f"{self._own}/getEffectiveFirewalls?networkInterface={own.name}")
        with reading("getEffectiveFirewalls"):
            if answer.get("firewallPolicys"):  # they may allow it
                return []
            rules = [rule for rule in answer.get("firewalls", ()) if _allows_vrrp(rule)]
            if any("sourceTags" in rule or "sourceServiceAccounts" in rule for rule in rules):
                return []
            allowed = [ip_network(cidr) for rule in rules for cidr in rule.get("sourceRanges", ("0.0.0.0/0", "::/0"))]
        name = own.network.rpartition("/")[2]
        create = f"gcloud compute firewall-rules create pyvrrp --network={quote(name)} --allow={IPPROTO_VRRP}"
        closed = [peer for peer in peers if not any(peer in network for network in allowed)]
        ranges = ",".join(map(_host, closed))
        message = f"no firewall rule of the network {name} allows the advertisements of"
        return [CloudError(f"{message} {peer}", f"{create} --source-ranges={ranges}") for peer in closed]

    # ---- This machine.

    async def interface(self, device: str) -> Interface:
        """What Google knows of a network device. For one that it does not know, such as lo: of the first interface."""
        mac = mac_address(device)
        if mac not in self._interfaces:
            mac = await self._joined.ask(("interface", mac), lambda: self._read_interface(mac))
        return self._interfaces[mac]

    async def _read_interface(self, mac: str) -> str:
        """Find out what Google knows of an interface. Returns its MAC address, or that of the first one."""
        if not self._own:
            project, zone = await self._ask("project/project-id"), await self._ask("instance/zone")
            name = await self._ask("instance/name")
            self._own = f"/projects/{project}/zones/{zone.rpartition('/')[2]}/instances/{name}"
        with reading("network-interfaces"):
            present = {
                interface["mac"]: interface["ip"]
                for interface in json.loads(await self._ask("instance/network-interfaces/"))
            }
            if mac not in present:
                mac, *_ = present
            if mac not in self._interfaces:
                found = _interfaces(await self._describe(), "networkIP")[present[mac]]
                subnet = await self._call("GET", _path(found["subnetwork"]))
                others = (
                    (secondary["ipCidrRange"], secondary["rangeName"])
                    for secondary in subnet.get("secondaryIpRanges", ())
                )
                ranges = tuple((IPv4Network(cidr), name) for cidr, name in ((subnet["ipCidrRange"], ""), *others))
                self._interfaces[mac] = Interface(found["name"], found["network"], ranges)
        return mac

    async def _describe(self) -> JSON:
        """This machine, as the API describes it."""
        return await self._joined.ask("instance", lambda: self._call("GET", self._own))

    # ---- Aliases of interfaces.

    async def _take(self, wanted: dict[Address, str]) -> None:
        """Move aliases here. Google refuses one that another interface still has."""
        own = {address: await self.interface(device) for address, device in wanted.items()}
        instances = await self._instances()
        with reading("instances"):
            here = instances.get(self._own) or await self._describe()
            for instance in instances.values():
                for interface in instance["networkInterfaces"]:
                    others = [
                        address
                        for address, ours in own.items()
                        if interface["network"] == ours.network  # others may use the same addresses
                        and (instance is not here or interface["name"] != ours.name)
                    ]
                    await self._change(instance, interface, remove=others, add=[])
            for name in {interface.name for interface in own.values()}:
                # Perhaps an instance is no longer MASTER.
                left = [address for address in own if own[address].name == name and address in self._wanted]
                added = [alias for address in left if (alias := own[address].find_range(address)) is not None]
                await self._change(here, _interfaces(here)[name], remove=left, add=added)
        for address in own:
            self._wanted.pop(address, None)

    async def _change(
        self, instance: JSON, interface: JSON, *, remove: list[Address], add: list[dict[str, str]]
    ) -> None:
        aliases = interface.get("aliasIpRanges", [])
        kept = [alias for alias in aliases if not any(_is_host(alias, address) for address in remove)]
        if kept + add != aliases:
            path = f"{_path(instance['selfLink'])}/updateNetworkInterface?networkInterface={interface['name']}"
            change = {"aliasIpRanges": kept + add, "fingerprint": interface["fingerprint"]}
            await self._finish(await self._call("PATCH", path, change))

    async def _instances(self) -> dict[str, JSON]:
        """The interfaces of all instances of the project, by the paths of the instances.

        Those of a zone that does not answer are missing. Otherwise, no address could be moved meanwhile.
        """

        def found(answer: JSON) -> list[JSON]:
            return [instance for zone in answer.get("items", {}).values() for instance in zone.get("instances", ())]

        path = f"{self._own.partition('/zones/')[0]}/aggregated/instances"
        instances = await self._list(path, found, fields=_INSTANCES, returnPartialSuccess="true")
        return {_path(instance["selfLink"]): instance for instance in instances}

    # ---- Routes. They cannot be changed, only replaced.

    async def _routes(self, address: Address, own: Interface) -> list[JSON]:
        """The routes to an address that lead to machines."""
        path = f"{_path(own.network).partition('/global/')[0]}/global/routes"
        wanted = f'destRange = "{_host(address)}"'
        with reading(path):
            routes = await self._list(path, lambda answer: answer.get("items", []), filter=wanted)
            routes = [route for route in routes if _path(route["network"]) == _path(own.network)]
            if found := [route for route in routes if "nextHopInstance" in route or "nextHopIp" in route]:
                return found
        subnet = "" if address.version == 6 else f"it is in no range of the subnet {own.ranges[0][0]}, and "
        raise CloudError(f"{subnet}no route of the network {own.network.rpartition('/')[2]} leads to {_host(address)}")

    def _leads_here(self, route: JSON) -> bool:
        return _path(route.get("nextHopInstance", "")) == self._own

    async def _replace_routes(self, address: Address, own: Interface) -> None:
        """Add a better route to this machine, and then remove the others, so that there is always one.

        If the best one leads here already, the last attempt could not remove the others.
        """
        routes = await self._routes(address, own)
        with reading("routes"):
            best = min(routes, key=lambda route: int(route["priority"]))
            if self._leads_here(best):
                routes.remove(best)
            else:
                await self._add_route(address, own, best)
            deletions = [await self._call("DELETE", _path(route["selfLink"]), unless=404) for route in routes]
            for deletion in deletions:
                await self._finish(deletion)

    async def _add_route(self, address: Address, own: Interface, best: JSON) -> None:
        """Add a route to this machine that is better than the best one until now."""
        priority = best["priority"] - 1 if best["priority"] else _USUAL_PRIORITY
        number = f"{crc32(_path(own.network).encode()):08x}-{priority}"
        name = f"pyvrrp-{str(address).replace('.', '-').replace(':', '-')}-{number}"
        kept: JSON = {key: best[key] for key in ("destRange", "network", "tags", "description") if key in best}
        new = {**kept, "name": name, "priority": priority, "nextHopInstance": self._own.removeprefix("/")}
        path = _path(best["selfLink"]).rpartition("/")[0]
        await self._finish(await self._call("POST", path, new))

    # ---- Requests.

    async def _list(self, path: str, content: Callable[[JSON], list[JSON]], **parameters: str) -> list[JSON]:
        """The `content` of all pages of an answer."""

        async def read(mark: str | None) -> tuple[list[JSON], str | None]:
            words = parameters if mark is None else {**parameters, "pageToken": mark}
            answer = await self._call("GET", f"{path}?{urlencode(words, quote_via=quote)}")
            return content(answer), answer.get("nextPageToken")

        return await self._joined.ask((path, *parameters.items()), lambda: all_pages(path, read))

    async def _finish(self, operation: JSON) -> None:
        """Return when an operation has ended."""
        until = time.monotonic() + _OPERATION_TIMEOUT_SECONDS
        with reading("operation"):
            while operation and operation["status"] != "DONE":
                if time.monotonic() > until:
                    raise CloudError(
                        f"the operation {operation['name']} has not ended after {_OPERATION_TIMEOUT_SECONDS:.0f} s"
                    )
                await asyncio.sleep(_POLL_SECONDS)
                operation = await self._call("GET", _path(operation["selfLink"]))
            for error in operation.get("error", {}).get("errors", ()):
                raise CloudError(f"{operation['operationType']}: {error['code']}: {error['message']}")

    async def _call(self, method: str, path: str, body: object = None, *, unless: int = 0) -> JSON:
        """The answer of the API. `unless`: a status that is no error; then the answer is empty."""
        if time.monotonic() >= self._token_ends:
            await self._joined.ask("token", self._read_token)
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"}
        data = b"" if body is None else json.dumps(body).encode()
        status, text = await request(method, self._api + path, headers, data)
        question = f"{method} {path.partition('?')[0].rpartition('/')[2]}"
        if status == unless:
            return {}
        with reading(question if status < 300 else f"{question}, status {status}"):
            answer: JSON = dict(json.loads(text))
            if status < 300:
                return answer
            message = str(answer["error"]["message"])
        if status == 401:
            self._token_ends = 0.0
        elif status == 403:
            permission = next((word.strip("'") for word in message.split() if word.startswith("'compute.")), None)
            if permission is not None:
                raise await self._missing_permission(permission)
            if "scope" in message:
                fix = f"gcloud compute instances set-service-account {self._place()} --scopes=cloud-platform"
                raise CloudError(f"the access scopes of this machine are too small: {message}", fix)
        raise CloudError(f"{question}: {message} (status {status})")

    async def _missing_permission(self, permission: str) -> CloudError:
        project = self._own.split("/")[2]
        account = await self._ask("instance/service-accounts/default/email")
        create = f"gcloud iam roles create pyvrrp --project={shlex.quote(project)} --permissions={','.join(RIGHTS)}"
        member = shlex.join((f"--member=serviceAccount:{account}", f"--role=projects/{project}/roles/pyvrrp"))
        fix = f"{create} && gcloud projects add-iam-policy-binding {shlex.quote(project)} {member}"
        return CloudError(f"the service account of this machine lacks the permission {permission}", fix)

    def _place(self) -> str:
        _, _, project, _, zone, _, name = self._own.split("/")
        return shlex.join((name, f"--project={project}", f"--zone={zone}"))

    async def _read_token(self) -> None:
        missing = CloudError("this machine has no service account: attach one")
        with reading("token"):
            answer = json.loads(await self._ask("instance/service-accounts/default/token", missing))
            self._token, self._token_ends = (
                answer["access_token"],
                time.monotonic() + answer["expires_in"] - _REFRESH_MARGIN_SECONDS,
            )

    async def _ask(self, path: str, missing: CloudError | None = None) -> str:
        """Read from the metadata server. `missing`: the error if there is nothing."""
        url = f"{self._metadata}/{path}{'?recursive=true' if path.endswith('/') else ''}"
        status, answer = await request("GET", url, {"Metadata-Flavor": "Google"}, limit=METADATA_TIMEOUT_SECONDS)
        if status != 200 or not answer.strip():
            raise missing or CloudError(f"the metadata server has no {path} (status {status})")
        return answer.decode(errors="replace").strip()


def _host(address: Address) -> str:
    return str(ip_network(address))


def _path(url: str) -> str:
    """The part of a URL that is the same for all addresses of the API."""
    return f"/projects/{url.partition('projects/')[2]}"


def _is_host(alias: dict[str, str], address: Address) -> bool:
    return ip_network(alias["ipCidrRange"]) == ip_network(address)


def _interfaces(instance: JSON, key: str = "name") -> dict[str, JSON]:
    return {interface[key]: interface for interface in instance["networkInterfaces"]}


def _holds(interface: JSON, address: Address) -> bool:
    return any(_is_host(alias, address) for alias in interface.get("aliasIpRanges", ()))


def _allows_vrrp(rule: JSON) -> bool:
    protocols = {allowed["IPProtocol"] for allowed in rule.get("allowed", ())}
    is_used = rule.get("direction", "INGRESS") == "INGRESS" and not rule.get("disabled")
    return is_used and not protocols.isdisjoint({"all", str(IPPROTO_VRRP)})
