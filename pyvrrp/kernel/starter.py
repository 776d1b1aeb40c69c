"""The script starter: a small process that starts the scripts of its clients (`processes.Starter`).

It uses posix_spawn(3), because fork(2) of even a bare interpreter needs more CPU time than keepalived does for a
script. posix_spawn returns only when the program runs, so each call has a thread of its own: a script on a disk that
hangs delays no other one.

To stay small, this module imports nothing of pyvrrp, and neither `typing`, `signal`, `socket` nor `threading`. It gets
its code from the process that launches it, so that both are of the same release.

A client sends a socket to the descriptor `LISTENER_FD`, and then talks on it. Each packet is a tuple in the format of
`marshal`: its kind, the number of the script, and the values that are listed below.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import _socket
import _thread
import ctypes
import errno
import marshal
import os
import resource
import select
import sys
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import Any

LISTENER_FD = 3
PACKET_MAX = 100_000

START = "start"
"""Request: the arguments of `_Script`."""
SIGNAL = "signal"
"""Request: a signal for the process group of the script, and whether to kill the group when the script ends."""
PING = "ping"
"""Request without values. The reply has the same kind, and the process id of the starter."""
STARTED = "started"
"""Reply: the process id."""
ENDED = "ended"
"""Reply: the exit status or negative signal, the error number if it could not start, the end of standard error."""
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
"""Seconds between polls of another process."""
_STDERR_KEPT = 2048
_SPAWN_FLAGS = 2 | 4 | 8
"""POSIX_SPAWN_SETPGROUP, POSIX_SPAWN_SETSIGDEF and POSIX_SPAWN_SETSIGMASK."""
_F_SETFL, _F_SETOWN, _F_SETSIG = 4, 24 if os.uname().machine.startswith("mips") else 8, 10
_STRUCT = 1024
"""More bytes than any structure of posix_spawn has."""

_libc = ctypes.CDLL(None, use_errno=True)
_close_from = getattr(_libc, "posix_spawn_file_actions_addclosefrom_np", None)
"""Since glibc 2.34. Without it, a script that waits for its disk has the descriptors of the starter until it runs."""
_SCRIPT_FILES, _MAX_FILES = resource.getrlimit(resource.RLIMIT_NOFILE)
"""The limits of open files. The starter uses the hard one, except while a script inherits the soft one."""
_environment = {name: value for name, value in os.environb.items() if name not in _HIDDEN}


def id_syscalls(machine: str, bits: int) -> tuple[int, int, int] | None:
    """The numbers of setgroups, setresgid and setresuid. `machine`: as in uname(2). `bits`: of this program."""
    if machine.startswith("ppc"):
        return 81, 169, 164
    if machine.startswith("mips"):
        return (5114, 5117, 5115) if bits == 64 else (4081, 4190, 4185)
    if machine.startswith("s390") or (bits == 32 and machine.startswith(("arm", "aarch64", "i", "x86"))):
        return 206, 210, 208
    if machine == "x86_64":
        return 116, 119, 117
    return (159, 149, 147) if machine.startswith(("aarch64", "riscv", "loongarch")) else None


_ID_SYSCALLS = id_syscalls(os.uname().machine, 8 * ctypes.sizeof(ctypes.c_void_p))


def _change_user(uid: int, gid: int, groups: Sequence[int]) -> None:
    """Change the user of this thread only; `os.setuid` would change all threads. OSError.

    The saved ids stay, so that the user cannot trace the thread. execve(2) replaces them.
    """
    if _ID_SYSCALLS is None:
        raise OSError(errno.ENOSYS, "")
    setgroups, setresgid, setresuid = _ID_SYSCALLS
    if (
        _libc.syscall(setgroups, len(groups), (ctypes.c_uint32 * len(groups))(*groups))
        or _libc.syscall(setresgid, gid, gid, -1)
        or _libc.syscall(setresuid, uid, uid, -1)
    ):
        raise OSError(ctypes.get_errno(), "")


def _spawn(words: Sequence[bytes], environment: Any, descriptors: dict[int, int]) -> int:
    """Start a program in its own process group, with default signals. Returns its process id. OSError.

    Unlike `os.posix_spawn`, this lets other threads run meanwhile.
    """
    actions, pid = ctypes.create_string_buffer(_STRUCT), ctypes.c_int()
    _libc.posix_spawn_file_actions_init(actions)
    error = 0
    for number, source in descriptors.items():
        error = error or _libc.posix_spawn_file_actions_adddup2(actions, source, number)
    if _close_from is not None:
        error = error or _close_from(actions, 3)
    if not error:
        for argv in (words, [b"/bin/sh", b"-c", b'exec "$0" "$@"', *words]):  # a script without #! needs a shell
            _limit_open_files(_SCRIPT_FILES)
            error = _libc.posix_spawnp(ctypes.byref(pid), argv[0], actions, _ATTRIBUTES, _array(argv), environment)
            if error != errno.ENOEXEC:
                break
    _libc.posix_spawn_file_actions_destroy(actions)
    if error:
        raise OSError(error, "")
    return pid.value


def _array(words: Sequence[bytes]) -> Any:
    return (ctypes.c_char_p * (len(words) + 1))(*words)


def _environment_with(variables: dict[bytes, bytes]) -> Any:
    return _array([b"=".join(item) for item in (_environment | variables).items()])


def _attributes() -> Any:
    attributes = ctypes.create_string_buffer(_STRUCT)
    _libc.posix_spawnattr_init(attributes)
    _libc.posix_spawnattr_setflags(attributes, _SPAWN_FLAGS)
    # sigfillset(3) would leave out the two signals of glibc, which the program would then ignore.
    _libc.posix_spawnattr_setsigdefault(attributes, b"\xff" * _STRUCT)
    return attributes


_ATTRIBUTES = _attributes()
_ENVIRONMENT = _environment_with({})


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
        self.listen, self.mortal, self.umask, self.cpus = listen, mortal, umask, cpus
        self.client: _Client | None = None
        self.number = 0
        self.pid = 0
        self.error = 0
        self.descriptors: dict[int, int] = {}
        """Its standard input or error, until it runs."""
        self.stderr: int | None = None
        """The other end of its standard error."""
        self.output = b""
        self.lifeline: tuple[int, ...] = ()
        """For a mortal script: a pipe that sends it SIGTERM when it is closed, so also if the starter is killed.
        posix_spawn cannot set PR_SET_PDEATHSIG."""
        self.kills_group = False
        self.thread = 0
        self.spawning = _thread.allocate_lock()

    def spawn(self, wake: int) -> None:
        """The thread. At its end it writes to the descriptor `wake`."""
        try:
            self.thread = _thread.get_native_id()
            if self.cpus != os.sched_getaffinity(0):
                os.sched_setaffinity(0, self.cpus)
            if self.user is not None:
                _change_user(*self.user)
            environment = _environment_with(self.variables) if self.variables else _ENVIRONMENT
            self.pid = _spawn(self.words, environment, self.descriptors)
        except (OSError, MemoryError) as error:
            self.error = getattr(error, "errno", errno.ENOMEM)
        finally:
            self.spawning.release()
            os.write(wake, b"\0")

    def tie_lifeline(self, pid: int) -> None:
        for end in self.lifeline:  # the end that is closed last sends the signal
            _libc.fcntl(end, _F_SETOWN, pid)
            _libc.fcntl(end, _F_SETSIG, _signal.SIGTERM)
            _libc.fcntl(end, _F_SETFL, os.O_ASYNC)

    def cut_lifeline(self) -> None:
        for end in self.lifeline:
            os.close(end)
        self.lifeline = ()


class _Client:
    def __init__(self, descriptor: int | None, pid: int = 0) -> None:
        self.pid = pid
        self.descriptor = descriptor
        """None after its end."""
        self.scripts: dict[int, _Script] = {}
        self.checks: list[_Script] = []
        """Mortal scripts that wait for their start. They do not wait behind thousands of notifications."""
        self.notifications: list[_Script] = []
        self._burst_began: float | None = None

    def needs_cpu(self) -> bool:
        """Whether its notifications should wait. If many servers die, it must remove the others first."""
        if len(self.notifications) <= _BURST or self.descriptor is None:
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

    def reply(self, *values: Any) -> None:
        if self.descriptor is not None:
            try:
                os.write(self.descriptor, marshal.dumps(values))
            except ConnectionError:  # it has ended, but its last requests are still read
                return


class _Server:
    def __init__(self) -> None:
        self._listener: _socket.socket | None = _socket.socket(fileno=LISTENER_FD)
        os.set_inheritable(LISTENER_FD, False)
        self._spare = os.dup(0)
        """Reserves a descriptor below the soft limit."""
        self._clients: list[_Client] = []
        self._sockets: dict[int, tuple[_socket.socket, _Client]] = {}
        self._starting: list[_Script] = []
        """Scripts that have a thread."""
        self._running: dict[int, _Script] = {}
        self._statuses: dict[int, int] = {}
        """Of processes that have ended before their thread."""
        self._pipes: dict[int, _Script] = {}
        self._woken, self._wake = os.pipe2(os.O_CLOEXEC | os.O_NONBLOCK)
        self._epoll = select.epoll()
        for descriptor in (LISTENER_FD, self._woken):
            self._epoll.register(descriptor, select.EPOLLIN)
        _signal.signal(_signal.SIGCHLD, lambda number, frame: None)
        _signal.set_wakeup_fd(self._wake, warn_on_full_buffer=False)
        _signal.pthread_sigmask(_signal.SIG_UNBLOCK, [_signal.SIGCHLD])

    def run(self) -> None:
        """Serve until all clients have ended, and their notifications have started."""
        timeout = -1.0
        while self._listener is not None or self._clients:
            for descriptor, _ in self._epoll.poll(timeout, 64):
                if descriptor == self._woken:
                    os.read(descriptor, 4096)
                    self._collect()
                elif descriptor in self._sockets:
                    self._read_requests(descriptor)
                elif descriptor in self._pipes:
                    self._read_stderr(self._pipes[descriptor])
                elif descriptor == LISTENER_FD and self._listener is not None:  # else a closed pipe had this number
                    self._accept(self._listener)
            timeout = self._start_next()
        for script in list(self._pipes.values()):
            self._discard_stderr(script)
        for client in self._clients:
            self._start(client.notifications.pop())

    def report(self, error: Exception) -> None:
        for client in self._clients:
            client.reply(FAILED, 0, repr(error)[:200])

    def _start_next(self) -> float:
        """Start a check and a notification of each client. Returns the seconds until the next call; -1 for no limit."""
        has_started = False
        for client in list(self._clients):
            for queue in (client.checks, client.notifications):
                if queue and (queue is client.checks or not client.needs_cpu()):
                    self._start(queue.pop(0))
                    has_started = True
            if client.descriptor is None and not client.notifications:
                self._clients.remove(client)
        if not any(client.checks or client.notifications for client in self._clients):
            return -1
        return 0 if has_started else _POLL_SECONDS

    def _accept(self, listener: _socket.socket) -> None:
        data, ancillary, _, _ = listener.recvmsg(1, _socket.CMSG_LEN(4), _socket.MSG_CMSG_CLOEXEC)
        if not data:
            self._epoll.unregister(LISTENER_FD)
            self._listener = None
        for _, _, number in ancillary:
            connection = _socket.socket(fileno=(descriptor := int.from_bytes(number, sys.byteorder)))
            client = _Client(descriptor, connection.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED))  # its pid
            self._clients.append(client)
            self._sockets[descriptor] = connection, client
            self._epoll.register(descriptor, select.EPOLLIN)
            client.reply(PING, 0, os.getpid())

    def _read_requests(self, descriptor: int) -> None:
        connection, client = self._sockets[descriptor]
        while True:
            try:
                packet = connection.recv(PACKET_MAX, _socket.MSG_DONTWAIT)
            except BlockingIOError:
                return
            except ConnectionResetError:  # it has ended without reading all replies; its requests follow
                continue
            if not packet:
                break
            kind, number, *values = marshal.loads(packet)
            if kind == START:
                script = client.scripts[number] = _Script(*values)
                script.client, script.number = client, number
                (client.checks if script.mortal else client.notifications).append(script)
            elif kind == PING:
                client.reply(PING, 0, os.getpid())
            elif number in client.scripts:
                self._signal(client, client.scripts[number], *values)
        self._epoll.unregister(descriptor)
        del self._sockets[descriptor]
        connection.close()
        client.descriptor = None
        client.checks.clear()
        for script in client.scripts.values():
            script.cut_lifeline()

    def _signal(self, client: _Client, script: _Script, number: int, kills_group: bool) -> None:
        script.kills_group = kills_group
        if pid := self._find_pid(script):
            _signal_group(pid, number)
        elif not script.error:
            queue = client.checks if script.mortal else client.notifications
            if script in queue:
                queue.remove(script)
            self._report(script, -number)

    def _start(self, script: _Script) -> None:
        """Start a script, and wait until its process exists. So scripts start in the order of the requests."""
        self._starting.append(script)
        script.spawning.acquire()
        try:
            if script.mortal:
                script.lifeline = os.pipe()
            if script.listen:
                script.stderr, script.descriptors[2] = os.pipe()
                os.fchmod(script.stderr, 0o622)  # for `>/dev/stderr` of another user
                os.set_blocking(script.stderr, False)
                self._listen(script, script.stderr)
            os.umask(script.umask)
            _thread.start_new_thread(script.spawn, (self._wake,))
        except (OSError, RuntimeError, MemoryError) as error:
            script.error = getattr(error, "errno", errno.EAGAIN)
            script.spawning.release()
            self._collect()
            return
        for _ in range(200):
            if script.spawning.acquire(timeout=_POLL_SECONDS):
                script.spawning.release()
                break
            if pid := self._find_pid(script):
                script.tie_lifeline(pid)
                break
        _limit_open_files(_MAX_FILES)
        if script.client is not None and not script.error:
            script.client.reply(STARTED, script.number, self._find_pid(script))
        self._collect_threads()

    def _find_pid(self, script: _Script) -> int:
        """The process id of a script, also while it waits for its disk. 0 if there is no process."""
        if not script.spawning.locked():
            return script.pid
        os.close(self._spare)
        try:
            with open(f"/proc/self/task/{script.thread}/children", "rb") as file:
                return int(file.read() or script.pid)
        except (OSError, ValueError):
            return script.pid
        finally:
            self._spare = os.dup(0)

    def _collect_threads(self) -> None:
        for script in [script for script in self._starting if not script.spawning.locked()]:
            self._starting.remove(script)
            if script.error and 0 in script.descriptors:  # no cat: the starter reads the pipe as long as it runs
                os.set_blocking(script.descriptors[0], False)
                self._listen(script, script.descriptors[0])
                continue
            for descriptor in script.descriptors.values():
                os.close(descriptor)
            if script.error or script.pid in self._statuses:
                self._finish(script, self._statuses.pop(script.pid, NOT_STARTED))
            else:
                self._running[script.pid] = script
                script.tie_lifeline(script.pid)
        if not self._starting:
            self._statuses.clear()

    def _collect(self) -> None:
        """Handle the processes and threads that have ended."""
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                break
            if not pid:
                break
            if pid in self._running:
                self._finish(self._running.pop(pid), os.waitstatus_to_exitcode(status))
            else:
                self._statuses[pid] = os.waitstatus_to_exitcode(status)
        self._collect_threads()

    def _finish(self, script: _Script, status: int) -> None:
        script.cut_lifeline()
        if script.kills_group and script.pid:
            _signal_group(script.pid, _signal.SIGKILL)
        for _ in range(2):  # the rest, and the end of the pipe
            self._read_stderr(script)
        self._report(script, status)
        self._discard_stderr(script)

    @staticmethod
    def _report(script: _Script, status: int) -> None:
        if script.client is not None and script.client.scripts.pop(script.number, None) is not None:
            script.client.reply(ENDED, script.number, status, script.error, script.output)

    def _listen(self, script: _Script, pipe: int) -> None:
        script.stderr, self._pipes[pipe] = pipe, script
        self._epoll.register(pipe, select.EPOLLIN)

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
            cat = _Script([b"cat"], script.user, {}, False, False, script.umask, script.cpus)
            cat.descriptors[0] = pipe
            self._clients.append(own := _Client(None))
            own.notifications.append(cat)


def _signal_group(pid: int, number: int) -> None:
    try:
        os.killpg(pid, number)
    except OSError:  # it has ended, or the daemon is not root and the program is set-user-ID
        return


def _limit_open_files(soft: int) -> None:
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, _MAX_FILES))
    except (OSError, ValueError):  # the hard limit was lowered from outside
        return


def main() -> None:
    """Standard input, output and error are /dev/null, and all signals are blocked."""
    if not os.getgroups():  # with keepalived, the group of a script is also a supplementary one
        _libc.setgroups(1, ctypes.byref(ctypes.c_uint32(os.getegid())))
    _thread.stack_size(256 * 1024)
    _limit_open_files(_MAX_FILES)
    server = _Server()
    try:
        server.run()
    except Exception as error:
        server.report(error)
    os._exit(0)


if __name__ == "__main__":
    main()
