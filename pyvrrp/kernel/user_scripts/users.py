"""Asks the user database for the account that runs a script, and for the sender of mails."""

from __future__ import annotations

import grp
import os
import pwd
from contextlib import suppress
from typing import Final

DEFAULT_ACCOUNT: Final = "keepalived_script"


def account(user: str | None, group: str | None) -> tuple[int, int] | str:
    """Find the user ID and group ID. Returns a description of the problem if they do not exist.

    Without a user it is keepalived_script, and KeyError if this account does not exist. A ``:`` before the group asks
    for supplementary groups, which are not returned.
    """
    try:
        entry = pwd.getpwnam(DEFAULT_ACCOUNT if user is None else user)
    except KeyError:
        if user is None:
            raise
        return f"there is no user {user}"
    if group is None or not (name := group.removeprefix(":")):
        return entry.pw_uid, entry.pw_gid
    try:
        return entry.pw_uid, grp.getgrnam(name).gr_gid
    except KeyError:
        return f"there is no group {name}"


def default_sender() -> str:
    """The address of this process's user on this machine, from which mails are sent by default."""
    name = "root"
    if os.geteuid():  # otherwise the user database is not needed, which may not answer
        with suppress(KeyError):
            name = pwd.getpwuid(os.geteuid()).pw_name
    return f"{name}@{os.uname().nodename}"
