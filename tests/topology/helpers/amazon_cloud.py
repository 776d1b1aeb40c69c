"""Simulated AWS for a `Lab`: moto, with signatures and rights.

moto needs seconds to load, so tests import this module only in the fixture that uses it.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from typing import Any, Final
from urllib.parse import parse_qs

from moto.core.authorization import enable_iam_authentication
from moto.ec2.models import ec2_backends
from moto.ec2.responses.elastic_network_interfaces import ElasticNetworkInterfaces
from moto.ec2.responses.route_tables import RouteTables
from moto.iam.models import iam_backends
from moto.moto_server.werkzeug_app import create_backend_app
from moto.sts.models import sts_backends
from werkzeug.wrappers import Request, Response

from pyvrrp.extensions.cloud.aws import POLICY
from tests.topology.helpers.clouds import API, METADATA, App, Cloud
from tests.topology.helpers.lab import VIP, Lab

RIGHTS: Final[Any] = POLICY["Statement"][0]["Action"]
ACCOUNT, REGION = "123456789012", "eu-central-1"


def _assign(self: Any) -> Any:
    """AssignPrivateIpAddresses by AWS's reference: moto does not know AllowReassignment, and accepts DryRun."""
    parameters = self._get_params()
    if "DryRun" in parameters:
        self.ec2_backend.raise_error("UnknownParameter", "The parameter DryRun is not recognized")
    own, wanted = parameters["NetworkInterfaceId"], parameters["PrivateIpAddresses"]
    for eni in self.ec2_backend.enis.values():
        taken = [address for address in eni.private_ip_addresses if address["PrivateIpAddress"] in wanted]
        if taken and eni.id != own:
            if any(entry["Primary"] for entry in taken) or str(parameters.get("AllowReassignment")).lower() != "true":
                self.ec2_backend.raise_error("InvalidParameterValue", f"{wanted} is already assigned")
            eni.private_ip_addresses[:] = [address for address in eni.private_ip_addresses if address not in taken]
    return _assign_by_moto(self)


def _replace(self: Any) -> Any:
    self.error_on_dryrun()
    return _replace_by_moto(self)


_assign_by_moto = ElasticNetworkInterfaces.assign_private_ip_addresses
_replace_by_moto = RouteTables.replace_route


