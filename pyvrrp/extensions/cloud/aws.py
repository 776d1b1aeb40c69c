"""Moves addresses to this machine in AWS, by the documented requests of EC2 (API version 2016-11-15).

The role of the machine grants the permissions, and the metadata service (IMDSv2) has its credentials. An address of the
interface's subnet is a secondary private address. Any other address is an Elastic IP, or the destination of routes.
"""

from __future__ import annotations

import hashlib
import hmac
import json
import os
import time
from collections.abc import Iterable
from datetime import UTC, datetime
from ipaddress import IPv4Network, ip_address, ip_network
from shlex import join
from typing import Final
from urllib.parse import quote, urlencode, urlsplit
from xml.etree import ElementTree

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

POLICY: Final = {
    "Version": "2012-10-17",
    "Statement": [
        {
            "Effect": "Allow",
            "Action": [
                "ec2:DescribeNetworkInterfaces",
                "ec2:AssignPrivateIpAddresses",
                "ec2:DescribeAddresses",
                "ec2:AssociateAddress",
                "ec2:DescribeRouteTables",
                "ec2:ReplaceRoute",
                "ec2:DescribeSecurityGroups",
            ],
            "Resource": "*",
        }
    ],
}
"""The permissions that the role needs. The last one is only for `pyvrrp doctor`."""
_ROLES: Final = "iam/security-credentials/"
"""Where the metadata service has the role and its credentials."""
_DENIED: Final = ("UnauthorizedOperation", "AccessDenied")
_GROUPS: Final = "groupSet/item/groupId"
_EXPIRED: Final = ("RequestExpired", "ExpiredToken", "InvalidClientTokenId")
"""Errors after which the credentials are read again."""
_TOKEN_TTL_SECONDS: Final = 21600
"""Seconds for which a token of the metadata service is valid."""
_REFRESH_MARGIN_SECONDS: Final = 240.0
"""Credentials are refreshed this many seconds before they expire. AWS has new ones at least five minutes before."""


@frozen
class Interface:
    id: str
    vpc: str
    subnet: IPv4Network
    own_address: str
    """The primary private address."""


