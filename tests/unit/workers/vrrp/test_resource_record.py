"""Which addresses a worker records, so that the next one can remove them."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from pyvrrp.core.vrrp.messages import AddAddresses, RemoveAddresses
from pyvrrp.kernel.saved_settings import SavedSettings, read_saved
from pyvrrp.workers.vrrp import resource_record
from pyvrrp.workers.vrrp.resource_record import SUFFIX, ResourceRecord, read_description
from tests.conformance.helpers.play import vip


def test_an_address_that_may_be_the_machines_own_is_not_recorded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(resource_record, "SavedSettings", partial(SavedSettings, str(tmp_path)))
    recorded = partial(read_saved, SUFFIX, str(tmp_path))
    virtual, own = addresses = vip("192.0.2.100/24"), vip("192.0.2.1/24")
    record = ResourceRecord(lambda address: (0, 0, address.address.packed), print)
    record.excluded.add(own)
    record.note([AddAddresses("V", addresses)])
    assert [read_description(text) for text in recorded().values()] == [("eth0", virtual.address)]
    record.note([RemoveAddresses("V", addresses)])
    assert not recorded()


def test_an_address_stays_in_the_record_if_its_label_changes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource_record, "SavedSettings", partial(SavedSettings, str(tmp_path)))
    old = vip("192.0.2.100/24")
    added = [AddAddresses("V", (replace(old, label="eth0:1"),))]
    record = ResourceRecord(lambda address: (0, 0, address.address.packed), print)
    record.note([AddAddresses("V", (old,)), *added])
    record.note([RemoveAddresses("V", (old,))], added)
    assert len(read_saved(SUFFIX, str(tmp_path))) == 1
    record.note([RemoveAddresses("V", added[0].addresses)])
    assert not read_saved(SUFFIX, str(tmp_path))
