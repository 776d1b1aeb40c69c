"""Reports keywords that cannot work, because the directors have no link with signed messages.

The warnings do not change the status of `pyvrrpd -t`.
"""

from __future__ import annotations

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.errors import ProblemClass
from pyvrrp.model.config import Config


def check_shared_drains(config: Config, root: Statement, problems: Problems) -> None:
    """Call it if an instance has the keyword."""
    if lack := _find_lack(config, carries="the orders", abuse="drain a server"):
        _warn(root, problems, "share_drains", lack, "pyvrrp drain and pyvrrp undrain affect only one director")


def check_resets(config: Config, root: Statement, problems: Problems) -> None:
    """Call it if an instance has the keyword."""
    if lack := _find_lack(config, carries="the lists of connections", abuse="make a master send packets"):
        _warn(root, problems, "reset_broken_connections", lack, "clients that wait are not told about a failover")


def _find_lack(config: Config, *, carries: str, abuse: str) -> tuple[str, str] | None:
    """Return what a keyword needs, and the fix; None if the link is signed."""
    linked = config.linked_instance
    if linked is None:
        fix = "write `keep_connections` and a block `auth_hmac` into the instance"
        return f"keep_connections, which carries {carries}", fix
    if linked.auth_hmac is None:
        return f"auth_hmac, so that no stranger can {abuse}", f"write a block `auth_hmac` into {linked.name}"
    if not linked.auth_hmac.is_enforced:
        fix = f"write `mode enforce` into auth_hmac of {linked.name}"
        return f"auth_hmac with `mode enforce`, so that no stranger can {abuse}", fix
    return None


def _warn(root: Statement, problems: Problems, keyword: str, lack: tuple[str, str], effect: str) -> None:
    need, fix = lack
    line = next(child.line for block in root.children for child in block.children if child.word == keyword)
    suggestion = f"{fix}, on all directors"
    problems.warning(line, f"{keyword} needs {need}", effect, suggestion=suggestion, kind=ProblemClass.OK)
