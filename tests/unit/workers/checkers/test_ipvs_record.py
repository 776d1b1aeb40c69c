"""What a checkers worker has put into IPVS is known to the next one."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.core.lvs.ipvs_settings import SetTimeouts
from pyvrrp.core.lvs.ipvs_table import AddService, Service
from pyvrrp.core.lvs.messages import LeftInIpvs
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.saved_settings import SavedSettings
from pyvrrp.model.globals import IpvsTimeouts
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.net import AF_INET6
from pyvrrp.workers.checkers.ipvs_record import SUFFIX, IpvsRecord
from tests.fakes.log import LogLines
from tests.unit.core.lvs.helpers.samples import VIP

MARK = ServiceKey(AF_INET6, None, None, 7)
FORMER = IpvsTimeouts(tcp=900, tcpfin=120, udp=300)
ADDED = [AddService(Service(key=key, scheduler="rr")) for key in (VIP, MARK)]


class Worker:
    """A worker that can die."""

    def __init__(self, directory: Path) -> None:
        self.logged = LogLines()
        self.saved = SavedSettings(str(directory), SUFFIX)
        self.record = IpvsRecord(self.logged, saved=self.saved)
        self.left = self.record.adopt()

    def die(self) -> None:
        self.saved.release()


def test_the_next_worker_knows_what_is_in_ipvs(tmp_path: Path) -> None:
    first = Worker(tmp_path)
    assert first.left == LeftInIpvs()
    first.record.add([*ADDED, SetTimeouts(IpvsTimeouts(tcp=60))], FORMER)
    first.die()
    second = Worker(tmp_path)
    assert second.left == LeftInIpvs(services=(VIP, MARK), former_timeouts=FORMER)
    second.record.keep(["FWM 7 inet6"], timeouts=False, sync=False)
    second.die()
    third = Worker(tmp_path)
    assert third.left == LeftInIpvs(services=(MARK,))
    third.record.keep((), timeouts=False, sync=False)
    assert not list(tmp_path.iterdir())


def test_without_room_for_the_record_the_worker_continues(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise KernelError(28, "save a setting", KernelFault.OTHER, "no space left on device")

    worker = Worker(tmp_path)
    monkeypatch.setattr(worker.saved, "update", refuse)
    worker.record.add(ADDED, None)
    assert len(worker.logged) == 1
    assert "may stay in IPVS" in worker.logged[0]