class Aws(Provider):
    """AWS, with the permissions of this machine's role."""

    def __init__(self) -> None:
        self._metadata = (os.environ.get("AWS_EC2_METADATA_SERVICE_ENDPOINT") or METADATA_SERVICE).rstrip("/")
        self._token, self._token_ends = "", 0.0
        self._credentials: dict[str, str] = {}
        self._interfaces: dict[str, Interface] = {}
        """By MAC address: another interface can get the name of a former one."""
        self._region, self._ec2 = "", ""
        self._joined = Joined()

    async def is_here(self, address: Address, device: str) -> bool:
        own = await self.interface(device)
        if address in own.subnet:
            held = (await self.describe(own)).iterfind("privateIpAddressesSet/item/privateIpAddress")
            return any(element.text == str(address) for element in held)
        return all(place.get("networkInterfaceId") == own.id for place in await self._places(address, own))

    async def dry_run(self, address: Address, device: str) -> None:
        own = await self.interface(device)
        described = await self.describe(own)
        if address in own.subnet:
            # This request has no DryRun. The machine has the address already, so any answer but a refusal is good.
            await self._assign(own, own.own_address, dry_run=True)
            return
        if "routeTableId" in await self._redirect(address, own, DryRun="true") and is_checked(described):
            fix = f"aws ec2 modify-network-interface-attribute --no-source-dest-check --network-interface-id {own.id}"
            raise CloudError(f"the source/destination check of {own.id} is on, so that AWS drops packets for it", fix)

    async def move(self, address: Address, device: str) -> None:
        own = await self.interface(device)
        if address in own.subnet:
            await self._assign(own, str(address), AllowReassignment="true")
        else:
            await self._redirect(address, own)

    async def interface(self, device: str) -> Interface:
        """What AWS knows of a network device. For one that AWS does not know, such as lo: of the first interface."""
        mac = mac_address(device)
        if mac not in self._interfaces:
            mac = await self._joined.ask(("mac", mac), lambda: self._known(mac))
        if mac not in self._interfaces:
            self._interfaces[mac] = await self._joined.ask(mac, lambda: self._read_interface(mac))
        return self._interfaces[mac]

    async def _known(self, mac: str) -> str:
        known = [name.rstrip("/") for name in (await self._ask("network/interfaces/macs/")).split()]
        return mac if mac in known else (await self._ask("mac")).strip()

    async def _read_interface(self, mac: str) -> Interface:
        about = f"network/interfaces/macs/{mac}"
        with reading(about):
            return Interface(
                id=await self._ask(f"{about}/interface-id"),
                vpc=await self._ask(f"{about}/vpc-id"),
                subnet=IPv4Network(await self._ask(f"{about}/subnet-ipv4-cidr-block")),
                own_address=(await self._ask(f"{about}/local-ipv4s")).split()[0],
            )

    async def describe(self, own: Interface) -> ElementTree.Element:
        """The description of an interface: its addresses, its security groups, and its source/destination check."""
        found = await self.call("DescribeNetworkInterfaces", {"NetworkInterfaceId.1": own.id})
        item = found.find("networkInterfaceSet/item")
        if item is None:
            raise CloudError(f"AWS does not know {own.id}, the network interface of this machine")
        return item

    async def closed_to(self, peers: Iterable[Address], device: str) -> list[CloudError]:
        numbers = [group.text or "" for group in (await self.describe(await self.interface(device))).iterfind(_GROUPS)]
        wanted = {f"GroupId.{place}": number for place, number in enumerate(numbers, 1)}
        groups = await self.call("DescribeSecurityGroups", wanted)
        found = groups.iterfind("securityGroupInfo/item/ipPermissions/item")
        rules = [rule for rule in found if rule.findtext("ipProtocol") in ("-1", str(IPPROTO_VRRP))]
        # Whether a peer belongs to another group or to a prefix list is unknown. Then it counts as allowed.
        if any(rule.find(f"{word}/item") is not None for rule in rules for word in ("groups", "prefixListIds")):
            return []
        ranges = [element.text or "" for rule in rules for element in (*rule.iter("cidrIp"), *rule.iter("cidrIpv6"))]
        with reading("DescribeSecurityGroups"):
            allowed = [ip_network(cidr, strict=False) for cidr in ranges]
            group = numbers[0]
        closed = [peer for peer in peers if not any(peer in network for network in allowed)]
        return [_closed(group, peer) for peer in closed]

    async def _assign(self, own: Interface, address: str, *, dry_run: bool = False, **options: str) -> None:
        parameters = {"NetworkInterfaceId": own.id, "PrivateIpAddress.1": address, **options}
        await self.call("AssignPrivateIpAddresses", parameters, dry_run=dry_run)

    async def _redirect(self, address: Address, own: Interface, **options: str) -> dict[str, str]:
        """Move an Elastic IP, or change all routes to the address. Returns the last of its places."""
        found: dict[str, str] = {}
        for found in await self._places(address, own):
            parameters = {"NetworkInterfaceId": own.id, **options}
            if "routeTableId" in found:
                parameters |= {"RouteTableId": found["routeTableId"], _destination(address): _host(address)}
                await self.call("ReplaceRoute", parameters)
            elif options or not self._moves_along(found):
                parameters |= {"AllocationId": found["allocationId"], "AllowReassociation": "true"}
                await self.call("AssociateAddress", parameters)
        return found

    def _moves_along(self, elastic_ip: dict[str, str]) -> bool:
        private = elastic_ip.get("privateIpAddress")
        return bool(private) and ip_address(private or "") in self.moved

    async def _places(self, address: Address, own: Interface) -> list[dict[str, str]]:
        """Where AWS sends the packets: the association of an Elastic IP, or one route in each route table."""
        if address.version == 4:
            found = await self.call("DescribeAddresses", _filter("public-ip", str(address)))
            if places := found.findall("addressesSet/item"):
                return [{child.tag: child.text or "" for child in place} for place in places]
        field = _destination(address)
        tables = await self.call("DescribeRouteTables", _filter("vpc-id", own.vpc))
        routes = [
            {child.tag: child.text or "" for child in route} | {"routeTableId": table.findtext("routeTableId", "")}
            for table in tables.iterfind("routeTableSet/item")
            for route in table.iterfind("routeSet/item")
            if route.findtext(field[0].lower() + field[1:]) == _host(address)
        ]
        if routes:
            return routes
        if address.version == 6:
            raise CloudError(f"no route table has a route to {_host(address)}: AWS moves IPv6 addresses only by routes")
        raise CloudError(
            f"it is neither in {own.subnet} nor an Elastic IP, and no route table has a route to {_host(address)}"
        )

    async def call(self, action: str, parameters: dict[str, str], *, dry_run: bool = False) -> ElementTree.Element:
        """The answer of EC2. In a dry run, only missing permissions and a malformed answer are errors."""
        if action.startswith("Describe"):
            return await self._joined.ask((action, *parameters.items()), lambda: self._describe(action, parameters))
        return await self._call(action, parameters, dry_run=dry_run)

    async def _describe(self, action: str, parameters: dict[str, str]) -> ElementTree.Element:
        async def read(mark: str | None) -> tuple[ElementTree.Element, str | None]:
            page = await self._call(action, parameters if mark is None else {**parameters, "NextToken": mark})
            return page, page.findtext("nextToken")

        whole = ElementTree.Element(action)
        whole.extend(await all_pages(action, read))
        return whole

    async def _call(self, action: str, parameters: dict[str, str], *, dry_run: bool = False) -> ElementTree.Element:
        ends = self._credentials.get("Expiration")
        if ends is None or datetime.fromisoformat(ends).timestamp() - time.time() < _REFRESH_MARGIN_SECONDS:
            try:
                self._credentials = await self._joined.ask("credentials", self._read_credentials)
            except CloudError:
                if not self._credentials:  # otherwise they may still be valid
                    raise
        keys = self._credentials
        body = urlencode({"Action": action, "Version": "2016-11-15", **parameters}, quote_via=quote).encode()
        headers = signed_headers(keys, self._region, urlsplit(self._ec2).netloc, datetime.now(UTC), body)
        status, answer = await request("POST", self._ec2, headers, body)
        try:
            tree = ElementTree.fromstring(answer)
        except ElementTree.ParseError:
            raise CloudError(f"{action}: status {status} from {self._ec2}") from None
        for element in tree.iter():
            element.tag = element.tag.rpartition("}")[2]
        code = next((element.text for element in tree.iter("Code")), None)
        if status == 200 or code == "DryRunOperation":
            return tree
        if code in _DENIED:
            role = await self._role()
            command = ("aws", "iam", "put-role-policy", "--role-name", role, "--policy-name", "pyvrrp")
            fix = join((*command, "--policy-document", json.dumps(POLICY)))
            raise CloudError(f"the role of this machine lacks the permission ec2:{action}", fix)
        if code in _EXPIRED:
            self._credentials = {}
        elif code == "InvalidNetworkInterfaceID.NotFound":  # it was replaced
            self._interfaces = {}
        elif dry_run and status == 400 and code != "PrivateIpAddressLimitExceeded":
            return tree
        raise CloudError(f"{action}: {code}: {next((element.text for element in tree.iter('Message')), status)}")

    async def _read_credentials(self) -> dict[str, str]:
        """The credentials of the machine's role. The first call also finds the region and the address of EC2."""
        role = await self._role()
        with reading(_ROLES + role):
            answer: dict[str, str] = dict(json.loads(await self._ask(_ROLES + role)))
            if not {"AccessKeyId", "SecretAccessKey", "Token"} <= answer.keys():
                raise CloudError(f"the metadata service has no credentials for the role {role}: {answer.get('Code')}")
            datetime.fromisoformat(answer["Expiration"])
        if not self._ec2:
            self._region = await self._ask("placement/region")
            given = os.environ.get("AWS_ENDPOINT_URL_EC2")
            self._ec2 = given or endpoint(self._region, await self._ask("services/domain"))
        return answer

    async def _role(self) -> str:
        profile = "aws ec2 associate-iam-instance-profile --iam-instance-profile Name=PROFILE --instance-id INSTANCE"
        missing = CloudError("this machine has no role: attach an instance profile", profile)
        return (await self._ask(_ROLES, missing)).split()[0]

    async def _ask(self, path: str, missing: CloudError | None = None) -> str:
        """Read from the metadata service. `missing`: the error if there is nothing."""
        if time.monotonic() >= self._token_ends:
            header = {"X-aws-ec2-metadata-token-ttl-seconds": str(_TOKEN_TTL_SECONDS)}
            status, token = await request(
                "PUT", f"{self._metadata}/latest/api/token", header, limit=METADATA_TIMEOUT_SECONDS
            )
            if status != 200:
                fix = "aws ec2 modify-instance-metadata-options --http-endpoint enabled --instance-id INSTANCE"
                raise CloudError(
                    f"the metadata service gives no token (status {status}): enable it for this machine", fix
                )
            self._token, self._token_ends = (
                token.decode(errors="replace"),
                time.monotonic() + _TOKEN_TTL_SECONDS - _REFRESH_MARGIN_SECONDS,
            )
        header = {"X-aws-ec2-metadata-token": self._token}
        status, answer = await request(
            "GET", f"{self._metadata}/latest/meta-data/{path}", header, limit=METADATA_TIMEOUT_SECONDS
        )
        if status == 401:
            self._token_ends = 0.0
        if status != 200 or not answer.strip():
            raise missing or CloudError(f"the metadata service has no {path} (status {status})")
        return answer.decode(errors="replace")


