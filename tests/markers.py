"""Configurations with a marker in each secret, for tests that search the output for it."""

from __future__ import annotations

import base64
import re

from pyvrrp.config.language.schema import Keyword

MARKER = "S3cr3t"
"""The beginning of each secret. It is short, because only eight characters of auth_pass count."""
_FORMS = (MARKER, MARKER.encode().hex(), MARKER.encode().hex(":"), base64.b64encode(MARKER.encode()).decode())


ARGUMENT, ERROR_LINE, URL_PATH, URL_QUERY = "argument", "error", "path", "query"
"""The beginnings of the places whose secrets some outputs may have."""


def secret(version: int = 1, place: str = "") -> str:
    """A secret that is long enough for a key. It names its place."""
    return f"{MARKER}{version}{place}".ljust(32, "x")


def url(version: int = 1, host: str = "127.0.0.1:1") -> str:
    return f"http://monitor:{secret(version)}@{host}/status"


def secret_line(row: Keyword, version: int = 1, place: str = "") -> str:
    """A line with a secret keyword. The arguments before the secret are 2."""
    assert row.secret is not None
    return " ".join((row.word, *["2"] * (row.secret - 1), secret(version, place)))


def leaks(outputs: dict[str, str], *allowed: str) -> dict[str, str]:
    """The outputs that have the marker, each with the text around it. The secrets of the `allowed` places pass."""
    for place in allowed:
        passing = rf"{MARKER}\d{place}|{MARKER.encode().hex()}3\d{place.encode().hex()}"
        outputs = {name: re.sub(passing, "", text) for name, text in outputs.items()}
    found = ((name, text, text.find(form)) for name, text in outputs.items() for form in _FORMS)
    return {name: text[max(0, at - 100) : at + 50] for name, text, at in found if at >= 0}
