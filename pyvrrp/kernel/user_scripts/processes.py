"""Runs scripts, each in its own process group. A small process starts them (`starter`); this module is its client."""

from __future__ import annotations

import errno
import marshal
import os
import pwd
import select
import signal
import socket
import weakref
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Any, Final

from pyvrrp.data_classes import frozen
from pyvrrp.errors import reason_of
from pyvrrp.kernel.errors import how_to_grant, kernel_error
from pyvrrp.kernel.process.child import NoProcessError, give_up, in_child, is_runnable, wait_for
from pyvrrp.kernel.timer import monotonic
from pyvrrp.kernel.user_scripts._launcher import launch_starter
from pyvrrp.kernel.user_scripts.starter import (
    ENDED,
    FAILED,
    KILL,
    NOT_STARTED,
    PACKET_MAX,
    PING,
    REFUSED,
    SIGNAL,
    START,
    STARTED,
    TERMINATE,
)
from pyvrrp.kernel.user_scripts.users import account
from pyvrrp.model.scripts import Command, ScriptRules
from pyvrrp.time_units import Micros
from pyvrrp.url_passwords import hide_url_passwords

if TYPE_CHECKING:
    import asyncio

_LINE: Final = 200
"""Maximum number of characters of the last line of standard error."""
_OUT_OF_RESOURCES: Final = frozenset({errno.EAGAIN, errno.ENOMEM, errno.ENFILE, errno.EMFILE})
"""Errors of fork(2) and execve(2). EAGAIN: the user of the program has too many processes."""
_SO_SNDBUFFORCE: Final = 32
_BUFFER: Final = 32 << 20
"""Maximum bytes of requests in the socket. Unlike those in this process, they are not lost when it ends."""
_PING_INTERVAL_SECONDS: Final = 1.0
_PING_LIMIT: Final = 2
"""Number of pings without a reply after which the starter hangs."""
_BUSY_PING_LIMIT: Final = 30
"""The same while it loads, or waits for a CPU."""
_LOOKUP_TIMEOUT_SECONDS: Final = 30.0
"""Timeout for the user database."""
_DIAGNOSIS_TIMEOUT_SECONDS: Final = 2.0
"""Timeout for finding out why a script cannot start. The answer is cached for the same time."""


@frozen
class Identity:
    """The user and groups of a program."""

    uid: int
    gid: int
    groups: tuple[int, ...] = ()
    """Supplementary groups."""

    def is_own(self) -> bool:
        """Whether this process has it already, as far as it can: only root can change the groups."""
        same_groups = {self.gid, *self.groups} == {self.gid, *os.getgroups()}  # the first group may be among them
        return (self.uid, self.gid) == (os.geteuid(), os.getegid()) and (same_groups or self.uid != 0)


_FIRST_LOOK_SECONDS: Final = 0.5
_LOOK_SECONDS: Final = 1.0
_CANNOT_FORK: Final = (": Cannot fork", " fork: Resource temporarily unavailable")
"""How the message of dash, bash or BusyBox ends if it reaches a limit for processes."""
_NOT_PERMITTED: Final = (": sendmsg: Operation not permitted", ": sendto: Operation not permitted")
"""How the message of ping ends if conntrack or the firewall drops its packet."""
_MAYBE_NO_PORT: Final = ("Cannot assign requested address", "' (99)", "curl: (7) ")
"""What psql and many others, the client of MySQL, and curl say if they get no local port."""
_WEB_CLIENTS: Final = ("curl: ", "wget: ", "Connecting to ", "failed: ")
"""How the errors of curl, of BusyBox's wget, and of GNU wget begin."""


