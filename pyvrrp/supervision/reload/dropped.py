"""Finds the VIPs and virtual servers that a mistake in the configuration has removed.

Like keepalived, the daemon ignores what it cannot read, so a typo and SIGHUP can remove a VIP. Many files also have old
errors that do no harm. So a removal counts only if the same reload brings a new error, and only while that error lasts.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from typing import TypeAlias

from pyvrrp.config.loaded import Loaded
from pyvrrp.errors import Severity
from pyvrrp.model.config import Config

Dropped: TypeAlias = Mapping[str, frozenset[str]]
"""The messages of the errors that may have removed each VIP or virtual server."""


def dropped_after_reload(earlier: Dropped, old: Loaded, new: Loaded) -> Dropped:
    """Return what is missing because of errors after `new` has replaced `old`. `earlier` is the previous result."""
    errors = _errors(new)
    new_errors = frozenset(errors - _errors(old))
    if not earlier and not new_errors:
        return {}
    present = _names(new.config)
    remaining = {causes: causes.intersection(errors) | new_errors for causes in set(earlier.values())}
    dropped = {name: remaining[causes] for name, causes in earlier.items()}
    dropped.update(dict.fromkeys(_names(old.config), new_errors))
    return {name: causes for name, causes in dropped.items() if causes and name not in present}


def _errors(loaded: Loaded) -> Counter[str]:
    """The messages without line numbers, because an edit above an old error changes those."""
    messages = (problem.message for problem in loaded.problems if problem.severity is Severity.ERROR)
    return Counter(re.sub(r"\bline \d+", "line", message) for message in messages)


def _names(config: Config) -> set[str]:
    """The VIPs and virtual servers, as the metrics name them."""
    vips = {str(vip.address) for instance in config.vrrp_instances for vip in instance.addresses}
    return vips | {str(virtual.key.endpoint or virtual.key) for virtual in config.virtual_servers}
