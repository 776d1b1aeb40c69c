"""MD5, which `auth_type AH` and `digest` need, and which FIPS mode forbids for authentication."""

from __future__ import annotations

import hashlib
import hmac
from typing import Final

MISSING: Final = "neither OpenSSL nor Python has MD5 on this system"


def md5(data: bytes = b"") -> hashlib._Hash:
    """Return the MD5 hash of the data, also in FIPS mode. Raises ValueError if the system has no MD5 at all."""
    return hashlib.new("md5", data, usedforsecurity=False)


def has_md5() -> bool:
    """Return whether `md5` works."""
    try:
        md5()
    except ValueError:
        return False
    return True


def may_authenticate_with_md5() -> bool:
    """Return whether the system allows HMAC-MD5."""
    try:
        hmac.digest(bytes(16), b"", "md5")
    except ValueError:
        return False
    return True
