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

_FORMATS: Final[dict[bytes, Callable[..., Any]]] = {
    b"\x1f\x8b": gzip.open,
    b"BZh": bz2.open,
    b"\xfd7zXZ\0": lzma.open,
}
"""By magic number."""
_OTHERS: Final = {
    b"\x28\xb5\x2f\xfd": "zstd -d",
    b"\x04\x22\x4d\x18": "lz4 -d",
    b"PK\3\4": "unzip",
    b"7z\xbc\xaf": "7z x",
}
"""The programs that decompress what Python cannot read, or what can contain several files."""


@contextmanager
def open_input(path: str) -> Iterator[IO[bytes]]:
    """Open a file or standard input (``-``) of a command, and decompress it if necessary. Raises OSError."""
    with open(0 if path == "-" else path, "rb", closefd=path != "-") as file:
        start = file.peek(6)
        if program := _OTHERS.get(start[:4]):
            raise OSError(errno.EINVAL, f"it is compressed: run {program} before", path)
        found = next((kind for magic, kind in _FORMATS.items() if start.startswith(magic)), None)
        yield file if found is None else io.BufferedReader(_Decompressed(found(file)))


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
