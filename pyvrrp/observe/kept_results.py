"""The scripts and health checks that only keep their last results. Nobody would notice if their services failed."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from pyvrrp.core.kept_results import KeptResult
from pyvrrp.observe.status import Status
from pyvrrp.observe.verdicts import MAX_SENTENCES, Sentence, caution
from pyvrrp.sentences import listing
from pyvrrp.time_units import format_age

_NAMED: Final = 3


def kept_results(status: Status, whole: Status) -> list[KeptResult]:
    """`status` may be a part of `whole`. A check whose source address is a VIP is meant to run only on the master."""
    found = [kept for part in (status.vrrp, status.lvs) if part is not None for kept in part.kept_results]
    backups = (instance for instance in (whole.instances if found else ()) if not instance.is_master)
    absent = {vip.address.partition("/")[0] for instance in backups for vip in instance.addresses}
    return [kept for kept in found if kept.bindto not in absent]


def describe_kept_results(status: Status, whole: Status) -> Iterator[Sentence]:
    """One sentence for each cause."""
    by_cause: dict[str, list[KeptResult]] = {}
    for kept in kept_results(status, whole):
        by_cause.setdefault(kept.cause, []).append(kept)
    for cause, checks in islice(by_cause.items(), MAX_SENTENCES):
        names = list(dict.fromkeys(map(_title, checks)))
        who = listing(names if len(names) <= _NAMED else [*names[:_NAMED], "other checks"])
        age = format_age(status.taken - min(kept.since for kept in checks))
        effect = "The last result counts, even if the service is dead"
        yield caution(f"T{who[1:]} got no result in the last {age}: {cause}. {effect}.")


def _title(kept: KeptResult) -> str:
    return f"the script {kept.name}" if kept.kind == "vrrp_script" else f"the {kept.kind} of {kept.name}"
