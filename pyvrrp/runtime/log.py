"""The daemon's log: syslog, a file and, in the foreground, the console. Writing to it never blocks.

If a VRRP worker waited for the log, it would send no advertisements. So a line is dropped if syslog or the terminal
cannot take it at once. The next line that can be written gives the number of dropped lines.
"""

from __future__ import annotations

import errno
import os
import select
import signal
import socket
import stat
import sys
import time
import traceback
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, Protocol

from pyvrrp.core.notes import Level
from pyvrrp.kernel.process.child import CHILD_TIMEOUT_SECONDS, fork
from pyvrrp.kernel.process.system import EXHAUSTED
from pyvrrp.runtime.options import FACILITIES, Options
from pyvrrp.terminal import printable_lines
from pyvrrp.url_passwords import hide_url_passwords

if TYPE_CHECKING:
    from pyvrrp.errors import KernelError

IDENTS: Final = {
    "daemon": "pyvrrpd",
    "vrrp": "pyvrrpd_vrrp",
    "checkers": "pyvrrpd_healthcheckers",
    "bfd": "pyvrrpd_bfd",
}
"""The syslog ident of each process: as in keepalived, with the name pyvrrp."""
OWN_NAME: Final = "pyvrrpd"
KEEPALIVED_NAME: Final = "Keepalived"
"""The name in idents if the daemon was started as ``keepalived``."""

DEV_LOG: Final = "/dev/log"
_MONTHS: Final = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")


class Sink(Protocol):
    trouble: str
    """Why the last line was dropped that could not be written."""

    def write(self, level: Level, text: str) -> bool:
        """Write a line. Returns False if it was dropped."""
        ...

    def close(self) -> None: ...


class Syslog:
    """Messages to the local syslog or journal, in the form of glibc's syslog(3)."""

    def __init__(self, ident: str, facility: str, path: str = DEV_LOG) -> None:
        self._tag = f"{ident}[{os.getpid()}]"
        self._facility = FACILITIES[facility] << 3
        self._path = path
        self._socket: socket.socket | None = None
        self._kind = socket.SOCK_DGRAM
        """SOCK_STREAM if the syslog server uses it. Each message then ends with a zero byte."""
        self._unsent = b""
        """The rest of a message that a stream socket has accepted only in part."""
        self.trouble = ""

    def write(self, level: Level, text: str) -> bool:
        now = time.localtime()
        # RFC 3164 §4.1.2 requires English names of months.
        stamp = f"{_MONTHS[now.tm_mon - 1]} {now.tm_mday:2d} {now.tm_hour:02d}:{now.tm_min:02d}:{now.tm_sec:02d}"
        line = f"<{self._facility | level}>{stamp} {self._tag}: {text}".encode(errors="backslashreplace")
        # A syslog server that was restarted has another socket of the same name. The second attempt connects to it.
        return self._send(line) or (self._socket is None and self._send(line))

    def _send(self, line: bytes) -> bool:
        self.trouble = "the system log was too slow, or stopped"
        try:
            if self._socket is None:
                self._socket = self._connect()
            if self._kind == socket.SOCK_DGRAM:
                self._socket.send(line)
                return True
            if self._unsent:
                self._unsent = self._unsent[self._socket.send(self._unsent, socket.MSG_NOSIGNAL) :]
            if self._unsent:
                return False
            line = line.replace(b"\0", b" ") + b"\0"
            self._unsent = line[self._socket.send(line, socket.MSG_NOSIGNAL) :]
        except BlockingIOError:
            return False
        except OSError:
            self.trouble = "no system log was running"
            self.close()
            return False
        return True

    def _connect(self) -> socket.socket:
        """Connect to the syslog server. Raises OSError if there is none."""
        for kind in (self._kind, socket.SOCK_STREAM, socket.SOCK_DGRAM):
            connection = socket.socket(socket.AF_UNIX, kind | socket.SOCK_CLOEXEC | socket.SOCK_NONBLOCK)
            try:
                connection.connect(self._path)
            except OSError as error:
                connection.close()
                if error.errno != errno.EPROTOTYPE:  # the server uses the other type of socket
                    raise
            else:
                self._kind = kind
                return connection
        raise OSError(errno.EPROTOTYPE, os.strerror(errno.EPROTOTYPE))

    def close(self) -> None:
        self._unsent = b""
        if self._socket is not None:
            self._socket.close()
            self._socket = None


