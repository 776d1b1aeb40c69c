"""The sentence of the summary about a gateway that does not forward."""

from __future__ import annotations

from collections.abc import Iterator

from pyvrrp.observe.status import Status
from pyvrrp.observe.verdicts import Sentence, outage_style
from pyvrrp.sentences import listing


def missing_forwarding(status: Status) -> Iterator[Sentence]:
    """`pyvrrp doctor` examines this itself."""
    missing = status.missing_forwarding
    if not missing:
        return
    masters = {instance.name for instance in status.instances if instance.is_master}
    on_master = [entry for entry in missing if entry.instance in masters]
    has_clients = any(entry.has_clients for entry in on_master)
    if has_clients:
        effect = "Clients are cut off"
    elif on_master:  # the other director may forward for another reason, such as a VPN
        effect = "Clients that use this gateway would be cut off"
    else:
        effect = "After a takeover, clients would be cut off"
    versions = listing(sorted({f"IPv{entry.version}" for entry in missing}))
    sysctls = sorted({entry.sysctl for entry in missing})
    cause = f"{listing(sysctls, short=True)} {'are' if sysctls[1:] else 'is'} 0"
    text = f"{effect}: {missing[0].gateway} forwards {versions}, but this machine does not ({cause})."
    yield Sentence(f"{text} To see the fix, run: pyvrrp doctor", outage_style(has_clients=has_clients))
