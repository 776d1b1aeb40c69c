"""The sentences of the summary about a gateway that does not forward. `pyvrrp doctor` examines this itself."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pyvrrp.observe.layout import Style
from pyvrrp.observe.others import MissingForwarding
from pyvrrp.observe.status import Status
from pyvrrp.observe.verdicts import Sentence
from pyvrrp.sentences import listing


def missing_forwarding(status: Status) -> Iterator[Sentence]:
    if missing := [entry for entry in status.missing_forwarding if entry.is_certain]:
        masters = {instance.name for instance in status.instances if instance.is_master}
        is_master = any(entry.instance in masters for entry in missing)
        clients = "Clients that use this gateway" if is_master else "After a takeover, clients"
        text = f"{clients} would be cut off: {_describe(missing)}. To see the fix, run: pyvrrp doctor"
        yield Sentence(text, Style.WARN)


def doubtful_forwarding(status: Status) -> Iterator[Sentence]:
    if missing := [entry for entry in status.missing_forwarding if not entry.is_certain]:
        doubt = "That is harmless if the directors are no gateway, or if a takeover switches forwarding on"
        advice = "To find out, run on the master: pyvrrp failover --test"
        yield Sentence(f"{_describe(missing)}. {doubt}. {advice}", Style.PLAIN)


def _describe(missing: Sequence[MissingForwarding]) -> str:
    versions = listing(sorted({f"IPv{entry.version}" for entry in missing}))
    sysctls = sorted({entry.sysctl for entry in missing})
    cause = f"{listing(sysctls, short=True)} {'are' if sysctls[1:] else 'is'} 0"
    return f"{missing[0].gateway} forwards {versions}, but this machine does not ({cause})"
