"""The files of a daemon: pid files in /run, and in /var/lib/pyvrrp what must survive a restart."""

from __future__ import annotations

import errno
import fcntl
import grp
import os
import re
import signal
import struct
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from pyvrrp.core.notes import Level
from pyvrrp.data_classes import frozen
from pyvrrp.kernel.process.child import Descriptor, stat_fields, wait_for
from pyvrrp.model.config import GlobalDefs
from pyvrrp.observe.control import GROUP
from pyvrrp.runtime.options import Options
from pyvrrp.url_passwords import hide_url_passwords

# ---- Pid files, with the same paths and locks as in keepalived.
#
# So scripts for keepalived find the daemon, and keepalived and pyvrrpd cannot run with the same files.

RUN: Final = "/run"
_OPEN_TIMEOUT_SECONDS: Final = 10.0
"""Timeout for opening a pid file. After it, the daemon continues without the file."""
_WHOLE_FILE: Final = struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
"""struct flock for a write lock on the whole file. Such a lock continues after the fork into the background."""
_PYTHON_NAMES: Final = ("python", "platform-python")
"""How the file names of Python begin. Another pyvrrpd can have another version of it."""


@frozen
class PidFiles:
    daemon: str
    roles: dict[str, str]
    directories: tuple[str, ...]
    """Directories to create if they are missing, outermost first, and to remove at the end if they are empty."""


def pid_files(options: Options, global_defs: GlobalDefs, *, bfd: bool = False) -> PidFiles:
    """The paths of the pid files, by the rules of keepalived. `bfd`: there are BFD sessions.

    Paths on the command line are used as they are. The default is /run/NAME.pid, or /run/keepalived/NAME.pid with
    use_pid_dir, an instance or a namespace. With an instance the name is NAME_INSTANCE.pid, and with a namespace the
    file is in a subdirectory of that name.
    """
    namespace = options.net_namespace or global_defs.net_namespace
    directories: tuple[str, ...] = ()
    if global_defs.use_pid_dir or global_defs.instance or namespace:
        directories = (os.path.join(RUN, "keepalived"),)
        if namespace:
            directories += (os.path.join(RUN, "keepalived", namespace),)
    directory = directories[-1] if directories else RUN
    suffix = f"_{global_defs.instance}" if global_defs.instance else ""

    def path(given: str | None, name: str) -> str:
        return given or os.path.join(directory, f"{name}{suffix}.pid")

    daemon = path(options.pid_file, "keepalived")
    roles = {
        "vrrp": path(options.vrrp_pid_file, "vrrp"),
        "checkers": path(options.checkers_pid_file, "checkers"),
        "bfd": path(options.bfd_pid_file, "bfd"),
    }
    used = (daemon, *(file for role, file in roles.items() if role != "bfd" or bfd))
    in_use = any(os.path.dirname(file) == directory for file in used)
    return PidFiles(daemon, roles, directories if in_use else ())


class InUseError(Exception):
    def __init__(self, path: str, pid: int | None) -> None:
        super().__init__(path, pid)
        self.path = path
        self.pid = pid

    def __str__(self) -> str:
        return f"{self.path} belongs to process {self.pid or 'unknown'}"


class PidFile:
    """A pid file that this process has locked. The lock ends with `remove` or with the process.

    Child processes use the file, because its disk may hang.
    """

    def __init__(self, path: str, former: Collection[int] = ()) -> None:
        """Create and lock the file. Raises InUseError if another process has it, and OSError if it cannot be opened.

        `former`: processes that this daemon replaces. Their ids may be in the file.
        """
        self.path = path
        # pyvrrpd may have the name keepalived, too. In a restarted container, it may even have the id in the file.
        own = os.getpid(), os.getppid(), *former
        self._fd = wait_for(partial(_open_locked, path, own), _OPEN_TIMEOUT_SECONDS, is_vital=True)

    def write(self, pid: int) -> None:
        """Write the process id. Raises OSError."""
        wait_for(partial(_write_pid, self._fd, pid), keep=[self._fd], may_finish=True, is_vital=True)

    def remove(self) -> None:
        """Remove the file, and then unlock it. In the other order, it could remove the file of another daemon."""
        try:
            wait_for(partial(_remove_own, self.path, self._fd), keep=[self._fd], may_finish=True, is_vital=True)
        except TimeoutError:  # close(2) can wait for the disk, too: the lock ends with this process
            return
        except OSError:  # the file system is read-only
            pass
        os.close(self._fd)


