"""Requests to IPVS can be decoded like a dump, which has the same attributes and counters."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address
from sys import byteorder

from hypothesis import given
from hypothesis import strategies as st

from pyvrrp.core.lvs.ipvs_table import Destination, Service, services_of
from pyvrrp.core.lvs.snapshot import Traffic
from pyvrrp.kernel.lvs.ipvs_messages import (
    DestinationReader,
    decode_destination,
    decode_service,
    encode_destination,
    encode_service,
)
from pyvrrp.kernel.netlink import attribute, attributes
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceFlag, ServiceKey, VirtualServer
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import family

ports = st.integers(0, 65535)
addresses = st.builds(IPv4Address, st.integers(0, 2**32 - 1)) | st.builds(IPv6Address, st.integers(0, 2**128 - 1))
endpoints = st.builds(Endpoint, addresses, ports)
keys = st.builds(ServiceKey.of, endpoints, st.sampled_from(Protocol)) | st.builds(
    ServiceKey, st.sampled_from([2, 10]), st.none(), st.none(), st.integers(1, 2**32 - 1)
)


@st.composite
def services(draw: st.DrawFn) -> Service:
    key = draw(keys)
    masks: st.SearchStrategy[IPv4Address | int] = (
        st.builds(IPv4Address, st.integers(1, 2**32 - 1)) if key.family == 2 else st.integers(1, 128)
    )
    (service,) = services_of(
        VirtualServer(
            key=key,
            scheduler=draw(st.sampled_from(["rr", "wlc", "sh", "lblcr"])),
            flags=draw(st.sampled_from([0, ServiceFlag.ONE_PACKET, ServiceFlag.SCHED_1 | ServiceFlag.SCHED_2])),
            persistence_timeout=draw(st.integers(0, 2**31 - 1)),
            persistence_netmask=draw(st.none() | masks),
            persistence_engine=draw(st.sampled_from([None, "sip"])),
        )
    ).values()
    return service


destinations = st.builds(
    Destination,
    endpoint=endpoints,
    forwarding=st.sampled_from(Forwarding),
    weight=st.integers(0, 65535),
    upper_threshold=st.integers(0, 2**32 - 1),
    lower_threshold=st.integers(0, 2**32 - 1),
)
counters = st.lists(st.integers(0, 2**64 - 1), min_size=5, max_size=5)


STATS64 = 12
"""IPVS_SVC_ATTR_STATS64."""


PADDING = 11
"""IPVS_STATS_ATTR_PAD: before each number if the processor needs aligned ones."""


@given(service=services(), counted=counters, padded=st.booleans())
def test_a_service(service: Service, counted: list[int], padded: bool) -> None:
    before = attribute(PADDING, b"") if padded else b""
    numbers = b"".join(before + attribute(kind, value.to_bytes(8, byteorder)) for kind, value in enumerate(counted, 1))
    state = decode_service(attributes(encode_service(service) + attribute(STATS64, numbers)))
    assert state is not None
    assert state.service == service
    assert state.traffic == Traffic(
        connections=counted[0],
        in_packets=counted[1],
        out_packets=counted[2],
        in_bytes=counted[3],
        out_bytes=counted[4],
    )


@given(key=keys, destination=destinations, active=st.integers(0, 2**32 - 1))
def test_a_destination(key: ServiceKey, destination: Destination, active: int) -> None:
    dumped = encode_destination(key, destination) + attribute(7, active.to_bytes(4, byteorder)) + attribute(8, bytes(4))
    state = decode_destination(attributes(dumped), key.family)
    assert state.destination == destination
    assert (state.active_connections, state.inactive_connections) == (active, 0)


@given(key=keys, several=st.lists(st.tuples(destinations, counters), min_size=2, max_size=4), padded=st.booleans())
def test_destinations_of_a_dump(key: ServiceKey, several: list[tuple[Destination, list[int]]], padded: bool) -> None:
    """The reader gets the same from each as the decoder of all attributes."""
    reader = DestinationReader()
    before = attribute(PADDING, b"") if padded else b""
    for destination, counted in several:
        numbers = b"".join(
            before + attribute(kind, value.to_bytes(8, byteorder)) for kind, value in enumerate(counted, 1)
        )
        parts = attributes(encode_destination(key, destination))
        address = parts.pop(1).ljust(16, b"\0")
        parts.pop(11, None)
        body = attribute(1, address) + b"".join(attribute(kind, value) for kind, value in parts.items())
        body += attribute(7, counted[0].to_bytes(8, byteorder)[:4]) + attribute(8, bytes(4)) + attribute(9, bytes(4))
        body += attribute(11, family(destination.endpoint.address).to_bytes(2, byteorder)) + attribute(STATS64, numbers)
        state = reader.read(bytes(4) + attribute(2, body), key.family)
        assert state == decode_destination(attributes(body), key.family)
        assert state.destination == destination
    assert None not in reader._forms.values(), "these messages are the usual ones"


def test_a_service_of_another_protocol_is_ignored() -> None:
    service = Service(key=ServiceKey.of(Endpoint(IPv4Address("10.0.0.1"), 1), Protocol.TCP), scheduler="rr")
    raw = attributes(encode_service(service))
    assert decode_service(raw | {2: (47).to_bytes(2, byteorder)}) is None
