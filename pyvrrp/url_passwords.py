"""Hides passwords and queries in URLs. Any text of the configuration can have one, such as the command of a script."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

HIDDEN: Final = "***"
_PASSWORD: Final = r"""(:\\?/\\?/[^\s/:"']*:)((?:\\[^/]|[^\s/"\\])+)(?=@)"""
"""``://user:password`` before ``@``. In JSON, a slash may have a backslash before it."""


def hide_query(url: str, mask: Callable[[str], str] = lambda _: HIDDEN) -> str:
    """Replace the query of a URL, which often has a token, and its password. The default gives ``/status?***``."""
    path, mark, query = hide_url_passwords(url, mask).partition("?")
    return path + mark + (query and mask(query))


def hide_url_passwords(text: str, mask: Callable[[str], str] = lambda _: HIDDEN) -> str:
    """Replace each password with the result of `mask`. The default gives ``http://user:***@host/``."""
    if "://" not in text and ":\\/" not in text:
        return text
    return re.sub(_PASSWORD, lambda found: found[0] if found[2] == HIDDEN else found[1] + mask(found[2]), text)
