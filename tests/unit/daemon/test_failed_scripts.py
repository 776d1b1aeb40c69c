"""A notify script that has failed is in the status until it succeeds."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.core.lvs.messages import ReportRealServer, ReportVirtualServer
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.model.config import Config
from pyvrrp.model.notify import Notify
from pyvrrp.model.scripts import Command
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.observe.summary import summarize
from pyvrrp.workers.checkers.notifications import LvsNotifications
from pyvrrp.workers.vrrp.notifier import VrrpNotifier
from tests.fakes.worker import FakeWorker
from tests.unit.config.helpers.files import source
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS

V = VrrpInstance(name="V", interface="eth0", virtual_router_id=1)
FALSE = Command(("/bin/false",))


@pytest.mark.slow
async def test_each_state_has_its_own_result(tmp_path: Path) -> None:
    repaired, worker = tmp_path / "repaired", FakeWorker()
    script = Command(("/bin/sh", "-c", f'[ "$3" = BACKUP ] || [ -e {repaired} ] || exit 5', "script"))
    notifier = VrrpNotifier(worker)
    notifier.configure(Config(vrrp_instances=(replace(V, notify=Notify(notify=script)),)))

    async def failed_after(state: str) -> list[str]:
        notifier.state_changed("INSTANCE", "V", state)
        await notifier._notifications.finish(60)
        return [f"{failure.subject} {failure.title} {failure.result}" for failure in notifier.failed_scripts]

    for state in ("MASTER", "BACKUP", "MASTER"):
        assert await failed_after(state) == ["V notify for MASTER ended with status 5"]
    repaired.touch()
    assert await failed_after("MASTER") == []
    assert worker.changes == 2
    events = [note.text.removeprefix("notify for MASTER: /bin/sh ") for note in worker.history]
    assert events == ["ended with status 5", "succeeded"]


async def test_a_failure_stays_while_the_script_is_configured() -> None:
    def config(script: Command | None) -> Config:
        group = SyncGroup(name="G", members=("V",), notify=Notify(notify_backup=script))
        return Config(vrrp_instances=(V,), vrrp_sync_groups=(group,))

    first, second = VrrpNotifier(FakeWorker()), VrrpNotifier(FakeWorker())
    first.configure(config(FALSE))
    first.state_changed("GROUP", "G", "BACKUP")
    await first._notifications.finish(60)
    status = replace(EXAMPLE_STATUS, vrrp=VrrpSnapshot(failed_scripts=first.failed_scripts))
    (sentence,) = (sentence for sentence in summarize(status) if sentence.check == "notify")
    assert sentence.text == "The last run of notify_backup of G failed: /bin/false ended with status 1."
    for script, stays in ((FALSE, True), (Command(("/bin/true",)), False), (None, False)):
        second.configure(config(FALSE))
        second.keep_failed(first.failed_scripts)  # as the next worker does
        second.configure(config(script))
        assert bool(second.failed_scripts) is stays


@pytest.mark.slow
async def test_scripts_of_servers() -> None:
    text = "virtual_server 192.0.2.10 80 {\nprotocol TCP\nquorum_down /bin/false\n%s}\n"
    config = load(source(text % "real_server 10.0.0.1 80 {\nnotify_down /nonexistent\n}\n")).config
    (virtual,), notifications = config.virtual_servers, LvsNotifications(FakeWorker())
    notifications.configure(config)
    notifications.real_server(ReportRealServer(virtual.key, virtual.real_servers[0].endpoint, False))
    notifications.virtual_server(ReportVirtualServer(virtual.key, False))
    await notifications._notifications.finish(60)
    notifications.configure(config)
    assert {script.keyword for script in notifications.failed_scripts} == {"notify_down", "quorum_down"}
    notifications.configure(load(source(text % "real_server 10.0.0.2 80 {\n}\n")).config)
    assert [script.keyword for script in notifications.failed_scripts] == ["quorum_down"]
