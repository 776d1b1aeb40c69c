"""Requests that wait in a thread. An event plays the kernel's lock, which tests/kernel really holds."""

from __future__ import annotations

import _thread
import errno
import threading
from collections.abc import Iterator
from functools import partial
from unittest.mock import Mock

import pytest

from pyvrrp.errors import KernelError
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices.addresses import LinuxAddresses
from pyvrrp.kernel.devices.expiring_addresses import ExpiringAddresses
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.network_lock import Readings, Request
from pyvrrp.time_units import MILLISECOND, MINUTE


class Kernel:
    """It counts the requests, and answers with their number."""

    def __init__(self) -> None:
        self.requests = 0
        self._is_free = threading.Event()
        self._is_free.set()

    def ask(self, *_: object) -> int:
        assert self._is_free.wait(30)
        self.requests += 1
        return self.requests

    def hold_lock(self) -> None:
        """An advertisement is due too, so that nothing waits for long."""
        self._is_free.clear()
        network_lock.limit_waits(lambda: -MILLISECOND)

    def release_lock(self) -> None:
        self._is_free.set()
        network_lock.limit_waits(None)


@pytest.fixture
def kernel(monkeypatch: pytest.MonkeyPatch) -> Iterator[Kernel]:
    monkeypatch.setattr(network_lock, "LONGEST_WAIT", MINUTE)  # for a busy machine
    made = Kernel()
    yield made
    made.release_lock()
    network_lock.finish_requests()


def test_the_last_reading_counts_while_the_lock_is_busy(kernel: Kernel) -> None:
    readings = Readings(kernel.ask)
    assert [readings.read(4), readings.read(4)] == [1, 2]
    kernel.hold_lock()
    assert [readings.read(version) for version in 50 * (4, 6)] == 50 * [2, None]
    assert network_lock.is_busy()
    kernel.release_lock()
    network_lock.finish_requests()
    assert kernel.requests == 4, "one request has waited for each argument"
    assert readings.read(4) == 5


def test_a_late_reading_counts_if_the_next_one_is_late_too(kernel: Kernel) -> None:
    readings = Readings(kernel.ask)
    for expected in (None, 1, 2):
        kernel.hold_lock()
        assert readings.read(4) == expected
        kernel.release_lock()
        network_lock.finish_requests()


def test_questions_do_not_pile_up_behind_a_busy_lock(kernel: Kernel) -> None:
    kernel.hold_lock()
    assert {network_lock.ask(kernel.ask, otherwise=0) for _ in range(1000)} == {0}
    kernel.release_lock()
    network_lock.finish_requests()
    assert network_lock.ask(kernel.ask, otherwise=0) == 2


def test_requests_keep_their_order(kernel: Kernel) -> None:
    kernel.hold_lock()
    requests = [Request(kernel.ask) for _ in range(5)]
    assert not any(request.wait() for request in requests)
    kernel.release_lock()
    assert [request.result() for request in requests] == [1, 2, 3, 4, 5]


def test_a_request_can_make_others(kernel: Kernel) -> None:
    readings = Readings(kernel.ask)
    assert network_lock.ask(lambda: (readings.read(4), network_lock.ask(kernel.ask, 0)), None) == (1, 2)


def test_the_caller_gets_the_exception(kernel: Kernel) -> None:
    with pytest.raises(KernelError, match="list addresses"):
        network_lock.ask(Mock(side_effect=kernel_error(errno.EPERM, "list addresses")), None)
    assert network_lock.ask(kernel.ask, otherwise=0) == 1


@pytest.mark.parametrize("start", [Mock(side_effect=RuntimeError), lambda *_: 0], ids=["refused", "dies at once"])
def test_without_a_thread_the_caller_makes_the_request(
    kernel: Kernel, monkeypatch: pytest.MonkeyPatch, start: object
) -> None:
    monkeypatch.setattr(_thread, "start_new_thread", start)
    network_lock.limit_waits(lambda: 0)
    assert [network_lock.ask(kernel.ask, otherwise=0) for _ in range(2)] == [1, 2]


@pytest.mark.parametrize("kind", [LinuxAddresses, ExpiringAddresses])
def test_the_removal_of_addresses_waits_for_their_renewal(kernel: Kernel, kind: type) -> None:
    """Otherwise the renewal would add them again, while another director has them."""
    addresses = kind()
    kernel.hold_lock()
    Request(kernel.ask)
    threading.Timer(0.05, kernel.release_lock).start()
    addresses.remove([])
    assert kernel.requests == 1
    addresses.close()


def test_other_threads_keep_their_usual_stack() -> None:
    assert network_lock.ask(partial(int, 1), otherwise=1) == 1
    assert _thread.stack_size() == 0
