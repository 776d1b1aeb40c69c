"""Decides which errors and warnings of `pyvrrp check` are only notices for `pyvrrp doctor`.

For `doctor`, a problem means that clients are not served, or that nobody would take over.
"""

from __future__ import annotations

import re
from typing import Final

from pyvrrp.config.language.problems import IGNORED
from pyvrrp.errors import ConfigProblem, ProblemClass, Severity

_MINOR_KEYWORDS: Final = (
    # Mail, monitoring and logs.
    r"notification_email\w*|smtp_\w+|no_\w*email\w*|router_id|lvs_id|\w*snmp\w*|enable_traps|\w*dbus\w*",
    r"metrics_address|debug|\w*log_\w+|\w+_dump_file|json_version|\w*process_names?",
    # Tuning of the processes.
    r"(vrrp|checker|bfd)_(\w*priority|no_swap|cpu_affinity|rlimit_\w+)|\w+_auto_priority\w*|\w+_bufs\w*",
    # Which director is preferred, and how quickly it takes over.
    r"state|(no)?preempt\w*|advert_int|\w*garp\w*|vrrp_gna_interval|\w*skip_check_adv_addr",
    r"vrrp_mcast_group6|min_[rt]x|idle_tx",
    # How often a check runs.
    r"interval|timeout|rise|fall|delay_loop|retry|nb_get_retry|delay_before_retry|warmup|(connect|misc)_timeout",
    # How the load is spread.
    r"lb_algo|lvs_sched|hysteresis|announce_linger",
)
"""The daemon works with the default of these keywords, too."""


def _is_ignored_comment(problem: ConfigProblem) -> bool:
    """Whether the problem is only about a comment in the style of C, and the daemon ignores that comment."""
    text = problem.span.text
    start = re.search(r"(?<!\S)/[/*][^{}]*$", text)
    if start is None or problem.span.column <= start.start():
        return False
    before = re.split("[{}]", text[: start.start()])[-1].split()
    # After a route or a tracker, the comment makes the daemon ignore the whole line.
    return not before or before[0] in ("script", "misc_path", "weight") or problem.effect == IGNORED


def is_minor(problem: ConfigProblem) -> bool:
    """Whether clients are served and failover works despite this problem of the configuration."""
    if problem.severity is Severity.FATAL:
        return False
    if problem.minor or problem.kind is ProblemClass.MULTIPLE_FILES:
        return True
    if problem.kind is ProblemClass.SECURITY:
        return problem.severity is Severity.WARNING
    if _is_ignored_comment(problem):
        return True
    keyword = "".join(problem.span.text.split()[:1])
    if problem.kind is ProblemClass.UNEXPECTED_EOB:  # lines that it has pushed out of their block have their own errors
        return keyword == "}"
    if keyword == "include":
        return problem.severity is Severity.WARNING and "*" in problem.span.text  # an empty directory
    if problem.kind is ProblemClass.UNKNOWN_KEYWORD and not problem.damage:
        if problem.suggestion is None:  # it resembles no keyword
            return re.fullmatch(r"[a-z_]+", keyword) is not None and "{" not in problem.span.text
        keyword = problem.meant or keyword
    return not problem.damage and any(re.fullmatch(pattern, keyword) for pattern in _MINOR_KEYWORDS)
