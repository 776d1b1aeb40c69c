"""Opens compressed files, such as captures and recordings, transparently."""

from __future__ import annotations

import bz2
import errno
import gzip
import io
import lzma
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import IO, Any, Final

from pyvrrp.config.language.decoding import find_compression

_OPENERS: Final[dict[str, Callable[..., Any]]] = {"gzip": gzip.open, "bzip2": bz2.open, "xz": lzma.open}
"""Python cannot read the other formats, or they can contain several files."""


@contextmanager
def open_input(path: str) -> Iterator[IO[bytes]]:
    """Open a file or standard input (``-``) of a command, and decompress it if necessary. Raises OSError."""
    with open(0 if path == "-" else path, "rb", closefd=path != "-") as file:
        compression = find_compression(file.peek(6))
        if compression is None:
            yield file
        elif compression in _OPENERS:
            yield io.BufferedReader(_Decompressed(_OPENERS[compression](file)))
        else:
            raise OSError(errno.EINVAL, f"it is compressed ({compression}): decompress it first", path)


def read_input(path: str, limit: int) -> bytes:
    """Return the decompressed content. Raises OSError, also if it is longer than `limit` bytes."""
    with open_input(path) as file:
        data = file.read(limit + 1)
    if len(data) > limit:
        raise OSError(errno.EFBIG, f"it is longer than {limit >> 20} MiB, which is the limit", path)
    return data


class _Decompressed(io.RawIOBase):
    """The decompressed stream. A truncated or corrupt file ends at the damage."""

    def __init__(self, file: Any) -> None:
        self._file = file

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        try:
            data = self._file.read1(len(buffer))
        except (EOFError, gzip.BadGzipFile, lzma.LZMAError, zlib.error, OSError):
            return 0
        buffer[: len(data)] = data
        return len(data)
