"""Runs a function that reads data of other machines in a child process, which drops its privileges first.

The answer is JSON. A pickled one, as with `kernel.process.child.in_child`, could run code in the supervisor.
"""

from __future__ import annotations

import asyncio
import errno
import json
import socket
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, TypeVar

from pyvrrp.errors import KernelError, reason_of
from pyvrrp.kernel.process.child import fork, give_up
from pyvrrp.kernel.process.rights import change_to_nobody, keep_for_other_user, use_only
from pyvrrp.observe.codec import from_json, parse_json, to_json_text

_T = TypeVar("_T")
_MAX_ANSWER_BYTES: Final = 16 << 20


def drop_privileges(*capabilities: str) -> None:
    """Become the user nobody, with only these capabilities. Raises KernelError."""
    keep_for_other_user()
    with suppress(OSError):  # the service or the container does not allow it
        change_to_nobody()
    use_only(capabilities)


async def in_unprivileged_child(function: Callable[[], _T], result: type[_T], limit: float) -> _T:
    """Call a function in a child process. It must call `drop_privileges`, and return a dataclass of the type `result`.

    Raises OSError, also if the function does, or if there is no valid answer in `limit` seconds.
    """
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
    with ours:
        with theirs:
            pid = fork(partial(_answer, function, theirs), [theirs.fileno()])
        try:
            async with asyncio.timeout(limit):
                answer = parse_json(await _read(ours))
            if isinstance(answer, str):
                raise OSError(answer)
            return from_json(result, answer)
        except TimeoutError:
            raise TimeoutError(errno.ETIMEDOUT, f"the child process did not answer in {limit:g} s") from None
        except ValueError as error:
            raise OSError("the child process ended without a valid answer") from error
        finally:
            give_up(pid)


async def _read(line: socket.socket) -> bytes:
    line.setblocking(False)
    answer = bytearray()
    while chunk := await asyncio.get_running_loop().sock_recv(line, 1 << 18):
        answer += chunk
        if len(answer) > _MAX_ANSWER_BYTES:
            raise ValueError("too long")
    return bytes(answer)


def _answer(function: Callable[[], object], line: socket.socket) -> None:
    """Send the result as a JSON object, or an error as a JSON string."""
    try:
        text = to_json_text(function())
    except (OSError, KernelError) as error:
        text = json.dumps(reason_of(error))
    except Exception as error:
        text = json.dumps(f"internal error: {error!r}")
    line.sendall(text.encode())
