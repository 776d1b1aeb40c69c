"""The interface of cloud providers, and the HTTP client that they share."""

from __future__ import annotations

import asyncio
import encodings.idna  # noqa: F401  # later its file may not be readable for this process
import fcntl
import re
import socket
import ssl
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Hashable, Iterable, Iterator
from contextlib import contextmanager
from functools import cache
from importlib import import_module
from pathlib import Path
from typing import Any, Final, TypeVar
from urllib.parse import urlsplit

from pyvrrp.config.language.decoding import decode_file
from pyvrrp.errors import reason_of
from pyvrrp.model.clouds import PROVIDERS, Cloud
from pyvrrp.net import Address
from pyvrrp.runtime.helper_process import shielded
from pyvrrp.wire.http import Response

T = TypeVar("T")

METADATA_SERVICE: Final = "http://169.254.169.254"
"""The metadata service of most clouds: it describes the machine that asks."""
_TIMEOUT_SECONDS: Final = 10.0
"""Timeout of an API request."""
METADATA_TIMEOUT_SECONDS: Final = 2.0
"""The same for the metadata service."""
_BATCH_WINDOW_SECONDS: Final = 0.02
"""Seconds for which equal requests are collected."""
_CHUNK: Final = 65536
_MAX_RESPONSE_BYTES: Final = 16 << 20
"""Maximum size of an answer, in bytes."""
_MAX_PAGES: Final = 100
_ELSEWHERE: Final = "run this where you may change the cloud, or do the same in its console"
_TOKEN: Final = re.compile(r"""(?:(?:export\s+)?\w+\s*=\s*)?(["']?)([!#-&(-<>-~]+)\1""", re.ASCII)
"""A token, perhaps in quotes, and perhaps as the value of a variable."""
_SIOCGIFHWADDR: Final = 0x8927
"""Asks for a MAC address (netdevice(7))."""
_IFREQ: Final = 40
"""Length of its argument."""


class CloudError(Exception):
    """The cloud refused a request or does not answer. The message is for the user."""

    def __init__(self, message: str, cure: str = "", hint: str | None = None) -> None:
        """`cure`: a command that fixes it. `hint`: a note about the command; by default where to run it."""
        super().__init__(" ".join(message.split()))  # one line for the log
        self.cure = cure
        self.hint = _ELSEWHERE if cure and hint is None else hint or None


class Provider(ABC):
    """A cloud, as seen from this machine. The methods raise CloudError, and may take seconds."""

    moved: frozenset[Address] = frozenset()
    """All VIPs that pyvrrp moves."""

    @abstractmethod
    async def is_here(self, address: Address, device: str) -> bool:
        """Whether the cloud sends packets for the address to this machine. `device`: where this machine has it."""

    @abstractmethod
    async def move(self, address: Address, device: str) -> None:
        """Route the address to this machine."""

    @abstractmethod
    async def dry_run(self, address: Address, device: str) -> None:
        """Check whether this machine could move the address. Nothing changes."""

    async def closed_to(self, peers: Iterable[Address], device: str) -> list[CloudError]:
        """What drops the advertisements of other directors to this device, as far as the API shows it."""
        return []


def provider(cloud: Cloud) -> Provider:
    """The provider of an instance. This reads all files that the process may not read later."""
    module, _, name = PROVIDERS[cloud.provider].program.partition(".")
    make = getattr(import_module(f"pyvrrp.extensions.cloud.{module}"), name)
    made: Provider = make() if cloud.token_file is None else make(cloud.token_file)
    return made


def read_token(path: str) -> str:
    try:
        text = decode_file(Path(path).read_bytes()).strip()
    except OSError as error:
        raise CloudError(f"{path} cannot be read: {reason_of(error)}; correct it, and reload") from error
    found = _TOKEN.fullmatch(text)
    if found is None:
        raise CloudError(f"{path} must have one word, the token, in UTF-8; correct it, and reload")
    return found[2]