def _open_locked(path: str, own: Sequence[int]) -> Descriptor:
    """Create and lock a pid file. `own`: process ids that it may contain, first that of the supervisor."""
    while True:
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o644)
        _lock(fd, path, own)
        if _is(path, fd):
            os.fchmod(fd, 0o644)  # the umask would not allow it
            if (pid := _pid_in(fd)) is not None and pid not in own:
                _end_suspended(pid)
            return Descriptor(fd)
        os.close(fd)  # its owner removed it after this process opened it: try again


def _end_suspended(pid: int) -> None:
    """Kill a suspended worker that a killed daemon has left: it would remove our addresses as soon as it continues."""
    with suppress(OSError), open(f"/proc/{pid}/cmdline", "rb") as words:
        is_worker = b"pyvrrp" in words.read() or _command(pid) == "keepalived"
        if is_worker and stat_fields(pid)[:1] == [b"T"]:
            os.kill(pid, signal.SIGKILL)


def _write_pid(fd: int, pid: int) -> None:
    line = b"%d\n" % pid
    os.pwrite(fd, line, 0)
    os.ftruncate(fd, len(line))  # afterwards, so that the file is never empty


def _remove_own(path: str, fd: int) -> None:
    if _is(path, fd):
        os.unlink(path)


WITHOUT_PID_FILE: Final = "The daemon works, but programs that read this file cannot find it"


def open_worker_file(path: str, log: Callable[[Level, str], None], former: Collection[int] = ()) -> PidFile | None:
    """Open the pid file of a worker. Returns None if it cannot be opened.

    Raises InUseError if another process has locked it.
    """
    try:
        return PidFile(path, former)
    except OSError as error:
        log(Level.WARNING, f"{path} cannot be opened: {error.strerror}. {WITHOUT_PID_FILE}")
        return None


def running_daemon(path: str) -> int | None:
    """The process in a pid file, if it is a keepalived or a pyvrrpd that runs. This needs no right to write."""
    try:
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW)
    except OSError:
        return None
    try:
        pid = _pid_in(fd)
    finally:
        os.close(fd)
    if pid is None or _command(pid) not in ("keepalived", "pyvrrpd") or _has_ended(pid):
        return None
    return pid


def other_daemon(path: str) -> int | None:
    """The same, but not this process or one that it has started: in a restarted container, they get the old ids."""
    pid = running_daemon(path)
    return None if pid is None or _descends_from(pid, os.getpid()) else pid


def record_pid(file: PidFile, pid: int, log: Callable[[Level, str], None]) -> None:
    """Write the process id. If that fails, log the reason and continue."""
    try:
        file.write(pid)
    except OSError as error:
        log(Level.WARNING, f"{file.path} cannot be written: {error.strerror}. {WITHOUT_PID_FILE}")


def _lock(fd: int, path: str, own: Sequence[int]) -> None:
    try:
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, _WHOLE_FILE)
    except OSError as error:
        if error.errno in (errno.EAGAIN, errno.EACCES):
            raise InUseError(path, _pid_in(fd)) from None
        raise
    # keepalived before 2.3 does not lock its pid files.
    pid = _pid_in(fd)
    if pid is not None and pid not in own and _is_keepalived(pid, supervisor=own[0]):
        raise InUseError(path, pid)


def _is_keepalived(pid: int, supervisor: int) -> bool:
    """Whether a real keepalived runs with this id. The processes of pyvrrpd can have its name, but they lock files."""
    if _command(pid) != "keepalived" or _has_ended(pid):
        return False
    try:
        program = os.readlink(f"/proc/{pid}/exe")
    except PermissionError:  # it has another user, or more capabilities
        return not _descends_from(pid, supervisor)
    except OSError:  # it is ending
        return False
    return not os.path.basename(program).startswith(_PYTHON_NAMES)


def _has_ended(pid: int) -> bool:
    """A zombie keeps its name until its parent reaps it. The first process of a container may never do that."""
    return stat_fields(pid)[:1] in ([], [b"Z"], [b"X"])