class AwsCloud(Cloud):
    """The directors are in one subnet, and have a role with `rights`."""

    def __init__(self, lab: Lab, rights: Iterable[str] = RIGHTS) -> None:
        super().__init__()
        ElasticNetworkInterfaces.assign_private_ip_addresses = _assign  # type: ignore[method-assign]
        RouteTables.replace_route = _replace  # type: ignore[method-assign]
        for backends in (ec2_backends, iam_backends, sts_backends):
            backends.reset()
        self.ec2 = ec2_backends[ACCOUNT][REGION]
        self._iam = iam_backends[ACCOUNT]["aws"]
        self.vpc = self.ec2.create_vpc("192.0.2.0/24")
        subnet = self.ec2.create_subnet(self.vpc.id, "192.0.2.0/24")
        add = self.ec2.create_network_interface
        self._group = self.ec2.create_security_group("directors", "directors", vpc_id=self.vpc.id)
        self.interfaces = {name: add(subnet, lab.address(name), group_ids=[self._group.id]) for name in lab.hosts}
        self._iam.create_role("director", "{}", "/", None, "", [], None)
        self.allow(rights)
        arn = f"arn:aws:iam::{ACCOUNT}:role/director"
        role = sts_backends[ACCOUNT]["aws"].assume_role(REGION, "director", arn, "", 3600, "")
        self.credentials = {
            "Code": "Success",
            "AccessKeyId": role.access_key_id,
            "SecretAccessKey": role.secret_access_key,
            "Token": role.session_token,
            "Expiration": (datetime.now(UTC) + timedelta(hours=6)).strftime("%Y-%m-%dT%H:%M:%SZ"),
        }
        self._authentication = enable_iam_authentication()
        self._authentication.__enter__()
        text = "<Response><Errors><Error><Code>RequestLimitExceeded</Code><Message>Request limit exceeded.</Message>"
        busy = Response(f"{text}</Error></Errors></Response>", 503)
        self.history: list[list[str]] = []
        """The holders of the VIP after each request. A test could miss one that has it only for a moment."""
        moto = self._with_history(create_backend_app("ec2"))
        for name, host in lab.hosts.items():
            self.serve(host, API, self.gate(name, moto, busy, lambda _, body: parse_qs(body.decode())["Action"][0]))
            self.serve(host, METADATA, self._metadata(name, lab.mac(name)))

    def _with_history(self, app: App) -> App:
        def handle(environ: Any, start_response: Any) -> Iterable[bytes]:
            answer = app(environ, start_response)
            self.history.append(self.holders())
            return answer

        return handle

    def allow(self, rights: Iterable[str]) -> None:
        """Change the rights of the role."""
        statement = {"Effect": "Allow", "Action": [*rights], "Resource": "*"}
        policy = {"Version": "2012-10-17", "Statement": [statement]}
        self._iam.put_role_policy("director", "policy", json.dumps(policy))

    def holders(self, address: str = VIP) -> list[str]:
        """The directors whose interface has the private address."""
        return [
            name
            for name, eni in self.interfaces.items()
            if any(entry["PrivateIpAddress"] == address for entry in eni.private_ip_addresses)
        ]

    def take(self, address: str, name: str) -> None:
        """Move a private address behind the directors' backs."""
        self.ec2.unassign_private_ip_addresses(self.interfaces[self.holders(address)[0]].id, [address])
        self.ec2.assign_private_ip_addresses(self.interfaces[name].id, [address])

    def open_to(self, network: str) -> None:
        """Let VRRP from this network pass the security group of the directors."""
        self.ec2.authorize_security_group_ingress(self._group.id, "112", "0", "0", [{"CidrIp": network}])

    def add_elastic_ip(self, address: str) -> Callable[[], str | None]:
        """Returns a function that tells which director has it."""
        allocated = self.ec2.allocate_address("vpc", address)
        return lambda: self._name(allocated.eni)

    def add_route(self, destination: str, name: str) -> Callable[[], str | None]:
        """Add a route to a director, and return a function that tells which one has it."""
        table = self.ec2.describe_route_tables(filters={"vpc-id": [self.vpc.id]})[0]
        word = "destination_ipv6_cidr_block" if ":" in destination else "destination_cidr_block"
        block = {"destination_cidr_block": None, word: destination}
        route = self.ec2.create_route(table.id, **block, interface_id=self.interfaces[name].id)
        return lambda: self._name(table._routes[route.id].interface)

    def _name(self, interface: Any) -> str | None:
        return next((name for name, eni in self.interfaces.items() if eni is interface), None)

    def _metadata(self, name: str, mac: str) -> App:
        """IMDSv2: it answers only with a token."""
        eni = self.interfaces[name]
        about = f"network/interfaces/macs/{mac}/"
        values = {
            "placement/region": REGION,
            "mac": mac,
            "network/interfaces/macs/": f"{mac}/",
            f"{about}interface-id": eni.id,
            f"{about}vpc-id": self.vpc.id,
            f"{about}subnet-ipv4-cidr-block": "192.0.2.0/24",
            f"{about}local-ipv4s": eni.private_ip_address,
            "iam/security-credentials/": "director",
        }

        @Request.application
        def app(request: Request) -> Response:
            if request.path == "/latest/api/token":
                valid = request.method == "PUT" and "X-aws-ec2-metadata-token-ttl-seconds" in request.headers
                return Response(f"token of {name}") if valid else Response(status=400)
            if request.headers.get("X-aws-ec2-metadata-token") != f"token of {name}":
                return Response(status=401)
            path = request.path.removeprefix("/latest/meta-data/")
            if path == "iam/security-credentials/director":
                return Response(json.dumps(self.credentials))
            return Response(values[path]) if path in values else Response(status=404)

        return app

    def close(self) -> None:
        super().close()
        self._authentication.__exit__(None, None, None)
        ElasticNetworkInterfaces.assign_private_ip_addresses = _assign_by_moto  # type: ignore[method-assign]
        RouteTables.replace_route = _replace_by_moto  # type: ignore[method-assign]