class Console:
    """Writes lines to standard error, with the date as in keepalived (``Sun Nov 22 23:57:16 2026: Stopping``)."""

    trouble = "the terminal, or the reader of standard error, was too slow"

    def __init__(self, fd: int = 2) -> None:
        self._socket: socket.socket | None = None
        self._fd: int | None = None
        self._poll: select.poll | None = None
        kind = os.fstat(fd).st_mode
        if stat.S_ISSOCK(kind):  # as under systemd
            self._socket = socket.socket(fileno=os.dup(fd))
        elif stat.S_ISREG(kind):
            # Use the descriptor of the shell that started the daemon, so that the lines of both are in order.
            self._fd = os.dup(fd)
        else:
            # Open a pipe or terminal again: O_NONBLOCK on the same descriptor would also change it for the shell.
            flags = os.O_WRONLY | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC
            try:
                self._fd = os.open(f"/proc/self/fd/{fd}", flags)
            except OSError:  # the terminal belongs to another user, as after su: check for room before each line
                self._fd = os.dup(fd)
                self._poll = select.poll()
                self._poll.register(self._fd, select.POLLOUT)

    def write(self, level: Level, text: str) -> bool:
        line = f"{time.strftime('%c')}: {text}\n".encode(errors="backslashreplace")
        try:
            if self._socket is not None:
                return self._socket.send(line, socket.MSG_DONTWAIT | socket.MSG_NOSIGNAL) == len(line)
            if self._poll is not None and not self._poll.poll(0):
                return False
            return self._fd is not None and os.write(self._fd, line) == len(line)
        except OSError:  # the pipe is full or closed
            return False

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
        if self._fd is not None:
            os.close(self._fd)
        self._socket = self._fd = None


_PLACE: Final = 4 << 20
"""Bytes for lines that the disk has not taken yet."""
_SO_SNDBUFFORCE: Final = 32
_LONGEST: Final = 1 << 18
_RESTART_SECONDS: Final = 5.0
"""Seconds until the process that writes the file is started again, if it has ended."""


class LogFile:
    """Writes lines to a file, with the date as in keepalived (``Sun Nov 22 23:57:16.123456789 2026: Stopping``).

    A process of its own writes them, because the disk may hang. It ends when it has written the last line.
    """

    def __init__(self, path: str) -> None:
        """Open the file. Raises OSError if that fails."""
        self.trouble = ""
        self._path = path
        try:
            self._start()
        except OSError:  # its process cannot be started: `write` retries
            return
        self._line.settimeout(CHILD_TIMEOUT_SECONDS)
        try:
            refused = int(self._line.recv(16) or errno.ENOMEM)
        except TimeoutError:  # the lines wait until the disk answers
            refused = 0
        if refused:
            self._line.close()
            raise OSError(refused, os.strerror(refused), path)
        self._line.setblocking(False)

    def _start(self) -> None:
        self._started = time.monotonic()
        self._line, line = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_CLOEXEC)
        with line:
            try:
                self._line.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, _PLACE)
            except OSError:  # no privilege, or MIPS, where the option has another number
                self._line.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _PLACE)
            try:
                # The parent ends at once, so that nobody must wait for the writer.
                parent = fork(lambda: fork(lambda: _write_lines(self._path, line), {line.fileno()}), {line.fileno()})
            except OSError:
                self._line.close()
                raise
        with suppress(ChildProcessError):  # in a container, the main process has read the status already
            os.waitpid(parent, 0)

    def write(self, level: Level, text: str) -> bool:
        whole, fraction = divmod(time.time_ns(), 1_000_000_000)
        now = time.localtime(whole)
        stamp = f"{time.strftime('%a %b %d %H:%M:%S', now)}.{fraction:09d} {now.tm_year}"
        line = f"{stamp}: {text}\n".encode(errors="backslashreplace")
        try:
            return self._line.send(line, socket.MSG_NOSIGNAL) == len(line)
        except BlockingIOError:
            self.trouble = "the disk was too slow"
            return False
        except OSError:
            self.trouble = "the process that writes the file had ended"
            if time.monotonic() - self._started > _RESTART_SECONDS:
                self._line.close()
                with suppress(OSError):
                    self._start()
                    self._line.setblocking(False)
            return False

    def close(self) -> None:
        """Wait until the lines are written, but not for long."""
        with suppress(OSError):
            self._line.shutdown(socket.SHUT_WR)
            self._line.settimeout(CHILD_TIMEOUT_SECONDS)
            while self._line.recv(16):
                pass
        self._line.close()