class Process:
    """A script, from the request to start it until its end."""

    def __init__(self, starter: Starter, number: int, program: str) -> None:
        self.number = number
        self.program = program
        self.pid = 0
        """0 until it has started."""
        self.began: Micros | None = monotonic()
        """When its timeout began. None while it waits in the queue of the starter, which does not count."""
        self.problem: str | None = None
        """Why it could not start, or has no exit status."""
        self.is_transient = False
        """Whether the problem is not the script's fault, such as a lack of memory or processes."""
        self.last_error_line = ""
        """The last line of its standard error, without control characters."""
        self.is_mortal = False
        """Whether it ends with the process that has asked for it."""
        self._starter = starter
        self._status: int | None = None
        self._ended: Callable[[], object] | None = None
        self._obstacles: tuple[str | None, str | None] = None, None
        """What the last two looks at its connections have found. The last one may come just after it has given up."""
        self._next_look: asyncio.TimerHandle | None = None

    @property
    def has_ended(self) -> bool:
        return self._status is not None

    def when_ended(self, ended: Callable[[], object]) -> None:
        """Let the running event loop call this function after the end of the script."""
        loop = self._starter.attach()
        if self.has_ended:
            loop.call_soon(ended)
        else:
            self._ended = ended

    def watch_connections(self) -> None:
        """Look at a script that takes long, and at its timeout, whether a full table of the kernel stops it."""
        self._next_look = self._starter.attach().call_later(_FIRST_LOOK_SECONDS, self._look)

    def _look(self) -> None:
        if not self.has_ended:
            self._find_obstacle()
            self._next_look = self._starter.attach().call_later(_LOOK_SECONDS, self._look)

    def _find_obstacle(self) -> None:
        found = None
        with suppress(OSError):  # there may be no free file descriptor
            from pyvrrp.kernel.user_scripts.blocked_scripts import find_obstacle

            found = find_obstacle(self.pid) if self.pid else None
        self._obstacles = found, self._obstacles[0]

    def _stop_looking(self) -> None:
        if self._next_look is not None:
            self._next_look.cancel()
            self._next_look = None

    def local_cause(self, *, is_tracked: bool = False) -> str | None:
        """What this machine lacked for a watched script, if its failure says nothing about a server.

        `is_tracked`: it checks this director. A web server or proxy here needs free ports itself, unlike a database.
        """
        line, obstacle = self.last_error_line, self._obstacles[0] or self._obstacles[1]
        if line.startswith(f"{self.program}: ") and line.endswith(_CANNOT_FORK):
            return f"its shell cannot start a process ({line})"
        if line.endswith(_NOT_PERMITTED):
            from pyvrrp.kernel.user_scripts.blocked_scripts import explain_refusal

            return explain_refusal()
        if any(words in line for words in _MAYBE_NO_PORT) and not (is_tracked and line.startswith(_WEB_CLIENTS)):
            from pyvrrp.kernel.user_scripts.blocked_scripts import explain_missing_port

            return explain_missing_port(line) or obstacle
        return obstacle

    def fileno(self) -> int:
        """For a script from `start` or `spawn`, without an event loop: it becomes readable at the end of the script."""
        return self._starter.fileno()

    def end(self, *, kill: bool, whole_group: bool = False) -> None:
        """Send SIGKILL or SIGTERM to its process group. A script that has not started yet never starts.

        `whole_group`: if SIGTERM ends the script, kill what is left of its group, as keepalived does after a timeout.
        """
        if self._next_look is not None and whole_group:
            self._find_obstacle()
        self._stop_looking()
        self._starter.signal(self, signal.SIGKILL if kill else signal.SIGTERM, whole_group=whole_group)

    def kill_rest(self) -> None:
        """Send SIGKILL to what is left of its process group after its end."""
        self._starter.kill_group(self)

    def status(self) -> int:
        """The exit status of a script that has ended, or the negative number of a signal."""
        while self._status is None:
            self._starter.wait()
        self._starter.release()
        return self._status

    def finish(self, status: int, problem: str | None = None, *, is_transient: bool = False) -> None:
        """Called by the `Starter`."""
        if self._status is None:
            self._status, self.problem, self.is_transient = status, problem, is_transient
            self._stop_looking()
            self._starter.release()
            if self._ended is not None:
                self._starter.attach().call_soon(self._ended)
                self._ended = None  # it may refer to this object, which would be a cycle