def _descends_from(pid: int, ancestor: int) -> bool:
    """Whether the process is `ancestor`, one of its children, or a child of those."""
    while pid != ancestor and (fields := stat_fields(pid)):
        pid = int(fields[1])
    return pid == ancestor


def _pid_in(fd: int) -> int | None:
    text = os.pread(fd, 32, 0).strip()
    return int(text) if text.isdigit() else None


def _command(pid: int) -> str | None:
    try:
        with open(f"/proc/{pid}/comm", errors="replace") as file:
            return file.read().strip()
    except OSError:
        return None


def _is(path: str, fd: int) -> bool:
    """Whether the path is still that of the open file."""
    try:
        return os.path.samestat(os.stat(path, follow_symlinks=False), os.fstat(fd))
    except FileNotFoundError:
        return False


def make_directories(directories: tuple[str, ...]) -> None:
    """Create missing directories, readable for all users. Raises OSError."""
    for directory in directories:
        try:
            os.mkdir(directory)
        except FileExistsError:
            continue
        os.chmod(directory, 0o755)  # the umask would not allow it


def remove_directories(directories: tuple[str, ...]) -> None:
    """Remove the directories that are empty. Others contain files of another daemon."""
    for directory in reversed(directories):
        try:
            os.rmdir(directory)
        except OSError:
            return


def state_directory(pid_file: str, environment: Mapping[str, str] = os.environ) -> str:
    """The directory of the daemon with this pid file.

    Daemons that run side by side have different pid files. ``/run/keepalived.pid`` becomes ``run-keepalived``.
    """
    from pyvrrp.observe import events

    name = os.path.abspath(pid_file).removesuffix(".pid").strip("/").replace("-", "--").replace("/", "-")
    return os.path.join(events.base_directory(environment), name)


def kept_file(pid_file: str, directory: str) -> str:
    """The file that a daemon leaves in `directory` for its next start (`kept_state.KeptState`).

    It is in /run, because a reboot ends the state.
    """
    return os.path.join(directory, f"{os.path.basename(state_directory(pid_file))}.kept")


def write_file(path: str, data: bytes, *, group_reads: bool = False, sync: bool = True) -> None:
    """Replace a file: after a crash it has either the old content or the new one. Raises OSError.

    Programs that wait until the file is closed (inotify) get its final name, and a reader never sees a part of it. A
    symbolic link at `path` is replaced, not followed.

    group_reads: let the members of the group pyvrrp read it, not only root. sync: wait for the disk, so that a power
    failure does not undo it.
    """
    temporary = os.path.join(os.path.dirname(path), f".{os.path.basename(path)}.{os.getpid()}.{os.urandom(8).hex()}")
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
    with open(descriptor, "wb") as file:
        try:
            if group_reads:
                _let_group_read(descriptor)
            file.write(data)
            file.flush()
            if sync:
                os.fsync(descriptor)
            os.rename(temporary, path)
        except BaseException:
            with suppress(OSError):
                os.unlink(temporary)
            raise
    if sync:
        sync_directory(os.path.dirname(path))


def sync_directory(path: str) -> None:
    """Wait until the disk has the names in a directory, so that a power failure undoes no rename. Raises OSError."""
    descriptor = os.open(path or ".", os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some file systems cannot do it
            raise
    finally:
        os.close(descriptor)


def remove_temporary_files(path: str) -> None:
    """Remove what killed calls of `write_file` have left. A call that still waits for the disk then fails."""
    directory, name = os.path.split(path)
    with suppress(OSError):
        for other in os.listdir(directory):
            if re.fullmatch(rf"\.{re.escape(name)}\.\d+\.[0-9a-f]{{16}}", other):
                os.unlink(os.path.join(directory, other))


def write_text(path: str, text: str) -> None:
    """The same for a text that people and other programs read, without the passwords in its URLs."""
    write_file(path, hide_url_passwords(text).encode(errors="surrogateescape"), sync=False)


def _let_group_read(descriptor: int) -> None:
    with suppress(KeyError, PermissionError):  # no such group, or this user may not give files to it
        os.fchown(descriptor, -1, grp.getgrnam(GROUP).gr_gid)
        os.fchmod(descriptor, 0o640)
