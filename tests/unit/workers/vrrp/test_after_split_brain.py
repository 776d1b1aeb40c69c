"""What the VRRP worker does for its neighbors and for its successor after a split brain."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import pytest

from pyvrrp.core.notes import Log
from pyvrrp.core.vrrp.messages import SendGratuitousArps, TimePassed
from pyvrrp.kernel.timer import monotonic
from pyvrrp.workers.vrrp.reports import Reports
from tests.conformance.helpers.play import instance, us, vip
from tests.fakes.kernel import Segment
from tests.fakes.worker import FakeWorker
from tests.unit.core.vrrp.helpers.dated_site import DatedSite, signed
from tests.unit.workers.vrrp.helpers.hosted import Hosted


def test_a_raised_number_reaches_the_supervisor_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """The director that refuses reports nothing else at this moment, and its next worker needs the number."""
    site, actions = DatedSite(signed(150), signed(100), b=0), []
    router = site.directors["b"].router
    handle = router.handle
    monkeypatch.setattr(router, "handle", lambda event: actions.extend(found := handle(event)) or found)
    site.reboot("a", 0)
    (raised,) = (action for action in actions if isinstance(action, Log) and "raising" in action.text)
    worker = FakeWorker()
    Reports(worker, lambda: False).put([raised], worker.log)
    assert worker.changes == 1


async def test_announcements_for_connecting_directors_have_a_rate_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    backup = instance("W", virtual_router_id=52, virtual_ipaddress=(vip("192.0.2.101/24"),), advert_int=us(200))
    alone = Hosted(Segment(), 1, instance(), backup)
    alone.start()
    alone.role._handle_event(TimePassed(monotonic() + us(4)))
    with monkeypatch.context() as patch:
        patch.setattr(loop := asyncio.get_running_loop(), "call_at", call_at := Mock())
        patch.setattr(alone.role._performer, "perform", perform := Mock())
        for now in (100, 101, 102, 104, 120):
            patch.setattr(loop, "time", Mock(return_value=now))
            alone.role.note_director_connected()
        call_at.call_args.args[1]()
    await alone.leave()
    assert [call.args[0] for call in call_at.call_args_list] == [100, 105, 120]
    assert perform.call_args.args[0] == [SendGratuitousArps("V", instance().addresses, 1)]
