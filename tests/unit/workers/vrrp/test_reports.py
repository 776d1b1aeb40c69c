"""The order of the log lines in the queue of reports, also of those that are formatted late."""

from unittest.mock import Mock

from pyvrrp.core.notes import Level, Log
from pyvrrp.workers.vrrp.reports import Reports
from tests.waiting import eventually


def lines(*texts: str) -> list[Log]:
    return [Log(Level.INFO, text) for text in texts]


async def test_deferred_lines_are_made_after_the_urgent_work_and_keep_their_place() -> None:
    written = []

    def write(level: Level, text: str) -> None:
        written.append(text)

    reports = Reports(Mock(), is_deadline_due=lambda: True)
    takeover = Mock(return_value=lines("Entering MASTER STATE", "setting VIPs."))
    reports.put(lines("first", "second"), write)
    with reports.put_before([takeover], write):
        reports.put([lambda: lines("Sending gratuitous ARP")], write)
    reports.put(lines("last"), write)
    takeover.assert_not_called()
    await eventually(lambda: "last" in written)
    assert written == ["first", "second", "Entering MASTER STATE", "setting VIPs.", "Sending gratuitous ARP", "last"]


async def test_a_stop_writes_the_deferred_lines() -> None:
    write = Mock()
    reports = Reports(Mock(), is_deadline_due=lambda: True)
    reports.put([lambda: lines("one"), lambda: lines("two")], write)
    await reports.stop()
    assert [call.args[1] for call in write.call_args_list] == ["one", "two"]
