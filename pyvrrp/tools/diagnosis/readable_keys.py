"""Finds the keys of auth_hmac that all users can read. It reads the files of this machine itself."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from shlex import quote
from typing import Final

from pyvrrp.errors import ConfigProblem, ProblemClass
from pyvrrp.kernel.file_access import FileUser
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.finding import finding

_ANYBODY: Final = FileUser(65533, 65534, ())
"""A user that owns no file, in the group nogroup."""


def with_readable_keys(case: Case, problems: Iterable[ConfigProblem]) -> Iterator[ConfigProblem]:
    """Add a problem for each such file. It replaces the milder warning of `pyvrrp check` about a key file."""
    readable = list(_readable_files(case))
    for path in readable:
        message = f"all users can read the key of auth_hmac in {path}"
        effect = "with it, any user can act as a director, and can drain the real servers"
        hint = "if you do not trust all users of this machine, also replace the key"
        yield finding("readable-key", message, effect, f"chmod go-rwx {quote(path)}", hint=hint)
    places = {file.span for file in case.loaded.key_files if file.path in readable}
    yield from (each for each in problems if not (each.kind is ProblemClass.SECURITY and each.span in places))


def _readable_files(case: Case) -> Iterator[str]:
    """Each file of the configuration is searched, because a parameter can bring the key from another one."""
    keys = {key.value for each in case.instances if each.auth_hmac is not None for key in each.auth_hmac.keys}
    if not keys:
        return
    paths = (*(place.file for place in case.source.places), *(file.path for file in case.loaded.key_files))
    for path in dict.fromkeys(paths):
        text = _read_as_anybody(path)
        if any(key in text or key.hex().encode() in text.lower() for key in keys if key):
            yield path


def _read_as_anybody(path: str) -> bytes:
    """The content of a file; empty unless all users can read it."""
    real = Path(os.path.realpath(path))
    may_enter = all(_ANYBODY.may(os.X_OK, str(folder)) for folder in real.parents)
    try:
        return real.read_bytes() if may_enter and real.is_file() and _ANYBODY.may(os.R_OK, str(real)) else b""
    except OSError:
        return b""
