"""The exit statuses of the daemon and of its workers."""

from __future__ import annotations

from enum import IntEnum


class ExitStatus(IntEnum):
    """Exit statuses, with the numbers of keepalived."""

    OK = 0
    """The daemon was stopped. Also: another daemon uses these pid files, or the network namespace does not exist."""
    FATAL = 1
    """Wrong command line, or something is missing and a restart would fail too."""
    CONFIG = 2
    """The configuration cannot be used."""
    PERMISSION = 4
    NO_CONFIG = 6
    """The configuration, or an include that is required, cannot be read."""
    INTERNAL = 70
    """An error of this program (EX_SOFTWARE)."""
