"""The rule for all findings: a guess is never a problem, and an observation counts more than a conclusion.

An examination says what its finding rests on, with the arguments `is_guess` and `contradicted_by` of `finding`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import field
from typing import TypeAlias

from pyvrrp.data_classes import frozen
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.net import Address
from pyvrrp.tools.diagnosis.case import Case

Observation: TypeAlias = Callable[[Case], bool]
"""Returns True if something was seen to work. It may take seconds, because it is called only if there is a finding."""


@frozen
class Finding(ConfigProblem):
    is_guess: bool = False
    """It assumes something, such as where the clients are, or it rests on a rule or script that is not understood."""
    contradicted_by: Observation | None = field(default=None, compare=False)
    down_servers: frozenset[str] = field(default=frozenset(), compare=False)
    """See `Sentence.down_servers`."""

    def __post_init__(self) -> None:
        ConfigProblem.__post_init__(self)  # super() does not work in a dataclass with slots
        if self.is_guess:
            object.__setattr__(self, "severity", Severity.NOTICE)


def uncontradicted(case: Case, findings: Iterable[ConfigProblem]) -> Iterator[ConfigProblem]:
    """Leaves out each finding that says the opposite of what was observed."""
    for found in findings:
        if not (isinstance(found, Finding) and found.contradicted_by is not None and found.contradicted_by(case)):
            yield found


def clients_get_answers(servers: Iterable[Address]) -> Observation:
    """The latest clients of all these real servers have got answers."""
    from pyvrrp.tools.diagnosis.pools.pool_traffic import served_by  # `pyvrrp check` does not load IPVS

    wanted = set(servers)
    return lambda case: bool(wanted) and served_by(case, wanted) == wanted


def advertisements_arrive(instance: str) -> Observation:
    """The daemon is BACKUP of this instance, and receives the advertisements of its master."""
    from pyvrrp.observe.others import master_timeout

    return lambda case: (
        case.status is not None
        and any(
            case.status.taken - backup.last_advert <= master_timeout(backup.master_advert_int)
            for backup in case.snapshots
            if (backup.name, backup.state) == (instance, "BACKUP") and backup.last_advert is not None
        )
    )


def trackers_succeed(trackers: Iterable[tuple[str, str]], *, on_backup: str | None = None) -> Observation:
    """The daemon's last results of these trackers are successes. Each is a keyword and a name.

    `on_backup`: only the results of this instance count, and only while it is BACKUP.
    A success does not show that a tracker can fail.
    """
    wanted = set(trackers)

    def observe(case: Case) -> bool:
        instances = (i for i in case.snapshots if on_backup is None or (i.name, i.state) == (on_backup, "BACKUP"))
        good = {(tracker.kind, tracker.name) for i in instances for tracker in i.trackers if tracker.is_up}
        return bool(wanted) and wanted <= good

    return observe