def _write_lines(path: str, line: socket.socket) -> None:
    """Write what comes from the line to the file, until the other end is closed.

    If logrotate has renamed the file, the next line goes to a new one.
    """
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):  # systemd sends them to all processes of a service
        signal.signal(number, signal.SIG_IGN)
    try:
        file = _open(path)
    except OSError as error:
        line.send(b"%d" % (error.errno or errno.EINVAL))
        return
    line.send(b"0")
    dropped = 0
    while text := line.recv(_LONGEST):
        if dropped:
            text = text.partition(b": ")[0] + b": %d log lines dropped: the disk was full\n" % dropped + text
        if not _is_at(file, path):
            with suppress(OSError):
                new = _open(path)
                os.close(file)
                file = new
        try:
            is_written = os.write(file, text) == len(text)
        except OSError:
            is_written = False
        dropped = 0 if is_written else dropped + 1


def _open(path: str) -> int:
    return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)


def _is_at(file: int, path: str) -> bool:
    """Whether the open file still has this name."""
    try:
        return os.path.samestat(os.fstat(file), os.lstat(path))
    except OSError:
        return False


class Log:
    def __init__(self, sinks: list[Sink], most: Level) -> None:
        """`most`: the highest number of a level (the least important one) that is written."""
        self._sinks = sinks
        self._dropped = [0] * len(sinks)
        self._max_level = most

    def __call__(self, level: Level, text: str) -> None:
        """Write a line to each sink. A text with line breaks becomes several lines. Control characters are escaped."""
        if level > self._max_level:
            return
        for line in printable_lines(hide_url_passwords(text)).rstrip("\n").split("\n"):
            for index, sink in enumerate(self._sinks):
                self._write(index, sink, level, line)

    def _write(self, index: int, sink: Sink, level: Level, line: str) -> None:
        dropped = self._dropped[index]
        if dropped and sink.write(Level.WARNING, f"{dropped} log lines dropped: {sink.trouble}"):
            self._dropped[index] = dropped = 0
        if dropped or not sink.write(level, line):
            self._dropped[index] += 1

    def close(self) -> None:
        for sink in self._sinks:
            sink.close()


def open_log(options: Options, process: str, namespace: str | None, instance: str | None) -> Log:
    """Open the log of one process (daemon, vrrp, checkers, bfd), according to the command line."""
    sinks: list[Sink] = []
    if not options.no_syslog:
        name = IDENTS[process].replace(OWN_NAME, KEEPALIVED_NAME) if options.command_line else IDENTS[process]
        ident = "_".join(filter(None, (name, namespace, instance)))
        sinks.append(Syslog(ident, options.log_facility))
    if options.log_console and options.foreground:
        sinks.append(Console())
    refused = None
    if options.log_file is not None:
        path = log_file_of(options.log_file, process)
        try:
            sinks.append(LogFile(path))
        except OSError as error:
            refused = f"--log-file: {path} cannot be opened: {error.strerror}"
    log = Log(sinks, Level.DEBUG if options.log_detail else Level.INFO)
    if refused is not None:
        log(Level.ERROR, refused)
    return log


