"""Reports where `share_drains` cannot work."""

from __future__ import annotations

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.errors import ProblemClass
from pyvrrp.model.config import Config


def check_shared_drains(config: Config, root: Statement, problems: Problems) -> None:
    """Call it if an instance has the keyword. The warning does not change the status of `pyvrrpd -t`."""
    if config.shares_drains:
        return
    linked = config.linked_instance
    if linked is None:
        message = "share_drains needs keep_connections, which carries the orders"
        fix = "write `keep_connections` and a block `auth_hmac` into the instance, on all directors"
    elif linked.auth_hmac is None:
        message = "share_drains needs auth_hmac, so that no stranger can drain a server"
        fix = f"write a block `auth_hmac` into {linked.name}, on all directors"
    else:
        message = "share_drains needs auth_hmac with `mode enforce`, so that no stranger can drain a server"
        fix = f"write `mode enforce` into auth_hmac of {linked.name}, on all directors"
    line = next(child.line for block in root.children for child in block.children if child.word == "share_drains")
    effect = "pyvrrp drain and pyvrrp undrain affect only one director"
    problems.warning(line, message, effect, suggestion=fix, kind=ProblemClass.OK)