def launch() -> socket.socket:
    """Launch a starter, without waiting for it. Returns the socket through which clients connect. Raises OSError.

    It ends when this socket is closed in all processes, and its clients have ended. Signals do not end it, except for
    SIGKILL: the scripts about a stop must still start.
    """
    return launch_starter(is_small=True)


class Starter:
    """The connection to a starter process. If that dies or hangs, a new one gets the scripts that have not started.

    In an event loop (`attach`), no method waits.
    """

    def __init__(
        self,
        warn: Callable[[str], object] = lambda text: None,
        listener: socket.socket | None = None,
        *,
        once: bool = False,
    ) -> None:
        """`listener`: of a starter that runs already (`launch`). `once`: for a single script."""
        self._warn = warn
        self._listener = listener
        self._once = once
        self._loop: asyncio.AbstractEventLoop | None = None
        self._socket: socket.socket | None = None
        self._pid = 0
        """0 until the starter has replied."""
        self._numbers = count(1)
        self._processes: dict[int, Process] = {}
        """The scripts that the starter has."""
        self._retries: dict[int, bytes] = {}
        """The requests of those that have not started, unless this is the second attempt."""
        self._backlog: deque[bytes] = deque()
        """Requests that are queued because the socket was full."""
        self._watchdog: asyncio.TimerHandle | None = None
        self._pings = 0
        """Runs of the watchdog since the last reply."""
        self._questions: dict[Hashable, list[Callable[[Any], object]]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._diagnoses: dict[str, str | None] = {}
        self._unkillable: set[str] = set()
        """The programs that the log has named, because they could not be killed."""

    def attach(self) -> asyncio.AbstractEventLoop:
        """Let the running event loop read the replies."""
        if self._loop is None:
            import asyncio

            self._loop = asyncio.get_running_loop()
            if self._socket is not None:
                self._loop.add_reader(self._socket, self._read)
        return self._loop

    def connect(self) -> socket.socket:
        """Connect to a starter, unless that has been done. Raises OSError."""
        if self._socket is not None:
            return self._socket
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        ours.setblocking(False)
        listener, self._listener = self._listener, None
        try:
            with theirs, listener or launch_starter(is_small=not self._once) as used:
                socket.send_fds(used, [b"\0"], [theirs.fileno()])
        except OSError:
            ours.close()
            if listener is None:
                raise
            return self.connect()  # that starter has ended
        with suppress(OSError):
            ours.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, _BUFFER)
        if self._once:  # the caller may drop a script that still runs
            weakref.finalize(self, ours.close)
        self._socket, self._pid, self._pings = ours, 0, 0
        if self._loop is not None:
            self._loop.add_reader(ours, self._read)
        return ours

    def close(self) -> None:
        """Disconnect. Mortal scripts get SIGTERM, and the others continue."""
        if self._watchdog is not None:
            self._watchdog.cancel()
        if self._socket is not None:
            if self._loop is not None:
                self._loop.remove_reader(self._socket)
                self._loop.remove_writer(self._socket)
            self._socket.close()
        self._socket = self._watchdog = None
        self._backlog.clear()

    def new_process(self, program: str) -> Process:
        return Process(self, next(self._numbers), program)

    def start(
        self,
        process: Process,
        words: Sequence[str],
        identity: Identity | OSError | None,
        *,
        listen: bool = False,
        mortal: bool = False,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        """Start a script, with the options of `Programs.start`. `identity`: its user, or why that is not known."""
        if process.has_ended:
            return
        if isinstance(identity, OSError):
            process.finish(NOT_STARTED, reason_of(identity), is_transient=isinstance(identity, NoProcessError))
            return
        user = None
        if identity is not None and not identity.is_own():
            user = identity.uid, identity.gid, identity.groups or (identity.gid,)
        arguments = [os.fsencode(word) for word in words]
        more = {os.fsencode(name): os.fsencode(value) for name, value in (variables or {}).items()}
        os.umask(umask := os.umask(0o177))
        request = marshal.dumps(
            (START, process.number, arguments, user, more, listen, mortal, umask, os.sched_getaffinity(0))
        )
        if len(request) > PACKET_MAX:
            self._fail(process, errno.E2BIG)
        elif any(b"\0" in argument for argument in arguments):
            self._fail(process, errno.EINVAL)
        else:
            self._retries[process.number], process.is_mortal = request, mortal
            self._submit(process, request)
        while self._loop is None and process.began is None and not process.has_ended:
            self.wait()

    def signal(self, process: Process, number: int, *, whole_group: bool) -> None:
        if process.number in self._processes:
            self._retries.pop(process.number, None)
            self._send(marshal.dumps((SIGNAL, process.number, int(number), whole_group)))
        elif process.began is not None and not process.pid:  # it waits for the user database
            process.finish(-number)

    def kill_group(self, process: Process) -> None:
        if process.pid:
            with suppress(OSError):
                self.connect()
                self._send(marshal.dumps((KILL, process.number, process.pid)))

    def ask(self, key: Hashable, function: Callable[[], Any], timeout: float, answer: Callable[[Any], object]) -> None:
        """Call a function in a child process, and pass its result or OSError to `answer`. Calls with the same key share
        a process."""

        async def call() -> None:
            try:
                result = await in_child(function, timeout)
            except OSError as error:
                result = error.with_traceback(None)
            for waiter in self._questions.pop(key):
                waiter(result)

        if self._loop is None:
            try:
                answer(wait_for(function, timeout))
            except OSError as error:
                answer(error.with_traceback(None))
            return
        if key not in self._questions:
            self._tasks.add(task := self._loop.create_task(call()))
            task.add_done_callback(self._tasks.discard)
        self._questions.setdefault(key, []).append(answer)

    # For a single script without an event loop.

    def fileno(self) -> int:
        if self._socket is None:  # the script has ended, so any readable descriptor will do
            self._socket, other = socket.socketpair()
            other.close()
        return self._socket.fileno()

    def wait(self) -> None:
        """Handle the next reply."""
        poll = select.poll()
        poll.register(self, select.POLLIN)
        if poll.poll(1000 * _PING_INTERVAL_SECONDS * _BUSY_PING_LIMIT):
            self._read_reply()
        else:
            self._kill()

    def release(self) -> None:
        """A script has ended."""
        if self._once:
            self.close()

    # Requests and replies.

    def _submit(self, process: Process, request: bytes) -> None:
        process.began = None
        try:
            self.connect()
        except OSError as error:
            self._retries.pop(process.number, None)
            process.finish(NOT_STARTED, _cannot_run(process, error.errno or 0), is_transient=True)
        else:
            self._processes[process.number] = process
            self._send(request)

    def _send(self, request: bytes) -> None:
        self._backlog.append(request)
        if len(self._backlog) == 1 and not self._flush() and self._loop is not None:
            self._loop.add_writer(self.fileno(), self._writable)
        if self._watchdog is None and self._loop is not None:
            self._watchdog = self._loop.call_later(_PING_INTERVAL_SECONDS, self._watch)

    def _flush(self) -> bool:
        """Send the backlog. Returns whether it is empty."""
        while self._backlog and self._socket is not None:
            try:
                self._socket.send(self._backlog[0])
            except ConnectionError:  # `_read` notices its end
                self._backlog.clear()
            except OSError:  # the socket is full, or there is no memory
                return False
            else:
                self._backlog.popleft()
        return True

    def _writable(self) -> None:
        if self._flush():
            self.attach().remove_writer(self.fileno())

    def _read(self) -> None:
        for _ in range(50):  # then other events have their turn
            if not self._read_reply():
                return

    def _read_reply(self) -> bool:
        """Returns whether there may be more."""
        if self._socket is None:
            return False
        try:
            packet = self._socket.recv(4096)
        except BlockingIOError:
            return False
        except ConnectionResetError:  # its last replies follow
            return True
        if not packet:
            self._replace("has ended")
            return False
        self._pings = 0
        kind, number, *values = marshal.loads(packet)
        self._retries.pop(number, None)
        if kind == PING:
            (self._pid,) = values
        elif kind == STARTED:
            self._processes[number].began, self._processes[number].pid = monotonic(), values[0]
        elif kind == ENDED:
            self._ended(self._processes.pop(number), *values)
        elif kind == REFUSED:
            self._report_unkillable(self._processes[number].program)
        elif kind == FAILED:
            self._replace(f"has failed with {values[0]}")
        return True

    def _report_unkillable(self, program: str) -> None:
        if program not in self._unkillable:
            self._unkillable.add(program)
            problem = f"{program} has timed out, but the daemon may not kill it. It counts as failed until it ends"
            self._warn(f"{problem}: {how_to_grant('CAP_KILL')}")

    def _ended(self, process: Process, status: int, error: int, output: bytes) -> None:
        if output:
            lines = hide_url_passwords(output.decode(errors="replace")).split("\n")
            text = next((line.strip() for line in reversed(lines) if line.strip()), "")
            process.last_error_line = "".join(letter if letter.isprintable() else "?" for letter in text)[-_LINE:]
        program = process.program
        if not error:
            process.finish(status)
        elif error in _OUT_OF_RESOURCES or program in self._diagnoses:
            self._fail(process, error, self._diagnoses.get(program))
        else:
            diagnosed = partial(self._diagnosed, process, error)
            self.ask(program, partial(_why_not_started, program), _DIAGNOSIS_TIMEOUT_SECONDS, diagnosed)

    def _diagnosed(self, process: Process, error: int, answer: str | OSError | None) -> None:
        reason = None if isinstance(answer, OSError) else answer
        if self._loop is not None and process.program not in self._diagnoses:
            self._diagnoses[process.program] = reason
            self._loop.call_later(_DIAGNOSIS_TIMEOUT_SECONDS, self._diagnoses.pop, process.program)
        self._fail(process, error, reason)

    @staticmethod
    def _fail(process: Process, error: int, reason: str | None = None) -> None:
        is_transient = error in _OUT_OF_RESOURCES
        problem = reason if reason is not None and not is_transient else _cannot_run(process, error)
        process.finish(NOT_STARTED, problem, is_transient=is_transient)

    def _watch(self) -> None:
        """While there are scripts, check that the starter replies."""
        self._watchdog = None
        # Look before reading: a starter that replies after the read is not runnable any more.
        is_busy = self._pings >= _PING_LIMIT and (not self._pid or is_runnable(self._pid))
        self._read()
        if not self._processes or self._watchdog is not None:
            return
        self._pings += 1
        if self._pings <= (_BUSY_PING_LIMIT if is_busy else _PING_LIMIT):
            self._send(marshal.dumps((PING, 0)))
        else:
            self._kill()

    def _kill(self) -> None:
        if self._pid:
            give_up(self._pid)
        else:  # it may still load, and must not start the scripts a second time
            for number in self._processes:
                self._send(marshal.dumps((SIGNAL, number, int(signal.SIGKILL), False)))
        self._replace("does not answer")

    def _replace(self, why: str) -> None:
        self._warn(f"The script starter {why}; a new one starts the next scripts")
        self.close()
        processes, retries, self._processes, self._retries = self._processes, self._retries, {}, {}
        # The kernel sends SIGTERM only to the first process of a script, and a worker may not signal other users.
        with suppress(OSError):
            for process in processes.values():
                if process.is_mortal and process.pid:
                    self.connect()
                    self._send(marshal.dumps((TERMINATE, 0, process.pid)))
        for number, process in processes.items():
            if number in retries:
                self._submit(process, retries[number])
            else:
                what = "did not start" if process.began is None else "has no exit status"
                process.finish(NOT_STARTED, f"{process.program} {what}: the script starter {why}", is_transient=True)


def _cannot_run(process: Process, error: int) -> str:
    return str(kernel_error(error, f"run {process.program}", needs=["CAP_SETUID", "CAP_SETGID"]))


def _why_not_started(program: str) -> str | None:
    """The reason if the system's own one is misleading."""
    from pyvrrp.kernel.user_scripts.obstacles import find_obstacle

    obstacle = find_obstacle(program) if os.path.isfile(program) else None
    return None if obstacle is None else f"cannot run {program}: {obstacle.reason}"


class Programs:
    """Starts the commands of a configuration. It asks the user database for each user once: later it may not answer."""

    def __init__(self, rules: ScriptRules | None, starter: Starter | None = None) -> None:
        """Without a `starter`, each command gets one of its own, and `start` waits until the script has started."""
        self._rules = rules
        self._starter = starter
        self._users: dict[tuple[str | None, str | None], Identity | None] = {}

    def prepare(self, commands: Iterable[Command]) -> None:
        """Launch the starter and look up the users now, so that the first script does not wait for them."""
        users = {(command.user, command.group) for command in commands}
        if users and self._starter is not None:
            with suppress(OSError):  # the first script retries
                self._starter.connect()
            for user in users:
                self._look_up(self._starter, user, lambda identity: None)

    def start(
        self,
        command: Command,
        *,
        listen: bool = False,
        mortal: bool = False,
        variables: Mapping[str, str] | None = None,
    ) -> Process:
        """Start a command. If that fails, the process ends with a `problem`.

        The user is that of the command, otherwise that of script_user, otherwise keepalived_script, otherwise that of
        this process. `listen`: keep the last line of its standard error. `mortal`: its process group gets SIGTERM when
        this process ends. `variables` are added to its environment.
        """
        starter, words = self._starter or Starter(once=True), command.arguments
        process = starter.new_process(words[0])
        run = partial(starter.start, process, words, listen=listen, mortal=mortal, variables=variables)
        self._look_up(starter, (command.user, command.group), run)
        return process

    def _look_up(
        self, starter: Starter, user: tuple[str | None, str | None], then: Callable[[Identity | OSError | None], object]
    ) -> None:
        def found(identity: Identity | OSError | None) -> None:
            if not isinstance(identity, OSError):
                self._users[user] = identity
            then(identity)

        if user in self._users:
            then(self._users[user])
        else:
            starter.ask((user, self._rules), partial(identify, *user, self._rules), _LOOKUP_TIMEOUT_SECONDS, found)


def spawn(
    words: Sequence[str],
    identity: Identity | None,
    *,
    listen: bool = False,
    mortal: bool = False,
    variables: Mapping[str, str] | None = None,
) -> Process:
    """Start a single program as this user, with the options of `Programs.start`."""
    starter = Starter(once=True)
    process = starter.new_process(words[0])
    starter.start(process, words, identity, listen=listen, mortal=mortal, variables=variables)
    return process


def start(
    command: Command,
    rules: ScriptRules | None,
    *,
    listen: bool = False,
    mortal: bool = False,
    variables: Mapping[str, str] | None = None,
) -> Process:
    """Start a single command (`Programs.start`)."""
    return Programs(rules).start(command, listen=listen, mortal=mortal, variables=variables)


def identify(user: str | None, group: str | None, rules: ScriptRules | None) -> Identity | None:
    """Find the user: `user`, otherwise that of script_user, otherwise keepalived_script.

    Returns None for the user of this process. Raises KernelError if the user does not exist.
    """
    if user is None and rules is not None:
        user, group = rules.script_user, rules.script_group
    try:
        found = account(user, group)
    except KeyError:
        return None
    if isinstance(found, str):
        raise kernel_error(errno.EINVAL, "change to the account", found)
    uid, gid = found
    all_groups = (group or "").startswith(":") or (rules is not None and rules.set_supplementary_groups)
    groups = tuple(os.getgrouplist(pwd.getpwuid(uid).pw_name, gid)) if all_groups else ()
    return Identity(uid, gid, groups)
