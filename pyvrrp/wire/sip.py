"""Writes the OPTIONS request of SIP, and recognizes its responses. RFC 3261 §11."""

from __future__ import annotations

from pyvrrp.net import Address


def options(server: Address, token: str) -> bytes:
    """A request for UDP. `token` is a random word.

    Max-Forwards 0 keeps a proxy from forwarding it. With rport (RFC 3581), the response goes to the source port.
    """
    uri = f"sip:[{server}]" if server.version == 6 else f"sip:{server}"
    lines = (
        f"OPTIONS {uri} SIP/2.0",
        f"Via: SIP/2.0/UDP pyvrrp.invalid;rport;branch=z9hG4bK{token}",
        "Max-Forwards: 0",
        f"From: <sip:pyvrrp@pyvrrp.invalid>;tag={token}",
        f"To: <{uri}>",
        f"Call-ID: {token}",
        "CSeq: 1 OPTIONS",
        "User-Agent: pyvrrp",
        "Content-Length: 0",
    )
    return "\r\n".join((*lines, "", "")).encode()


def is_response(datagram: bytes, token: str) -> bool:
    """Whether it answers the request with this token. Any status counts."""
    return datagram.startswith(b"SIP/2.0 ") and token.encode() in datagram
