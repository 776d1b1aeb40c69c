"""Reads from the configuration of Patroni how to reach its API. On Debian, each cluster has another port."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

_DIRECTORY: Final = Path("/etc/patroni")


class Api(NamedTuple):
    port: int
    has_tls: bool


def read_api(unit: str) -> Api | None:
    """The API of the unit patroni or patroni@NAME. None if its file is elsewhere, or has an unusual form."""
    instance = unit.partition("@")[2]
    for name in [instance] if instance else ["config", "patroni"]:
        with suppress(OSError):
            return _parse((_DIRECTORY / f"{name}.yml").read_text(errors="replace"))
    return None


def _parse(text: str) -> Api | None:
    section = re.search(r"^restapi:.*\n((?:(?:[ #].*)?\n)*)", f"{text}\n", re.MULTILINE)
    if section is None:
        return None
    listen = re.search(r"^ +listen: +\S*:(\d{1,5})['\"]?\s", section[1], re.MULTILINE)
    if listen is None:
        return None
    certificate = re.search(r"^ +certfile: +['\"]?[\w/.]", section[1], re.MULTILINE)
    return Api(port=int(listen[1]), has_tls=certificate is not None)
