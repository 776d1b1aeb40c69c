"""The daemon's own copy of its program, from which its processes import modules and start others.

So an upgrade or a removal of the files changes nothing in a running daemon: only `pyvrrp restart` reads them again. The
copy is a zip archive in memory, which nobody can change. The daemon writes it after its start, when there is time.
"""

from __future__ import annotations

import fcntl
import os
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import cache_from_source
from struct import pack
from typing import Final

from pyvrrp.kernel.libc import memfd_create
from pyvrrp.kernel.process.child import CHILD_TIMEOUT_SECONDS, Call, is_silent, kept

_PACKAGE: Final = "pyvrrp"
_NOT_NEEDED: Final = ("cli", "tools")
"""Subpackages of the commands."""
_MAIN: Final = f"""import runpy, sys
del sys.argv[0]
if sys.argv[0].startswith(("pyvrrp.extensions.keep_connections.", "pyvrrp.exporters.")):
    sys.modules["ssl"] = None  # asyncio imports it if it can, and it needs 4 MB
try:
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
except ImportError:
    if sys.version_info.minor == {sys.version_info.minor}:
        raise
    sys.exit(sys.argv[0] + " cannot start, because the version of Python has changed. Run: pyvrrp restart")
""".encode()
_MODULE: Final = "-m"
_FIRST: Final = 10
"""The first number for the file descriptor. A worker gets smaller ones for other things."""

# Some builds of Python lack these names.
_MFD_CLOEXEC: Final = 1
_MFD_ALLOW_SEALING: Final = 2
_MFD_NOEXEC_SEAL: Final = 8
"""The file can never be executed itself."""
_F_ADD_SEALS: Final = 1033
_F_GET_SEALS: Final = 1034
_SEAL_WRITE: Final = 8
_ALL_SEALS: Final = 15
"""Nobody can change the file or its seals any more."""

VARIABLE: Final = "PYVRRP_TAKE_OVER"
"""Environment variable with the number of a file descriptor, from which a new program reads what it takes over from the
running daemon (`restart.execute`)."""

descriptor = 0
"""The file descriptor of the copy, in each process of the daemon. 0: there is no copy."""
_writer: Call[None] | None = None
_busy_at = 0.0
"""When the writer was last seen runnable, in seconds of `time.monotonic`."""


def memory_file(name: str) -> int:
    """Create a file in memory, also where the kernel allows none that could be executed (`vm.memfd_noexec`).

    Returns its descriptor.

    Raises OSError.
    """
    flags = _MFD_CLOEXEC | _MFD_ALLOW_SEALING
    try:
        return memfd_create(name, flags | _MFD_NOEXEC_SEAL)
    except OSError:  # before Linux 6.3
        return memfd_create(name, flags)


def prepare() -> None:
    """Make an empty file for the copy, before the first worker starts."""
    with suppress(OSError):  # the files are used
        file = memory_file("pyvrrp-program")
        use(fcntl.fcntl(file, fcntl.F_DUPFD_CLOEXEC, _FIRST))
        os.close(file)


def use(number: int) -> None:
    """Import from the copy with this descriptor from now on, or from the moment when it is written."""
    global descriptor
    descriptor = number
    if number:
        kept.add(number)
        os.set_inheritable(number, False)
        sys.meta_path.insert(0, _Copy)


def is_being_saved() -> bool:
    """Let a child process write the copy, without waiting. Returns whether it is busy with that; then call `save`."""
    global _busy_at
    with suppress(OSError):  # `save` retries
        _start_writer()
    if _writer is None or _writer.has_result():
        return False
    if _writer.is_busy:
        _busy_at = time.monotonic()
    return time.monotonic() - _busy_at < CHILD_TIMEOUT_SECONDS  # it also waits for the disk


def save() -> None:
    """Write the copy, unless that has been done. Raises TimeoutError if the disk with the files does not answer."""
    try:
        _start_writer()
        if _writer is not None:
            _writer.wait(CHILD_TIMEOUT_SECONDS)
    except (OSError, MemoryError, ImportError) as error:
        if isinstance(error, OSError) and is_silent(error):
            raise
        # Otherwise the fork failed, or there is no memory, perhaps to load a library. The next call retries.
    finally:
        end_writer()


def _start_writer() -> None:
    global _writer, _busy_at
    if _writer is None and descriptor and not _is_saved():
        _writer, _busy_at = Call(_write), time.monotonic()


def end_writer() -> None:
    global _writer
    if _writer is not None:
        _writer.close()
        _writer = None


def _write() -> None:
    """In a child process, which has the same file."""
    from zipfile import ZipFile, ZipInfo

    os.ftruncate(descriptor, 0)
    with open(descriptor, "wb", closefd=False) as file:
        file.seek(0)
        with ZipFile(file, "w") as archive:
            for name, data in _files():
                archive.writestr(ZipInfo(name), data)
    fcntl.fcntl(descriptor, _F_ADD_SEALS, _ALL_SEALS)


def command(program: Sequence[str]) -> Sequence[str]:
    """The command that runs a module of this package (``python -P -m pyvrrp.x``), but with the copy, if it is written.

    The new process must inherit the `descriptor`.
    """
    if _MODULE not in program or not descriptor or not _is_saved():
        return program
    place = program.index(_MODULE)
    return [*program[:place], _path(), *program[place + 1 :]]


def descriptors() -> tuple[int, ...]:
    return (descriptor,) if descriptor else ()


def _path() -> str:
    return f"/proc/self/fd/{descriptor}"


def _is_saved() -> bool:
    """Whether the copy is complete. An empty one can have other seals."""
    return bool(fcntl.fcntl(descriptor, _F_GET_SEALS) & _SEAL_WRITE)


class _Copy:
    """Import hook that finds the modules of this package in the copy."""

    @staticmethod
    def find_spec(name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if not name.startswith(f"{_PACKAGE}.") or not _is_saved():
            return None
        folder = name.rpartition(".")[0].replace(".", "/")
        return PathFinder.find_spec(name, [f"{_path()}/{folder}"])


def _files() -> Iterator[tuple[str, bytes]]:
    """The names and contents of the files in the archive."""
    root = os.path.abspath(sys.modules[_PACKAGE].__path__[0])
    yield "__main__.py", _MAIN
    for folder, folders, files in os.walk(root):
        folders[:] = [
            subfolder
            for subfolder in folders
            if subfolder != "__pycache__" and (folder != root or subfolder not in _NOT_NEEDED)
        ]
        for file in files:
            path = os.path.join(folder, file)
            name = os.path.join(_PACKAGE, os.path.relpath(path, root))
            compiled = _compiled(path) if file.endswith(".py") else None
            if compiled is not None:
                yield f"{name}c", compiled
            else:
                with open(path, "rb") as source:
                    yield name, source.read()


def _compiled(path: str) -> bytes | None:
    """The compiled module that Python has saved for this source; None if there is none or an outdated one."""
    try:
        with open(cache_from_source(path), "rb") as file:
            data = file.read()
    except OSError:
        return None
    source = os.stat(path)
    is_present = data[4:16] == pack("<3L", 0, int(source.st_mtime) & 0xFFFFFFFF, source.st_size & 0xFFFFFFFF)
    return data if is_present else None
