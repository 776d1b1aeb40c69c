"""The results of health checks."""

from __future__ import annotations

from typing import Final, TypeAlias

from pyvrrp.data_classes import frozen


@frozen
class Passed:
    """The server passed the check."""

    status: int = 0
    """Exit status of a script with misc_dynamic, which sets the weight of the server."""


PASSED: Final = Passed()


class CheckFailed(Exception):  # noqa: N818 - a result, not an error
    """The server failed the check. The text has the reason."""

    stderr = ""
    """The last error line of a script. It is not in the text, which reaches the status page and other directors."""


class Refused(CheckFailed):
    """The server has refused the TCP connection."""


class NotReached(CheckFailed):
    """The attempt to open a TCP connection has left this machine, and got no answer from the server."""


class WrongAnswer(CheckFailed):
    """The server answered, but not as the check requires. `fail_open` prefers such a server to a silent one."""


class Unavailable(WrongAnswer):
    """The server is broken or overloaded: it has answered with a status such as 503, or only in part.

    No change of the check would help.
    """


class CannotCheck(Exception):  # noqa: N818
    """The check could not be made, so the state of the server does not change. The text has the reason."""


Outcome: TypeAlias = Passed | CheckFailed | CannotCheck
