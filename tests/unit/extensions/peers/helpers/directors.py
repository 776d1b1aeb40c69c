"""Passes the status messages of one director to another, without a connection."""

from __future__ import annotations

from typing import Any

from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, VrrpSnapshot
from pyvrrp.extensions.peers.other_directors import OtherDirectors
from pyvrrp.extensions.peers.this_director import ThisDirector
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.others import OtherDirector

A, B = "192.0.2.1", "192.0.2.2"


def state(name: str = "web", **changes: Any) -> InstanceSnapshot:
    """A backup. `changes` are as in JSON, and what they lack is empty."""
    usual = {"name": name, "state": "BACKUP", "since": 5, "effective_priority": 100}
    instance = {**usual, "addresses": [{"address": "192.0.2.10/24"}], **changes}
    return from_json(VrrpSnapshot, {"instances": [instance]}, lenient=True).instances[0]


def told(receiver: OtherDirectors, *messages: dict[str, str], peer: str = B) -> None:
    for texts in messages:
        for topic, text in texts.items():
            receiver.heard(topic, peer, text)


def seen(here: OtherDirectors, own: ThisDirector) -> OtherDirector:
    here.refresh(own)
    assert here.seen is not None
    (one,) = here.seen
    return one
