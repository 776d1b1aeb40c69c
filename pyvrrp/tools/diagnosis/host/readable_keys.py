"""Finds the keys of auth_hmac and the tokens of clouds that all users can read.

It reads the files of this machine itself.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from shlex import quote
from typing import Final

from pyvrrp.errors import ConfigProblem, ProblemClass
from pyvrrp.kernel.user_scripts.file_access import FileUser
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding

_ANYBODY: Final = FileUser(65533, 65533, ())
"""A user and a group that own no file."""


def with_readable_keys(case: Case, problems: Iterable[ConfigProblem]) -> Iterator[ConfigProblem]:
    """Add a problem for each such file. It replaces the milder warning of `pyvrrp check` about that file."""
    readable = list(_readable_files(case))
    for path in readable:
        message = f"all users can read the key of auth_hmac in {path}"
        effect = "with it, any user can act as a director, and can drain the real servers"
        hint = "if you do not trust all users of this machine, also replace the key"
        yield finding("readable-key", message, effect, f"chmod go-rwx {quote(path)}", hint=hint)
    tokens = _readable_tokens(case)
    for path in tokens:
        message = f"all users can read the token of the cloud in {path}"
        effect = "with it, any user can change all that belongs to its project"
        hint = "if you do not trust all users of this machine, also replace the token"
        yield finding("readable-key", message, effect, f"chmod go-rwx {quote(path)}", hint=hint)
    places = {file.span for file in case.loaded.key_files if file.path in readable}
    cures = {f"chmod go-rwx {quote(path)}" for path in tokens}
    for problem in problems:
        is_about_key = problem.kind is ProblemClass.SECURITY and problem.span in places
        if not is_about_key and problem.command not in cures:
            yield problem


def _readable_tokens(case: Case) -> list[str]:
    paths = (instance.cloud.token_file for instance in case.instances if instance.cloud is not None)
    return [path for path in dict.fromkeys(paths) if path is not None and _read_as_anybody(path)]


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
