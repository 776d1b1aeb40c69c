"""The namespaces of the tests themselves."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest

from pyvrrp.kernel.netns import current_id, visit
from tests.topology.net import Net, inside

pytestmark = pytest.mark.root


def test_each_thread_returns_to_its_own_namespace() -> None:
    """A test process that stays in a host stops itself in `Host.kill_all`, and no timeout ends that."""
    with closing(Net()) as net, visit("/proc/self/ns/net"), ThreadPoolExecutor(1) as thread:
        home, in_thread = thread.submit(current_id).result(), ExitStack()
        with inside(net.switch.namespace):
            thread.submit(in_thread.enter_context, inside(net.switch.namespace)).result()
        thread.submit(in_thread.close).result()
        assert (current_id(), thread.submit(current_id).result()) == (home, home)
