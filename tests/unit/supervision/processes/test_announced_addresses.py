"""When the supervisor renews the addresses of `announce` for the checkers worker."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from pyvrrp.model.config import Config
from pyvrrp.supervision.processes import announced_addresses

CONFIG = Config(virtual_servers=(Mock(announce=("first",)), Mock(announce=("first", "second"))))


class Supervisor:
    """Runs the renewal with a simulated clock."""

    def __init__(self) -> None:
        self.now, self.timers, self.is_worker_ready = 0, [], False
        self.log, self.renew = Mock(), Mock(return_value=[])
        self.addresses = announced_addresses.AnnouncedAddresses(self, self.log, lambda: not self.is_worker_ready)
        self.addresses.configure(CONFIG)

    def time(self):
        return self.now

    def call_later(self, delay, callback):
        timer = (self.now + delay, callback)
        self.timers.append(timer)
        return Mock(cancel=lambda: self.timers.remove(timer))

    def renewals_within(self, seconds):
        self.renew.reset_mock()
        end = self.now + seconds
        while self.timers and self.timers[0][0] < end:
            self.now, callback = self.timers.pop(0)
            callback()
        self.now = end
        return self.renew.call_count


@pytest.fixture
def supervisor(monkeypatch):
    supervisor = Supervisor()
    kernel = Mock(renew_overdue=supervisor.renew)
    monkeypatch.setattr(announced_addresses, "ExpiringAddresses", lambda: kernel)
    return supervisor


def test_it_renews_each_address_for_a_minute_and_then_logs_once(supervisor) -> None:
    assert supervisor.renewals_within(100) == 60
    supervisor.renew.assert_called_with(["first", "second"])
    assert supervisor.log.call_count == 1
    assert "not ready after 60 s" in supervisor.log.call_args.args[1]


def test_the_minute_begins_again_after_the_worker_was_ready(supervisor) -> None:
    supervisor.renewals_within(100)
    supervisor.is_worker_ready = True
    assert supervisor.renewals_within(5) == 0
    supervisor.is_worker_ready = False
    assert supervisor.renewals_within(100) == 59
    assert supervisor.log.call_count == 2


def test_a_reload_does_not_extend_the_minute(supervisor) -> None:
    supervisor.renewals_within(50)
    supervisor.addresses.configure(CONFIG)
    assert supervisor.renewals_within(50) == 10


def test_it_runs_only_while_the_configuration_has_the_keyword(supervisor) -> None:
    supervisor.addresses.configure(Config())
    assert supervisor.renewals_within(100) == 0
    supervisor.addresses.configure(CONFIG)
    assert supervisor.renewals_within(100) == 60


def test_it_continues_after_an_error(supervisor) -> None:
    supervisor.renew.side_effect = OSError(24, "Too many open files")
    assert supervisor.renewals_within(2) == 2
    assert "cannot renew" in supervisor.log.call_args.args[1]
