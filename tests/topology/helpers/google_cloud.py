"""Simulated Google Cloud for a `Lab`.

Each request and each answer must fit Google's own description of the API, which google-api-python-client contains. The
rules of the service are those of its manual: an alias belongs to one interface, a change needs the present fingerprint,
routes have unique names, and changes are operations that take a while.
"""

from __future__ import annotations

import itertools
import json
import re
import threading
import time
from collections.abc import Callable, Iterable
from functools import cache
from importlib.resources import files
from ipaddress import ip_network
from typing import Any, Final
from urllib.parse import parse_qsl

from werkzeug.wrappers import Request, Response

from pyvrrp.extensions.cloud.google import RIGHTS
from tests.topology.helpers.clouds import API, METADATA, App, Cloud
from tests.topology.helpers.lab import VIP, Lab

PROJECT, ZONE = "demo", "europe-west1-b"
BASE: Final = "https://www.googleapis.com/compute/v1/projects"
NETWORK: Final = f"{BASE}/{PROJECT}/global/networks/lab"
SUBNET: Final = f"{BASE}/{PROJECT}/regions/europe-west1/subnetworks/lab"
TOKEN: Final = "ya29.token"


@cache
def description() -> dict[str, Any]:
    place = files("googleapiclient") / "discovery_cache/documents/compute.v1.json"
    found: dict[str, Any] = json.loads(place.read_text())
    # It recommends this parameter in its text, and lacks it in the list, which Google's manual has.
    found["resources"]["instances"]["methods"]["aggregatedList"]["parameters"]["returnPartialSuccess"] = {}
    return found


def find_method(method: str, path: str) -> tuple[str, dict[str, Any], dict[str, str]]:
    """The method of the API for a request, such as instances.get, and the parameters in the path."""
    for name, resource in description()["resources"].items():
        for word, about in resource["methods"].items():
            pattern = re.sub(r"\{\+?(\w+)\}", r"(?P<\1>[^/]+)", about["path"])
            if about["httpMethod"] == method and (match := re.fullmatch(pattern, path)):
                return f"{name}.{word}", about, match.groupdict()
    raise AssertionError(f"the API has no {method} {path}")


def check_schema(value: Any, about: dict[str, Any], where: str) -> None:
    """Raise AssertionError if a value does not fit its description."""
    if reference := about.get("$ref"):
        about = description()["schemas"][reference]
    kind = about.get("type", "any")
    python = {"object": dict, "array": list, "string": str, "integer": int, "number": (int, float), "boolean": bool}
    assert kind == "any" or isinstance(value, python[kind]), f"{where} is no {kind}: {value!r}"
    if kind == "array":
        for item in value:
            check_schema(item, about["items"], where)
    elif kind == "object":
        for key, item in value.items():
            known = about.get("properties", {}).get(key) or about.get("additionalProperties")
            assert known, f"{where} has no {key}"
            check_schema(item, known, f"{where}.{key}")


