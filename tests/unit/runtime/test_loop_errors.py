"""Which errors of the event loop the supervisor and the helpers call a bug."""

import asyncio
import errno
import socket
from contextlib import suppress
from unittest.mock import Mock

from pyvrrp.runtime.log import ErrorLog
from tests.waiting import eventually


def log_of_loop() -> Mock:
    log = Mock()
    errors = ErrorLog(log)
    asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.report_from_loop(context))
    return log


async def test_a_client_that_has_left_is_no_bug() -> None:
    log = log_of_loop()
    ours, theirs = socket.socketpair()
    theirs.close()
    _, writer = await asyncio.open_unix_connection(sock=ours)
    closed = writer.transport.get_protocol()._closed
    writer.write(b" ")
    await eventually(closed.done)
    closed.__del__()  # as the garbage collector does if it comes to this future before its stream
    assert isinstance(closed.exception(), BrokenPipeError)
    writer.close()
    log.assert_not_called()


async def test_a_task_that_fails_with_the_same_error_is_a_bug() -> None:
    async def fail() -> None:
        raise BrokenPipeError

    log = log_of_loop()
    task = asyncio.create_task(fail())
    await eventually(task.done)
    task.__del__()
    with suppress(BrokenPipeError):
        task.result()
    assert "This is a bug" in log.call_args_list[0].args[1]


async def test_a_peer_that_is_unreachable_is_no_bug() -> None:
    class Unreachable(socket.socket):
        def send(self, *_: object) -> int:
            raise OSError(errno.EHOSTUNREACH, "No route to host")

    log = log_of_loop()
    ours, theirs = socket.socketpair()
    with theirs:
        _, writer = await asyncio.open_unix_connection(sock=Unreachable(fileno=ours.detach()))
        closed = writer.transport.get_protocol()._closed
        writer.write(b" ")
        await eventually(closed.done)
    closed.__del__()
    assert closed.exception().errno == errno.EHOSTUNREACH
    log.assert_not_called()


async def test_an_unread_error_of_a_file_is_a_bug() -> None:
    log = log_of_loop()
    future = asyncio.get_running_loop().create_future()
    future.set_exception(FileNotFoundError())
    future.__del__()
    future.exception()
    assert "This is a bug" in log.call_args_list[0].args[1]