def log_file_of(path: str, process: str) -> str:
    """The log file of one process: `keepalived_vrrp.log` beside `keepalived.log`, as keepalived names them."""
    stem, extension = os.path.splitext(path)
    return stem + IDENTS[process].removeprefix(OWN_NAME) + extension


def place_of(error: BaseException) -> str:
    """The type of an exception and the line of code that raised it, to recognize repeated errors."""
    frame = error.__traceback__
    while frame is not None and frame.tb_next is not None:
        frame = frame.tb_next
    where = "" if frame is None else f"{frame.tb_frame.f_code.co_filename}:{frame.tb_lineno}"
    return f"{type(error).__name__} {where}"


def log_refused(log: Callable[[Level, str], None], refused: Iterable[tuple[object, KernelError]]) -> None:
    """Log what the kernel refused. The errors name the operation and the reason."""
    for _, error in refused:
        log(Level.ERROR, str(error))


def describe_exhaustion(error: BaseException) -> str:
    """The cause if a resource is exhausted; empty for other errors."""
    if isinstance(error, MemoryError) or (isinstance(error, OSError) and error.errno in EXHAUSTED):
        return f"the daemon is out of memory or file descriptors: {error!r}"
    return ""


def report_bug(log: Callable[[Level, str], None], error: BaseException) -> None:
    """Log an unexpected error. It is a bug, with its traceback, unless a resource is exhausted."""
    if cause := describe_exhaustion(error):
        log(Level.ERROR, cause)
        return
    log(Level.ERROR, "This is a bug in pyvrrp; please report it with the lines that follow")
    for part in traceback.format_exception(error):
        log(Level.ERROR, part)


def describe_removed_python(error: BaseException) -> str:
    """The cause and the fix if a module of the standard library is missing; empty for other errors."""
    if not isinstance(error, ModuleNotFoundError) or str(error.name).partition(".")[0] not in sys.stdlib_module_names:
        return ""
    cause = f"pyvrrpd cannot load the module {error.name}, probably because an upgrade has removed its Python"
    return f"{cause}. Run pyvrrp restart; if that fails, stop the daemon and start it"


class ErrorLog:
    """Logs unexpected errors, each only once."""

    def __init__(self, log: Callable[[Level, str], None]) -> None:
        self._log = log
        self._known: set[str] = set()

    def report(self, error: BaseException | str, level: Level = Level.WARNING) -> None:
        """`error`: an exception, or a text. `level` is that of the text."""
        place = error if isinstance(error, str) else place_of(error)
        if place in self._known:
            return
        self._known.add(place)
        if isinstance(error, str):
            self._log(level, error)
        elif advice := describe_removed_python(error):
            self._log(Level.ERROR, advice)
        else:
            report_bug(self._log, error)

    def report_from_loop(self, context: Mapping[str, Any]) -> None:
        """Log what the event loop passes to its exception handler, except for a connection that the other end broke.

        A stream of asyncio keeps that error in a future. Its finalizer should read it, but the garbage collector
        finalizes the future first in about one of a hundred cases.
        """
        error = context.get("exception")
        is_unread = context.get("message") == "Future exception was never retrieved"
        if not (is_unread and isinstance(error, OSError) and _is_from_transport(error)):
            self.report(error or context["message"])


def _is_from_transport(error: OSError) -> bool:
    """Whether a connection of asyncio has caught the error. A dead network causes more kinds than ConnectionError."""
    modules = {frame.f_globals.get("__name__") for frame, _ in traceback.walk_tb(error.__traceback__)}
    return isinstance(error, ConnectionError) or not modules.isdisjoint({"asyncio.selector_events", "asyncio.sslproto"})
