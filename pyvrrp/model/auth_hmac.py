"""Settings of auth_hmac, which authenticates advertisements."""

from __future__ import annotations

from enum import Enum

from pyvrrp.data_classes import frozen


class HmacMode(Enum):
    """Whether advertisements are signed, and must be signed."""

    ENFORCE = "enforce"
    """Sign advertisements, and accept only signed ones."""
    PERMISSIVE = "permissive"
    """Sign advertisements, and accept unsigned ones, too. For the introduction of auth_hmac."""
    RECEIVE_ONLY = "receive-only"
    """Do not sign advertisements. Accept unsigned ones, but check the signatures of others."""


@frozen(kw_only=True)
class HmacKey:
    """A shared key."""

    number: int
    """Identifies the key, 1 to 255."""
    value: bytes = b""
    """32 to 64 bytes; empty until `file` was read."""
    file: str | None = None
    """Path of the file with the value; None if the value is in the configuration."""


@frozen(kw_only=True)
class Hmac:
    """The settings of an instance."""

    keys: tuple[HmacKey, ...]
    """Keys with which received advertisements may be signed."""
    active_key: int
    """Number of the key that signs our advertisements."""
    time_window: int
    """Maximum difference between the clocks of two directors, 1 to 300 seconds."""
    monotonic: bool = False
    """anti_replay monotonic: the clocks may differ, but the time stamps of each sender must increase."""
    mode: HmacMode = HmacMode.ENFORCE

    @property
    def is_enforced(self) -> bool:
        """Whether a director without a key is refused."""
        return self.mode is HmacMode.ENFORCE