class GoogleCloud(Cloud):
    """The directors are instances in one subnet, and share a service account with `rights`."""

    def __init__(self, lab: Lab, rights: Iterable[str] = RIGHTS) -> None:
        super().__init__()
        self.rights = set(rights)
        self.duration = 0.3
        """Seconds that an operation takes."""
        self.wrong: list[str] = []
        """Requests and answers that do not fit the description of the API."""
        self.instances: dict[str, Any] = {
            name: {
                "name": name,
                "selfLink": f"{BASE}/{PROJECT}/zones/{ZONE}/instances/{name}",
                "canIpForward": True,
                "networkInterfaces": [
                    {
                        "name": "nic0",
                        "network": NETWORK,
                        "subnetwork": SUBNET,
                        "networkIP": lab.address(name),
                        "fingerprint": "0",
                    }
                ],
            }
            for name in lab.hosts
        }
        self.silent_zone = ""
        """A zone that does not answer."""
        self.own_addresses = {f"{lab.address(name)}/32" for name in lab.hosts}
        self.routes: dict[str, dict[str, Any]] = {}
        self.firewalls: list[dict[str, Any]] = []
        self._operations: dict[str, tuple[float, dict[str, Any], Callable[[], None]]] = {}
        self._numbers, self._settling = itertools.count(), threading.RLock()  # each request has a thread
        busy = _error(503, "The service is currently unavailable.")
        for name, host in lab.hosts.items():
            gate = self.gate(name, self.api, busy, lambda environ, _: environ["REQUEST_METHOD"])
            self.serve(host, API, gate)
            self.serve(host, METADATA, _metadata(name, lab.mac(name), lab.address(name)))

    def holders(self, address: str = VIP) -> list[str]:
        """The directors whose interface has the alias."""
        self._settle()
        return [name for name in self.instances if f"{address}/32" in self._aliases(name)]

    def add_route(self, destination: str, name: str) -> Callable[[], str]:
        """Add a route to a director, and return a function that tells which one has the best route."""
        route = {"name": f"vip{len(self.routes)}", "destRange": destination, "network": NETWORK, "priority": 1000}
        self._add_route(route | {"nextHopInstance": self.instances[name]["selfLink"]})

        def holder() -> str:
            with self._settling:
                self._settle()
                routes = [entry for entry in self.routes.values() if entry["destRange"] == destination]
            best: str = min(routes, key=lambda one: one["priority"])["nextHopInstance"]
            return best.rpartition("/")[2]

        return holder

    def _aliases(self, name: str) -> list[str]:
        (interface,) = self.instances[name]["networkInterfaces"]
        return [alias["ipCidrRange"] for alias in interface.get("aliasIpRanges", []) if interface["network"] == NETWORK]

    def _add_route(self, route: dict[str, Any]) -> None:
        link = f"{BASE}/{PROJECT}/global/routes/{route['name']}"
        hop = f"{BASE}/{route['nextHopInstance'].partition('projects/')[2]}"
        self.routes[route["name"]] = route | {"selfLink": link, "nextHopInstance": hop, "routeType": "STATIC"}

    def _settle(self) -> None:
        """Complete the operations whose time has come."""
        with self._settling:
            for ends, operation, effect in list(self._operations.values()):
                if operation["status"] != "DONE" and time.monotonic() >= ends:
                    try:
                        effect()
                    except ValueError as error:
                        code = "IP_IN_USE_BY_ANOTHER_RESOURCE"
                        operation["error"] = {"errors": [{"code": code, "message": str(error)}]}
                    operation["status"] = "DONE"

    def _start(self, kind: str, place: str, effect: Callable[[], None]) -> dict[str, Any]:
        name = f"operation-{next(self._numbers)}"
        link = f"{BASE}/{PROJECT}/{place}/operations/{name}"
        operation = {"name": name, "operationType": kind, "selfLink": link, "status": "RUNNING"}
        self._operations[name] = (time.monotonic() + self.duration, operation, effect)
        return operation

    @property
    def api(self) -> App:
        @Request.application
        def app(request: Request) -> Response:
            if request.headers.get("Authorization") != f"Bearer {TOKEN}":
                return _error(401, "Request had invalid authentication credentials.")
            try:
                name, about, path = find_method(request.method, request.path.removeprefix("/compute/v1/"))
                query = dict(parse_qsl(request.query_string.decode()))
                unknown = query.keys() - about["parameters"].keys() - description()["parameters"].keys()
                assert not unknown, f"{name} has no parameter {unknown}"
                body = request.json if request.data else None
                assert (body is None) is ("request" not in about), f"{name}: body {body!r}"
                if body is not None:
                    check_schema(body, about["request"], name)
                answer = self._answer(name, path, query, body)
                if not isinstance(answer, Response):
                    check_schema(answer, about["response"], f"answer of {name}")
                    answer = Response(json.dumps(answer), content_type="application/json")
            except AssertionError as error:
                self.wrong.append(str(error))
                return _error(400, str(error))
            return answer

        return app

    def _answer(self, name: str, path: dict[str, str], query: dict[str, str], body: Any) -> dict[str, Any] | Response:
        self._settle()
        right = f"compute.{name.replace('insert', 'create').replace('aggregatedList', 'list')}"
        if name != "instances.testIamPermissions" and right not in self.rights:
            return _error(403, f"Required '{right}' permission for 'projects/{PROJECT}'")
        match name:
            case "instances.get":
                return self.instances[path["instance"]]
            case "instances.aggregatedList":
                zones = {"zones/us-east1-b": {}, f"zones/{ZONE}": {"instances": list(self.instances.values())}}
                if self.silent_zone and query.get("returnPartialSuccess") != "true":
                    return _error(503, f"Internal error. ({self.silent_zone} is unreachable)")
                zones |= {name: {} for name in zones if name == self.silent_zone}
                names = list(zones)  # one zone on each page
                page = int(query.get("pageToken", 0))
                following = {"nextPageToken": str(page + 1)} if page + 1 < len(names) else {}
                return {"items": {names[page]: zones[names[page]]}, **following}
            case "instances.testIamPermissions":
                return {"permissions": [permission for permission in body["permissions"] if permission in self.rights]}
            case "instances.getEffectiveFirewalls":
                return {"firewalls": self.firewalls}
            case "instances.updateNetworkInterface":
                return self._update(path["instance"], query["networkInterface"], body)
            case "subnetworks.get":
                second = {"rangeName": "vips", "ipCidrRange": "10.7.0.0/24"}
                return {"ipCidrRange": "192.0.2.0/24", "secondaryIpRanges": [second]}
            case "routes.list":
                wanted = re.fullmatch(r'destRange = "(.+)"', query["filter"])
                assert wanted, query["filter"]
                with self._settling:
                    found = [route for route in self.routes.values() if route["destRange"] == wanted[1]]
                return {"items": found} if found else {}
            case "routes.insert":
                if body["name"] in self.routes:
                    return _error(409, f"The resource '{body['name']}' already exists")
                assert re.fullmatch(r"[a-z]([-a-z0-9]{0,61}[a-z0-9])?", body["name"]), body["name"]
                return self._start("insert", "global", lambda: self._add_route(body))
            case "routes.delete":
                if path["route"] not in self.routes:
                    return _error(404, f"The resource '{path['route']}' was not found")
                return self._start("delete", "global", lambda: (self.routes.pop(path["route"], None), None)[1])
            case "zoneOperations.get" | "globalOperations.get":
                return self._operations[path["operation"]][1]
        raise AssertionError(f"{name} is not simulated")

    def _update(self, instance: str, name: str, body: dict[str, Any]) -> dict[str, Any] | Response:
        (interface,) = (nic for nic in self.instances[instance]["networkInterfaces"] if nic["name"] == name)
        if "fingerprint" not in body:
            return _error(400, "Invalid value for field 'resource.fingerprint': ''.")
        if body["fingerprint"] != interface["fingerprint"]:
            return _error(412, "Supplied fingerprint does not match current fingerprint.")
        interface["fingerprint"] = str(int(interface["fingerprint"]) + 1)

        def change() -> None:
            for alias in body["aliasIpRanges"]:
                own = "10.7.0.0/24" if alias.get("subnetworkRangeName") == "vips" else "192.0.2.0/24"
                if not ip_network(alias["ipCidrRange"]).subnet_of(ip_network(own)):  # type: ignore[arg-type]
                    raise ValueError(f"{alias['ipCidrRange']} is not in {own}")
                others = [alias for name in self.instances if name != instance for alias in self._aliases(name)]
                if alias["ipCidrRange"] in {*others, *self.own_addresses}:
                    raise ValueError(f"IP '{alias['ipCidrRange']}' is already being used by another resource.")
            interface["aliasIpRanges"] = body["aliasIpRanges"]

        return self._start("updateNetworkInterface", f"zones/{ZONE}", change)


def _error(status: int, message: str) -> Response:
    text = json.dumps({"error": {"code": status, "message": message, "errors": [{"message": message}]}})
    return Response(text, status, content_type="application/json")


def _metadata(name: str, mac: str, address: str) -> App:
    values = {
        "project/project-id": PROJECT,
        "instance/zone": f"projects/123456789/zones/{ZONE}",
        "instance/name": name,
        "instance/network-interfaces/": json.dumps([{"mac": mac, "ip": address, "network": "projects/1/networks/lab"}]),
        "instance/service-accounts/default/email": "directors@demo.iam.gserviceaccount.com",
        "instance/service-accounts/default/token": json.dumps(
            {"access_token": TOKEN, "expires_in": 3599, "token_type": "Bearer"}
        ),
    }

    @Request.application
    def app(request: Request) -> Response:
        if request.headers.get("Metadata-Flavor") != "Google":
            return Response(status=403)
        path = request.path.removeprefix("/computeMetadata/v1/")
        return Response(values[path]) if path in values else Response(status=404)

    return app
