"""Request the metrics of a director."""

from __future__ import annotations

import re
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPResponse

from tests.topology.helpers.net import Host, inside

ADDRESS = "127.0.0.1:9165"


def request(
    host: Host, path: str = "/metrics", address: str = ADDRESS, headers: dict[str, str] | None = None
) -> tuple[HTTPResponse, str]:
    """The response and its text. OSError if no server listens."""
    with closing(HTTPConnection(address, timeout=20)) as client:
        with inside(host.namespace):
            client.connect()
        client.request("GET", path, headers=headers or {})
        response = client.getresponse()
        return response, response.read().decode()


def serves(host: Host, address: str = ADDRESS) -> bool:
    try:
        return request(host, address=address)[0].status == 200
    except (OSError, HTTPException):  # the server can end during the answer
        return False


def value(text: str, metric: str) -> float:
    """The value of a metric with its labels."""
    found = re.search(rf"^{re.escape(metric)} (.+)$", text, re.MULTILINE)
    assert found is not None, f"no {metric} in:\n{text}"
    return float(found[1])