def mac_address(device: str) -> str:
    """The MAC address of a network device, by which the cloud knows it."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        try:
            answer = fcntl.ioctl(any_socket, _SIOCGIFHWADDR, device.encode().ljust(_IFREQ, b"\0"))
        except OSError:
            raise CloudError(f"this machine has no interface {device}") from None
    return answer[18:24].hex(":")


@contextmanager
def reading(question: str) -> Iterator[None]:
    """Raise CloudError for a malformed answer."""
    try:
        yield
    except (AttributeError, LookupError, TypeError, ValueError) as error:
        raise CloudError(f"{question}: the cloud gave an unusual answer ({error!r})") from error


async def all_pages(question: str, read: Callable[[Any], Awaitable[tuple[Iterable[T], Any]]]) -> list[T]:
    """Read a paginated answer. `read` gets a page token, at first None, and returns the content and the next token."""
    found: list[T] = []
    mark = None
    for _ in range(_MAX_PAGES):
        with reading(question):
            content, following = await read(mark)
            found += content
        if not following:
            return found
        if following == mark:
            break
        mark = following
    raise CloudError(f"{question}: the answer has no end")


class Joined:
    """Coalesces equal concurrent requests into one, because cloud APIs have rate limits."""

    def __init__(self) -> None:
        self._asked: dict[Hashable, asyncio.Task[Any]] = {}

    async def ask(self, question: Hashable, find_answer: Callable[[], Awaitable[T]]) -> T:
        """The result of `find_answer`, which is called after this call."""
        task = self._asked.get(question)
        if task is None:
            task = self._asked[question] = asyncio.create_task(self._ask(question, find_answer))
        answer: T = await shielded(task)
        return answer

    async def _ask(self, question: Hashable, find_answer: Callable[[], Awaitable[T]]) -> T:
        await asyncio.sleep(_BATCH_WINDOW_SECONDS)
        del self._asked[question]
        return await find_answer()


@cache
def tls() -> ssl.SSLContext:
    """Verifies certificates. The first call loads the CA certificates, so it must precede the drop of privileges."""
    return ssl.create_default_context()


async def request(
    method: str, url: str, headers: dict[str, str], body: bytes = b"", *, limit: float = _TIMEOUT_SECONDS
) -> tuple[int, bytes]:
    """The status and the body of the answer, which must come in `limit` seconds."""
    parts = urlsplit(url)
    host, secure = parts.hostname or "", parts.scheme == "https"
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    lines = [f"{method} {target} HTTP/1.1", "Connection: close", f"Content-Length: {len(body)}"]
    lines += [f"{name}: {value}" for name, value in {"Host": parts.netloc, **headers}.items()]
    response, origin = Response(), f"{parts.scheme}://{parts.netloc}/"
    try:
        async with asyncio.timeout(limit):
            reader, writer = await asyncio.open_connection(
                host, parts.port or (443 if secure else 80), ssl=tls() if secure else None, happy_eyeballs_delay=0.25
            )
            try:
                writer.write("\r\n".join([*lines, "", ""]).encode() + body)
                while not response.complete and (chunk := await reader.read(_CHUNK)) and response.feed(chunk):
                    if len(response.data) > _MAX_RESPONSE_BYTES:
                        raise ValueError(f"the answer is larger than {_MAX_RESPONSE_BYTES >> 20} MB")
            finally:
                writer.transport.abort()
    except (OSError, ValueError) as error:  # TimeoutError is an OSError, a wrong port a ValueError
        reason = reason_of(error, f"no answer in {limit:.0f} s")
        raise CloudError(f"cannot reach {parts.netloc}: {reason}", f"curl -v {origin}", hint="") from error
    if response.body_at is None:
        raise CloudError(f"cannot reach {parts.netloc}: {response.missing}", f"curl -v {origin}", hint="")
    chunks = response.chunks
    return response.status, response.body if chunks is None else chunks