def _closed(group: str, peer: Address) -> CloudError:
    version = "v6" if peer.version == 6 else ""
    rule = f"aws ec2 authorize-security-group-ingress --group-id {group} --ip-permissions"
    fix = f"{rule} 'IpProtocol=112,Ip{version}Ranges=[{{CidrIp{version}={ip_network(peer)}}}]'"
    return CloudError(f"security group {group} drops the advertisements of {peer}", fix)


def endpoint(region: str, domain: str) -> str:
    """The address of EC2. `domain`: amazonaws.com, or another one in China."""
    return f"https://ec2.{region}.{domain}"


def is_checked(described: ElementTree.Element) -> bool:
    """Whether AWS drops packets to and from addresses that do not belong to the interface."""
    return described.findtext("sourceDestCheck") == "true"


def signed_headers(keys: dict[str, str], region: str, host: str, at: datetime, body: bytes) -> dict[str, str]:
    """The headers of a POST request to EC2 with a signature (Signature Version 4), without that of the host."""
    stamp = at.strftime("%Y%m%dT%H%M%SZ")
    headers = {
        "content-type": "application/x-www-form-urlencoded; charset=utf-8",
        "host": host,
        "x-amz-date": stamp,
        "x-amz-security-token": keys["Token"],
    }
    names = ";".join(headers)
    lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
    canonical = f"POST\n/\n\n{lines}\n{names}\n{hashlib.sha256(body).hexdigest()}"
    scope = f"{stamp[:8]}/{region}/ec2/aws4_request"
    text = f"AWS4-HMAC-SHA256\n{stamp}\n{scope}\n{hashlib.sha256(canonical.encode()).hexdigest()}"
    key = f"AWS4{keys['SecretAccessKey']}".encode()
    for part in (*scope.split("/"), text):
        key = hmac.digest(key, part.encode(), "sha256")
    credential = f"AWS4-HMAC-SHA256 Credential={keys['AccessKeyId']}/{scope}"
    del headers["host"]
    return headers | {"authorization": f"{credential}, SignedHeaders={names}, Signature={key.hex()}"}


def _filter(name: str, value: str) -> dict[str, str]:
    return {"Filter.1.Name": name, "Filter.1.Value.1": value}


def _host(address: Address) -> str:
    return str(ip_network(address))


def _destination(address: Address) -> str:
    return "DestinationIpv6CidrBlock" if address.version == 6 else "DestinationCidrBlock"
