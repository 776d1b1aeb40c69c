"""The script starter: a small process that starts the scripts of its clients (`processes.Starter`).

It forks for each script, and the child executes it. A fork of a worker would take much longer, and would delay
advertisements. The starter has one thread and never waits for a child or a client. So a script on a disk that hangs,
or a stalled worker, delays no other script.

To stay small, this module imports nothing of pyvrrp, and neither `typing`, `signal`, `socket` nor `collections`. It
gets its code from the process that launches it.

A client sends a socket to the descriptor `LISTENER_FD`, and then talks on it. Each packet is a tuple in the format of
`marshal`: its kind, the number of the script, and the values that are listed below.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import _socket
import ctypes
import errno
import gc
import marshal
import os
import resource
import select
import sys
import time
import warnings  # noqa: F401  # os.execvp imports it, and the user of a script may be unable to read it

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import Any

CODE = sys._getframe().f_code  # noqa: SLF001
"""This module. An upgrade may have replaced or removed its file."""
LISTENER_FD = 3
PACKET_MAX = 100_000

START = "start"
"""Request: the arguments of `_Script`."""
SIGNAL = "signal"
"""Request: a signal for the process group of the script, and whether to kill the group if SIGTERM ends the script."""
TERMINATE = "terminate"
"""Request: the process group of a script whose starter has died. It gets SIGTERM."""
KILL = "kill"
"""Request: the process group of a script that has ended. It gets SIGKILL. Older starters ignore this request."""
PING = "ping"
"""Request without values. The reply has the same kind, and the process id of the starter."""
STARTED = "started"
"""Reply: the process id. It is 0 while an earlier run cannot be killed; another reply follows at the real start."""
ENDED = "ended"
"""Reply: the exit status or negative signal, the error number if it could not start, the end of standard error."""
REFUSED = "refused"
"""Reply without values: the script has timed out, and the kernel refuses signals to it."""
FAILED = "failed"
"""Reply: the error with which the starter ends."""

NOT_STARTED = 127
"""The exit status of a script that could not start, as in a shell."""

_HIDDEN = (b"IFS", b"LD_PRELOAD", b"LD_LIBRARY_PATH", b"NOTIFY_SOCKET")
"""Environment variables that scripts do not get."""
_BURST = 10
_YIELD_SECONDS = 5.0
"""A burst of more notifications than `_BURST` leaves the CPU to its client, for up to this many seconds."""
_POLL_SECONDS = 0.005
"""Seconds between polls of that client."""
_STDERR_KEPT = 2048
_PR_SET_PDEATHSIG = 1
_PR_GET_DUMPABLE = 3
_PR_SET_DUMPABLE = 4


def restore_locale() -> None:
    """Undo a change of the environment: in the C locale, Python sets LC_CTYPE at its start (PEP 538)."""
    if os.environb.get(b"LC_CTYPE") not in (b"C.UTF-8", b"C.utf8", b"UTF-8"):
        return
    try:
        with open("/proc/self/environ", "rb") as file:
            variables = file.read().split(b"\0")
    except OSError:
        return
    del os.environb[b"LC_CTYPE"]
    for name, _, value in (variable.partition(b"=") for variable in variables):
        if name == b"LC_CTYPE":
            os.environb[name] = value


class _Script:
    def __init__(
        self,
        words: Sequence[bytes],
        user: tuple[int, int, Sequence[int]] | None,
        variables: dict[bytes, bytes],
        listen: bool,
        mortal: bool,
        umask: int,
        cpus: set[int],
    ) -> None:
        self.words, self.user, self.variables = words, user, variables
        self.umask, self.cpus = umask, cpus
        self.listen = listen
        """Whether the starter reads its standard error, and reports the last line."""
        self.mortal = mortal
        """Whether it is ended when its client ends, as a check is. A notify script continues."""
        self.client: _Client | None = None
        self.number = 0
        self.pid = 0
        self.error = 0
        self.stdin: int | None = None
        """For cat: the pipe that it reads (`_discard_stderr`)."""
        self.stderr: int | None = None
        """The pipe from its standard error, while the starter reads it."""
        self.output = b""
        self.was_signaled = False
        self.kills_group = False
        self.command = (tuple(words), user and user[0])
        """What all runs of one check have in common."""


class _Forker:
    """Forks the process of a script."""

    def __init__(self) -> None:
        self.highest = LISTENER_FD
        """No descriptor of the starter is higher. Before Linux 5.9, `closerange` tries each number one by one."""
        self._errors, self._report = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        """A child that cannot execute its script writes a line to this pipe: its process id and the error number."""
        self._pid = os.getpid()
        self._prctl = ctypes.CDLL(None).prctl
        self._prctl.argtypes = (ctypes.c_int, ctypes.c_ulong)
        self._open_files = resource.getrlimit(resource.RLIMIT_NOFILE)
        try:  # the starter needs a descriptor for each tracked script
            resource.setrlimit(resource.RLIMIT_NOFILE, (self._open_files[1], self._open_files[1]))
        except (OSError, ValueError):
            return

    def fork(self, script: _Script, stderr: int | None) -> int:
        """Start a script, and return its process id without waiting until it runs. Raises OSError."""
        if not (pid := os.fork()):
            try:
                self._prepare(script, stderr)
                _execute(script.words)
            except (OSError, ValueError, MemoryError) as error:
                number = errno.ENOMEM if isinstance(error, MemoryError) else getattr(error, "errno", errno.EINVAL)
                os.write(self._report, b"%d %d\n" % (os.getpid(), number))
            finally:
                os._exit(NOT_STARTED)
        try:  # the child does this too, but a signal for its group may come earlier
            os.setpgid(pid, pid)
        except OSError:
            return pid
        return pid

    def _prepare(self, script: _Script, stderr: int | None) -> None:
        """In the child: set up what the script inherits."""
        os.setpgid(0, 0)
        if script.stdin is not None:
            os.dup2(script.stdin, 0)
        if stderr is not None:
            os.dup2(stderr, 2)
        # Do not leave this to execve(2), which may wait for a disk: clients would not notice the end of the starter.
        os.closerange(LISTENER_FD, self._report)
        os.closerange(self._report + 1, max(self.highest, stderr or 0) + 1)
        os.umask(script.umask)
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]  # prlimit(1) may have changed it
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(self._open_files[0], hard), hard))
        if script.cpus != os.sched_getaffinity(0):
            os.sched_setaffinity(0, script.cpus)
        for name, value in script.variables.items():
            os.putenv(name, value)
        if script.user is not None:
            uid, gid, groups = script.user
            os.setgroups(groups)
            os.setgid(gid)
            os.setuid(uid)
        if script.mortal:  # a change of the user would clear this setting
            self._prctl(_PR_SET_PDEATHSIG, _signal.SIGTERM)
            if os.getppid() != self._pid:
                os._exit(NOT_STARTED)
        _signal.pthread_sigmask(_signal.SIG_SETMASK, ())

    def read_errors(self) -> dict[int, int]:
        """The new error numbers of children that could not execute their scripts, by process id."""
        try:
            numbers = [int(word) for word in os.read(self._errors, 1 << 20).split()]
        except BlockingIOError:
            return {}
        return dict(zip(numbers[::2], numbers[1::2], strict=True))


def _execute(words: Sequence[bytes]) -> None:
    try:
        os.execvp(words[0], list(words))
    except OSError as error:
        if error.errno != errno.ENOEXEC:
            raise
    os.execv(b"/bin/sh", [b"/bin/sh", b"-c", b'exec "$0" "$@"', *words])  # a script without #! needs a shell


class _Client:
    def __init__(self, connection: _socket.socket) -> None:
        connection.setblocking(False)
        self.connection: _socket.socket | None = connection
        """None after its end."""
        self.pid: int = connection.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED)
        self.scripts: dict[int, _Script] = {}
        self.checks: list[_Script] = []
        """Mortal scripts that wait for their start. They do not wait behind thousands of notifications."""
        self.notifications: list[_Script] = []
        self.replies: list[bytes] = []
        """Replies that wait because the socket is full."""
        self._burst_began: float | None = None

    def needs_cpu(self) -> bool:
        """Whether its notifications should wait. If many servers die, it must remove the others first."""
        if len(self.notifications) <= _BURST or self.connection is None:
            self._burst_began = None
            return False
        self._burst_began = self._burst_began or time.monotonic()
        if time.monotonic() > self._burst_began + _YIELD_SECONDS:
            return False
        try:
            with open(f"/proc/{self.pid}/stat", "rb", buffering=0) as file:
                return file.read().rpartition(b") ")[2].startswith(b"R")
        except OSError:
            return False

    def send_replies(self) -> None:
        while self.replies and self.connection is not None:
            try:
                self.connection.send(self.replies[0])
            except ConnectionError:  # it has ended, but its last requests are still read
                self.replies.clear()
            except OSError:  # the socket is full, or there is no memory
                return
            else:
                del self.replies[0]


class _Server:
    def __init__(self) -> None:
        self._listener: _socket.socket | None = _socket.socket(fileno=LISTENER_FD)
        self._forker = _Forker()
        self._clients: list[_Client] = []
        self._sockets: dict[int, _Client] = {}
        self._running: dict[int, _Script] = {}
        """By process id."""
        self._unkillable: dict[object, list[_Script]] = {}
        """By the command of a script that could not be killed: the later runs, which wait for its end."""
        self._pipes: dict[int, _Script] = {}
        self._epoll = select.epoll()
        self._woken, wake = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        self._forker.highest = max(self._epoll.fileno(), wake)
        for descriptor in (LISTENER_FD, self._woken):
            self._watch(descriptor)
        _signal.signal(_signal.SIGCHLD, lambda number, frame: None)
        _signal.set_wakeup_fd(wake, warn_on_full_buffer=False)
        _signal.pthread_sigmask(_signal.SIG_UNBLOCK, [_signal.SIGCHLD])

    def run(self) -> None:
        """Serve until all clients have ended, and their notifications have started."""
        timeout = -1.0
        while self._listener is not None or self._clients:
            for descriptor, _ in self._epoll.poll(timeout, 64):
                if descriptor == self._woken:
                    os.read(descriptor, 4096)
                    self._reap()
                elif descriptor in self._sockets:
                    self._serve(self._sockets[descriptor])
                elif descriptor in self._pipes:
                    self._read_stderr(self._pipes[descriptor])
                elif descriptor == LISTENER_FD and self._listener is not None:  # else a closed pipe had this number
                    self._accept(self._listener)
            timeout = self._start_next()
        for script in list(self._pipes.values()):
            self._discard_stderr(script)

    def report(self, error: Exception) -> None:
        for client in self._clients:
            self._reply(client, FAILED, 0, repr(error)[:200])

    def _watch(self, descriptor: int) -> None:
        self._forker.highest = max(self._forker.highest, descriptor)
        self._epoll.register(descriptor, select.EPOLLIN)

    # Clients

    def _accept(self, listener: _socket.socket) -> None:
        data, ancillary, _, _ = listener.recvmsg(1, _socket.CMSG_LEN(4), _socket.MSG_CMSG_CLOEXEC)
        if not data:
            self._epoll.unregister(LISTENER_FD)
            self._listener = None
        for _, _, number in ancillary:
            descriptor = int.from_bytes(number, sys.byteorder)
            client = self._sockets[descriptor] = _Client(_socket.socket(fileno=descriptor))
            self._clients.append(client)
            self._watch(descriptor)
            self._reply(client, PING, 0, os.getpid())

    def _reply(self, client: _Client, *values: Any) -> None:
        if client.connection is None:
            return
        client.replies.append(marshal.dumps(values))
        if len(client.replies) == 1:
            client.send_replies()
            if client.replies:
                self._epoll.modify(client.connection, select.EPOLLIN | select.EPOLLOUT)

    def _serve(self, client: _Client) -> None:
        """Send the replies that wait, and read the requests."""
        if (connection := client.connection) is None:
            return
        if client.replies:
            client.send_replies()
            if not client.replies:
                self._epoll.modify(connection, select.EPOLLIN)
        while True:
            try:
                packet = connection.recv(PACKET_MAX)
            except BlockingIOError:
                return
            except ConnectionResetError:  # it has ended without reading all replies; its requests follow
                continue
            if not packet:
                break
            self._handle(client, *marshal.loads(packet))
        self._epoll.unregister(connection)
        del self._sockets[connection.fileno()]
        connection.close()
        client.connection = None
        client.checks.clear()
        for script in client.scripts.values():
            if script.mortal and script.pid and not script.was_signaled:  # a second signal would end its cleanup
                _signal_group(script.pid, _signal.SIGTERM)

    def _handle(self, client: _Client, kind: str, number: int, *values: Any) -> None:
        if kind == START:
            script = client.scripts[number] = _Script(*values)
            script.client, script.number = client, number
            (client.checks if script.mortal else client.notifications).append(script)
        elif kind == PING:
            self._reply(client, PING, 0, os.getpid())
        elif kind == TERMINATE:
            _signal_group(values[0], _signal.SIGTERM)
        elif kind == KILL:
            _signal_group(values[0], _signal.SIGKILL)
        elif number in client.scripts:
            self._signal(client, client.scripts[number], *values)

    def _signal(self, client: _Client, script: _Script, number: int, kills_group: bool) -> None:
        script.was_signaled, script.kills_group = True, kills_group
        if not script.pid:
            for queue in (client.checks, self._unkillable.get(script.command, []), client.notifications):
                if script in queue:
                    queue.remove(script)
                    break
            self._finish(script, -number)
        elif not _signal_group(script.pid, number) and kills_group:
            self._abandon(client, script, -number)

    def _abandon(self, client: _Client, script: _Script, status: int) -> None:
        """Report the end of a script that has timed out and cannot be killed, so that its timeout counts."""
        self._reply(client, REFUSED, script.number)
        self._reply(client, ENDED, script.number, status, 0, script.output)
        del client.scripts[script.number]
        script.client = None
        self._unkillable.setdefault(script.command, [])

    def _start_waiting_runs(self, abandoned: _Script) -> None:
        for script in self._unkillable.pop(abandoned.command, ()):
            if script.client is not None and script.client.connection is not None:
                script.client.checks.append(script)

    # Scripts

    def _start_next(self) -> float:
        """Start a check and a notification of each client. Returns the seconds until the next call; -1 for no limit."""
        has_started = False
        for client in list(self._clients):
            for queue in (client.checks, client.notifications):
                if queue and (queue is client.checks or not client.needs_cpu()):
                    self._start(queue.pop(0))
                    has_started = True
            if client.connection is None and not client.notifications:
                self._clients.remove(client)
        if not any(client.checks or client.notifications for client in self._clients):
            return -1
        return 0 if has_started else _POLL_SECONDS

    def _start(self, script: _Script) -> None:
        if script.mortal and script.client is not None and script.command in self._unkillable:
            # Such scripts must not pile up. This run waits, and its timeout begins.
            self._unkillable[script.command].append(script)
            self._reply(script.client, STARTED, script.number, 0)
            return
        stderr = None
        try:
            if script.listen:
                pipe, stderr = os.pipe()
                self._listen(script, pipe)
                os.fchmod(pipe, 0o622)  # for `>/dev/stderr` of another user
            script.pid = self._forker.fork(script, stderr)
        except OSError as error:
            script.error = error.errno or errno.EAGAIN
        if stderr is not None:
            os.close(stderr)
        if script.error:
            self._finish(script, NOT_STARTED)
            return
        self._running[script.pid] = script
        if script.client is not None:
            self._reply(script.client, STARTED, script.number, script.pid)

    def _reap(self) -> None:
        while self._running:
            pid, status = os.waitpid(-1, os.WNOHANG)
            if not pid:
                return
            if (code := os.waitstatus_to_exitcode(status)) == NOT_STARTED:
                for child, error in self._forker.read_errors().items():
                    if child in self._running:
                        self._running[child].error = error
            if pid in self._running:
                self._finish(self._running.pop(pid), code)

    def _finish(self, script: _Script, status: int) -> None:
        if script.kills_group and script.pid and status == -_signal.SIGTERM:
            _signal_group(script.pid, _signal.SIGKILL)
        for _ in range(2):  # the rest, and the end of the pipe
            self._read_stderr(script)
        if script.client is not None:
            del script.client.scripts[script.number]
            self._reply(script.client, ENDED, script.number, status, script.error, script.output)
        else:
            self._start_waiting_runs(script)
        self._discard_stderr(script)
        if (pipe := script.stdin) is not None:  # if cat has failed, the starter reads the pipe as long as it runs
            script.stdin = None
            self._listen(script, pipe)

    # Standard error

    def _listen(self, script: _Script, pipe: int) -> None:
        os.set_blocking(pipe, False)
        self._watch(pipe)
        script.stderr, self._pipes[pipe] = pipe, script

    def _stop_listening(self, script: _Script, pipe: int) -> None:
        script.stderr = None
        del self._pipes[pipe]
        self._epoll.unregister(pipe)

    def _read_stderr(self, script: _Script) -> None:
        if (pipe := script.stderr) is None:
            return
        try:
            data = os.read(pipe, PACKET_MAX)
        except BlockingIOError:
            return
        script.output = (script.output + data)[-_STDERR_KEPT:]
        if not data:
            self._stop_listening(script, pipe)
            os.close(pipe)

    def _discard_stderr(self, script: _Script) -> None:
        """If a program in the background still has the standard error of a script, let cat(1) read it from now on.

        Without a reader, the program would die at its next line. cat ends with the program, not with the daemon.
        """
        if (pipe := script.stderr) is not None:
            self._stop_listening(script, pipe)
            os.set_blocking(pipe, True)
            cat = _Script([b"cat"], script.user, {}, listen=False, mortal=False, umask=script.umask, cpus=script.cpus)
            cat.stdin = pipe
            self._start(cat)


def _signal_group(pid: int, number: int) -> bool:
    """Send a signal to a process group. Returns False if that is not permitted.

    Nothing helps if the daemon is not root and the program is set-user-ID, or if a security policy forbids the signal.
    """
    try:
        try:
            os.killpg(pid, number)
        except PermissionError:
            signal_as_user(pid, number, group=True)
    except ProcessLookupError:  # it has ended
        return True
    except OSError:
        return False
    return True


def signal_as_user(pid: int, number: int, *, group: bool) -> None:
    """Send a signal as the user of a process, or of its group, because root lacks CAP_KILL. Raises OSError.

    The real and saved user IDs stay those of root, so that user can neither signal nor trace this process meanwhile.
    Afterwards, all permitted capabilities are effective. That gives no process more, because those that drop any
    capability also drop CAP_SETUID.
    """
    if os.geteuid() != 0:  # another user would lose its capabilities on the way back from root
        raise PermissionError(errno.EPERM, os.strerror(errno.EPERM))
    send = os.killpg if group else os.kill
    prctl = ctypes.pythonapi.prctl  # a new CDLL would have reference cycles
    was_dumpable = prctl(_PR_GET_DUMPABLE, 0, 0, 0, 0)
    os.seteuid(_user_of_group(pid) if group else os.stat(f"/proc/{pid}").st_uid)
    try:
        send(pid, number)
    finally:
        os.seteuid(0)
        # The change has forbidden core files, and has hidden parts of /proc/PID from commands.
        prctl(_PR_SET_DUMPABLE, was_dumpable, 0, 0, 0)


def _user_of_group(group: int) -> int:
    """Return the user of a process in this group, whose leader may have ended. Without one, return our own."""
    others = (int(name) for name in os.listdir("/proc") if name.isdecimal())
    for pid in (group, *others):
        try:
            if os.getpgid(pid) == group:
                return os.stat(f"/proc/{pid}").st_uid
        except OSError:  # it has ended
            continue
    return os.geteuid()


def main() -> None:
    """Standard input, output and error are /dev/null, and all signals are blocked."""
    gc.freeze()  # in a fork of a client, its sockets must not close descriptors that the starter uses
    for number in _signal.valid_signals() - {_signal.SIGKILL, _signal.SIGSTOP}:
        _signal.signal(number, _signal.SIG_DFL)  # scripts would inherit those that are ignored
    restore_locale()
    for name in _HIDDEN:
        os.environb.pop(name, None)
    if not os.getgroups():  # with keepalived, the group of a script is also a supplementary one
        try:  # noqa: SIM105
            os.setgroups([os.getegid()])
        except OSError:
            pass
    server = _Server()
    try:
        server.run()
    except Exception as error:
        server.report(error)
    os._exit(0)


if __name__ == "__main__":
    main()
