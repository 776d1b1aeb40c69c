"""When the DHCP client sends what, and which address it uses meanwhile."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network
from random import Random
from typing import Any

import pytest

from pyvrrp.extensions.dhcp.core import packets as dhcp
from pyvrrp.extensions.dhcp.core.client import Client, Grant, Packet, State, read_grant
from pyvrrp.extensions.dhcp.core.packets import Kind
from tests.fakes.dhcp import ADDRESS, MAC, SERVER, answer

OTHER = IPv4Address("203.0.113.58")


class Provider:
    """A DHCP server, the time, and the client."""

    def __init__(self, known: Grant | None = None, seed: int = 1, **options: Any) -> None:
        self.now = 1000.0
        self.said: list[str] = []
        self.client = Client(MAC, lambda level, text: self.said.append(text), Random(seed), **options)
        self.client.begin(self.now, known)

    def wait(self) -> Packet:
        """Let the time pass until the client sends something."""
        self.now = max(self.now, self.client.deadline)
        packet = self.client.due(self.now)
        assert packet is not None
        assert self.client.deadline > self.now
        assert self.client.due(self.now) is None
        return packet

    def answer(self, packet: Packet, kind: Kind, address: IPv4Address = ADDRESS, seconds: int = 3600) -> bool:
        number = int.from_bytes(packet.message[4:8], "big")
        return self.client.receive(self.now, answer(kind, number, address=address, seconds=seconds))

    @property
    def address(self) -> IPv4Address | None:
        return None if self.client.grant is None else self.client.grant.lease.address.ip

    def bind(self, address: IPv4Address = ADDRESS) -> None:
        """Get an address as a new client."""
        assert not self.answer(self.wait(), Kind.OFFER, address)
        assert self.answer(self.wait(), Kind.ACK, address)
        assert self.address == address


def kind(packet: Packet) -> Kind:
    at = packet.message.index(bytes((53, 1)), 240)
    return Kind(packet.message[at + 2])


def known(seconds: int = 3600, at: float = 900.0) -> Grant:
    message = answer(Kind.ACK, 1, seconds=seconds)
    lease = dhcp.decode(message).lease
    assert lease is not None
    return Grant(lease=lease, at=at, answer=message)


def test_a_new_client_gets_an_address() -> None:
    provider = Provider()
    assert 0 < provider.client.deadline - provider.now <= 1
    discover = provider.wait()
    assert (kind(discover), discover.source, discover.server) == (Kind.DISCOVER, dhcp.NOBODY, None)
    provider.answer(discover, Kind.OFFER)
    request = provider.wait()
    assert kind(request) is Kind.REQUEST
    assert b"\x32\x04" + ADDRESS.packed in request.message
    assert b"\x36\x04" + SERVER.packed in request.message
    assert provider.address is None
    assert provider.answer(request, Kind.ACK)
    assert provider.address == ADDRESS
    assert provider.said == [f"the provider gives {ADDRESS}"]


def test_messages_are_repeated_more_and_more_seldom() -> None:
    provider = Provider()
    provider.wait()
    waits = []
    for _ in range(7):
        before = provider.now
        provider.wait()
        waits.append(provider.now - before)
    for wait, expected in zip(waits, (4, 8, 16, 32, 64, 64, 64), strict=True):
        assert abs(wait - expected) <= 1
    assert len(set(waits)) == 7, "each is random"
    assert provider.said == ["the provider does not answer"]
    other = Provider(seed=2)
    other.wait()
    assert other.client.deadline - other.now != waits[0]


def test_the_lease_is_renewed_by_the_same_server() -> None:
    provider = Provider()
    provider.bind()
    began = provider.now
    request = provider.wait()
    assert 0.95 * 1800 <= provider.now - began <= 1800
    assert (kind(request), request.source, request.server) == (Kind.REQUEST, ADDRESS, SERVER)
    assert request.message[12:16] == ADDRESS.packed
    assert b"\x32\x04" not in request.message[240:], "RFC 2131, table 5"
    assert b"\x36\x04" not in request.message[240:]
    provider.now += 1
    assert provider.answer(request, Kind.ACK)
    assert provider.client.grant is not None
    assert provider.client.grant.end == provider.now - 1 + 3600, "it counts from the request"


def test_without_an_answer_any_server_may_renew_it_until_it_ends() -> None:
    provider = Provider()
    provider.bind()
    began, sent = provider.now, []
    while provider.client.grant is not None:
        packet = provider.wait()
        sent.append((provider.now - began, packet.server, packet.source))
    assert len(sent) < 25, "at most one in a minute"
    assert {server for at, server, _ in sent if at < 3150} == {SERVER}
    assert {server for at, server, _ in sent if at >= 3150} == {None}
    assert sent[-1] == (3600, None, dhcp.NOBODY)
    silence, end = provider.said[1:]
    assert silence.startswith(f"the provider does not answer; {ADDRESS} is valid for another ")
    assert end == f"the lease of {ADDRESS} has ended, and the provider does not answer"
    provider.bind(OTHER)


def test_a_known_address_is_used_at_once_and_then_confirmed() -> None:
    provider = Provider(known())
    assert provider.address == ADDRESS
    request = provider.wait()
    assert provider.now == 1000
    assert (kind(request), request.source, request.server) == (Kind.REQUEST, dhcp.NOBODY, None)
    assert b"\x32\x04" + ADDRESS.packed in request.message
    assert b"\x36\x04" not in request.message[240:]
    assert provider.answer(request, Kind.ACK)
    assert provider.client.state is State.BOUND
    assert provider.said == []


def test_a_silent_provider_ends_nothing_before_the_lease() -> None:
    provider = Provider(known(seconds=1000))
    kinds = []
    while provider.now < 1890:
        kinds.append(kind(provider.wait()))
        if provider.now < 1900:
            assert provider.address == ADDRESS
    assert kinds[:4] == [Kind.REQUEST] * 3 + [Kind.DISCOVER]
    assert provider.said[0].startswith(f"the provider does not answer; {ADDRESS} is valid for another 14m")
    while provider.address is not None:
        provider.wait()
    assert provider.now == 1900


def test_a_server_that_has_forgotten_the_client_offers_another_address() -> None:
    """It does not have to answer a request for the old one."""
    provider = Provider(known())
    while kind(packet := provider.wait()) is not Kind.DISCOVER:
        pass
    provider.answer(packet, Kind.OFFER, OTHER)
    assert provider.address == ADDRESS
    assert provider.answer(provider.wait(), Kind.ACK, OTHER)
    assert provider.address == OTHER
    assert provider.said[-1] == f"the provider gives {OTHER} instead of {ADDRESS}: connections end"


def test_a_refused_address_is_not_used() -> None:
    provider = Provider(known())
    assert provider.answer(provider.wait(), Kind.NAK)
    assert provider.address is None
    assert provider.said == [f"the provider refuses {ADDRESS}: connections end"]
    provider.bind(OTHER)


def test_a_server_that_answers_only_messages_to_all_is_not_silent() -> None:
    provider = Provider()
    provider.bind()
    while (packet := provider.wait()).server is not None:
        pass
    assert provider.answer(packet, Kind.ACK)
    assert provider.said == [f"the provider gives {ADDRESS}"]


def test_a_short_lease_survives_lost_messages() -> None:
    provider = Provider()
    provider.answer(provider.wait(), Kind.OFFER)
    provider.answer(provider.wait(), Kind.ACK, seconds=120)
    sent = []
    while provider.address is not None:
        sent.append(provider.wait().server)
    assert sent.count(SERVER) >= 3
    assert sent.count(None) >= 3


def test_after_a_restart_the_end_of_the_lease_is_not_known() -> None:
    provider = Provider(replace(known(), answer=b""))
    while not provider.said:
        provider.wait()
    assert provider.said == ["the provider does not answer"]


def test_a_refused_offer_is_not_asked_for_without_end() -> None:
    provider = Provider()
    for _ in range(3):
        provider.answer(provider.wait(), Kind.OFFER)
        began = provider.now
        assert not provider.answer(provider.wait(), Kind.NAK)
        assert provider.client.deadline - began >= 3
    problem = f"the provider offers {ADDRESS}, but then refuses it"
    assert (provider.said, provider.client.problem) == ([problem], problem)
    provider.bind()
    assert provider.client.problem == ""


def is_to_all(packet: Packet) -> bool:
    return bool(packet.message[10] & 0x80)


def has_identifier(packet: Packet) -> bool:
    return b"\x3d\x07\x01" + MAC in packet.message


def test_without_an_answer_the_client_asks_otherwise() -> None:
    provider = Provider()
    asked = [provider.wait() for _ in range(4)]
    assert [is_to_all(request) for request in asked] == [False, True, True, True]
    assert [has_identifier(request) for request in asked] == [True, True, False, True]


def test_for_the_next_director_the_customer_is_the_same() -> None:
    """Without the identifier, too. Otherwise, the provider could give another address."""
    provider = Provider()
    while has_identifier(packet := provider.wait()):
        pass
    provider.answer(packet, Kind.OFFER)
    provider.answer(provider.wait(), Kind.ACK)
    assert provider.client.grant is not None
    found = read_grant(provider.client.grant.text(provider.now), provider.now, MAC)
    following = Provider(found)
    asked = [following.wait() for _ in range(9)]
    assert not any(map(has_identifier, asked))
    assert all(map(is_to_all, asked))


def test_a_provider_that_renews_nothing() -> None:
    """It answers DHCPDISCOVER and the request for its offer only."""
    provider = Provider()
    provider.bind()
    grant = provider.client.grant
    assert grant is not None
    while kind(packet := provider.wait()) is not Kind.DISCOVER:
        pass
    assert provider.now < grant.end - 300
    provider.answer(packet, Kind.OFFER)
    assert provider.answer(provider.wait(), Kind.ACK)
    assert provider.said == [f"the provider gives {ADDRESS}"]


def test_the_address_of_a_modem_is_used_until_there_is_a_better_one() -> None:
    provider = Provider()
    private = IPv4Address("192.168.100.10")
    provider.bind(private)
    before = provider.now
    provider.bind(private)
    assert provider.now - before <= 60
    provider.bind()
    assert provider.said[1:] == [f"the provider gives {ADDRESS} instead of {private}: connections end"]


def test_refused_addresses() -> None:
    provider = Provider(refused=(IPv4Network("192.168.100.0/24"),))
    private = IPv4Address("192.168.100.10")
    provider.answer(provider.wait(), Kind.OFFER, private)
    packet = provider.wait()
    assert kind(packet) is Kind.DISCOVER
    assert provider.said == [f"the provider offers only {private}, which the configuration refuses"]
    provider.answer(packet, Kind.OFFER)
    assert provider.answer(provider.wait(), Kind.ACK)


def test_a_known_lease_with_a_refused_address_is_not_used() -> None:
    provider = Provider(known(), refused=(IPv4Network(ADDRESS),))
    assert provider.address is None
    assert kind(provider.wait()) is Kind.DISCOVER


@pytest.mark.parametrize("fault", ["number", "mac", "server"])
def test_answers_to_others_change_nothing(fault: str) -> None:
    provider = Provider()
    provider.answer(provider.wait(), Kind.OFFER)
    number = int.from_bytes(provider.wait().message[4:8], "big")
    changes = {"number": (number ^ 1, {}), "mac": (number, {"mac": bytes(6)}), "server": (number, {})}
    options = {54: OTHER.packed} if fault == "server" else None
    wrong, more = changes[fault]
    assert not provider.client.receive(provider.now, answer(Kind.ACK, wrong, options, **more))
    assert provider.address is None


def test_another_director_continues_with_the_lease() -> None:
    """It never believes that the lease is longer."""
    provider = Provider()
    provider.bind()
    grant = provider.client.grant
    assert grant is not None
    texts = {grant.text(grant.at + seconds) for seconds in range(1, 31)}
    assert len(texts) == 1, "it seldom changes"
    found = read_grant(texts.pop(), grant.at + 30, MAC)
    assert found is not None
    assert (found.lease, found.answer) == (grant.lease, grant.answer)
    assert found.at == pytest.approx(grant.at)
    assert found.is_older_than(grant), "otherwise it would become older each time that the directors repeat it"
    assert grant.is_older_than(found)
    assert not grant.is_older_than(replace(grant, answer=b""))
    assert not replace(grant, at=grant.at + 9, answer=b"new").is_older_than(grant)
    assert read_grant(grant.text(grant.at + 1), 0, bytes(6)) is None
    short = known(seconds=20, at=0)
    assert [short.text(now).partition(" ")[0] for now in (0.1, 1, 9.5)] == ["1", "1", "10"], "it has not ended yet"
    for wrong in ("", "30", "-30 00", f"{'9' * 400} 00", "x 00", "30 xx", f"30 {answer(Kind.NAK, 1).hex()}"):
        with pytest.raises(ValueError, match=r"."):
            read_grant(wrong, 0, MAC)


@pytest.mark.parametrize("lease", [None, replace(known(), answer=b""), replace(known(), answer=known().answer + b"\3")])
def test_a_configured_identifier_is_in_every_message(lease: Grant | None) -> None:
    """Also with a lease that another director got without it."""
    provider = Provider(lease, identifier=b"\0home")
    assert all(b"\x3d\x05\0home" in provider.wait().message for _ in range(9))


def test_the_request_for_an_offer_keeps_the_identifier() -> None:
    provider = Provider()
    provider.answer(provider.wait(), Kind.OFFER)
    asked = [provider.wait() for _ in range(3)]
    assert [(kind(request), has_identifier(request)) for request in asked] == [(Kind.REQUEST, True)] * 3


@pytest.mark.parametrize("unnamed", [Kind.OFFER, Kind.ACK, Kind.NAK])
def test_a_server_that_does_not_always_name_itself(unnamed: Kind) -> None:
    provider = Provider()
    for answer_kind in (Kind.OFFER, Kind.NAK if unnamed is Kind.NAK else Kind.ACK):
        message = answer(answer_kind, int.from_bytes(provider.wait().message[4:8], "big"))
        if answer_kind is unnamed:
            message = message.replace(b"\x36\x04" + SERVER.packed, b"")
        provider.client.receive(provider.now, message)
    refused = f"the provider offers {ADDRESS}, but then refuses it"
    assert provider.said == [refused if unnamed is Kind.NAK else f"the provider gives {ADDRESS}"]
