"""Simulated clouds for a `Lab`: what they have in common, and Hetzner Cloud.

Their servers listen on the loopback interface of each director, whose namespace has no route out. ENDPOINTS are their
addresses; tests/conftest.py makes sure that no test can use others.
"""

from __future__ import annotations

import io
import json
import logging
import re
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from werkzeug.serving import make_server
from werkzeug.wrappers import Request, Response

from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import Host, inside

API, METADATA = 5080, 5081
ENDPOINTS: Final = {
    "AWS_ENDPOINT_URL_EC2": f"http://127.0.0.1:{API}",
    "AWS_EC2_METADATA_SERVICE_ENDPOINT": f"http://127.0.0.1:{METADATA}",
    "CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE": f"http://127.0.0.1:{API}/compute/v1/",
    "GCE_METADATA_HOST": f"127.0.0.1:{METADATA}",
    "HCLOUD_ENDPOINT": f"https://127.0.0.1:{API}/v1",
    "HCLOUD_METADATA_ENDPOINT": f"http://localhost:{METADATA}/hetzner/v1/metadata",
}

App = Callable[[Mapping[str, Any], Any], Iterable[bytes]]


class Cloud:
    """HTTP servers for the directors. Answers of the API can be late or refusals."""

    def __init__(self) -> None:
        self.delay = 0.0
        """Seconds before each request to the API is handled."""
        self.delays: dict[str, float] = {}
        """The same for single directors."""
        self.refusals = 0
        """Number of requests that are refused next."""
        self.requests: Counter[tuple[str, str]] = Counter()
        """Number of requests of each director, by action."""
        self._servers: list[Any] = []
        logging.getLogger("werkzeug").setLevel(logging.ERROR)

    def serve(self, host: Host, port: int, app: App, certificate: tuple[str, str] | None = None) -> None:
        """With a certificate and its key, over TLS."""
        with inside(host.namespace):
            server = make_server("127.0.0.1", port, app, threaded=True, ssl_context=certificate)
        self._servers.append(server)
        threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()

    def gate(self, name: str, app: App, refusal: Response, action: Callable[[Any, bytes], str]) -> App:
        """The API for one director."""

        def handle(environ: Any, start_response: Any) -> Iterable[bytes]:
            body = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
            environ["wsgi.input"] = io.BytesIO(body)
            self.requests[name, action(environ, body)] += 1
            time.sleep(self.delays.get(name, self.delay))
            if self.refusals:
                self.refusals -= 1
                return refusal(environ, start_response)
            return app(environ, start_response)

        return handle

    def close(self) -> None:
        for server in self._servers:
            server.shutdown()
            server.server_close()


class HetznerCloud(Cloud):
    """The directors are servers 1, 2 …, and the project has these floating IPs."""

    TOKEN = "secret-token"

    def __init__(self, lab: Lab, *addresses: str, certificate: tuple[str, str]) -> None:
        super().__init__()
        self.floating_ips = [_floating_ip(number, address) for number, address in enumerate(addresses, 1)]
        busy = _json({"error": {"code": "rate_limit_exceeded", "message": "limit of 3600 requests reached"}}, 429)
        for number, (name, host) in enumerate(lab.hosts.items(), 1):
            api = self.gate(name, self.api, busy, lambda environ, _: environ["REQUEST_METHOD"])
            self.serve(host, API, api, certificate)
            self.serve(host, METADATA, _own_id(number))

    def holders(self) -> list[int | None]:
        """The server of each floating IP."""
        return [floating["server"] for floating in self.floating_ips]

    @property
    def api(self) -> App:
        @Request.application
        def app(request: Request) -> Response:
            if request.headers.get("Authorization") != f"Bearer {self.TOKEN}":
                return _json({"error": {"code": "unauthorized", "message": "unable to authenticate"}}, 401)
            if (request.method, request.path) == ("GET", "/v1/floating_ips"):
                return self._list(request.args.get("page", 1, int))
            assign = re.fullmatch(r"/v1/floating_ips/(\d+)/actions/assign", request.path)
            if request.method == "POST" and assign:
                found = self.floating_ips[int(assign[1]) - 1]
                if found["server"] == request.json["server"]:
                    return _json({"error": {"code": "floating_ip_assigned", "message": "already assigned"}}, 422)
                found["server"] = request.json["server"]
                return _json({"action": _action(found)}, 201)
            return _json({"error": {"code": "not_found", "message": "not found"}}, 404)

        return app

    def _list(self, page: int) -> Response:
        """One floating IP on each page, so that clients have to read several."""
        last = len(self.floating_ips)
        pagination = {"page": page, "per_page": 1, "last_page": last, "total_entries": last}
        pagination |= {"previous_page": page - 1 or None, "next_page": page + 1 if page < last else None}
        return _json({"floating_ips": self.floating_ips[page - 1 : page], "meta": {"pagination": pagination}})


def _floating_ip(number: int, address: str) -> dict[str, Any]:
    return {
        "id": number,
        "ip": address,
        "type": "ipv6" if ":" in address else "ipv4",
        "server": None,
        "name": f"vip{number}",
        "description": "",
        "dns_ptr": [],
        "blocked": False,
        "home_location": {"id": 1, "name": "fsn1"},
        "protection": {"delete": False},
        "labels": {},
        "created": "2026-01-01T00:00:00+00:00",
    }


def _action(floating_ip: dict[str, Any]) -> dict[str, Any]:
    at = "2026-01-01T00:00:00+00:00"
    about = [{"id": floating_ip["id"], "type": "floating_ip"}, {"id": floating_ip["server"], "type": "server"}]
    state = {"status": "success", "progress": 100, "error": None, "started": at, "finished": at}
    return {"id": 1, "command": "assign_floating_ip", "resources": about, **state}


def _json(value: object, status: int = 200) -> Response:
    return Response(json.dumps(value), status, content_type="application/json")


def _own_id(number: int) -> App:
    @Request.application
    def app(request: Request) -> Response:
        known = request.path == "/hetzner/v1/metadata/instance-id"
        return Response(str(number)) if known else Response(status=404)

    return app
