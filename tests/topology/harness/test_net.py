"""The namespaces of the tests themselves."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from pyvrrp.kernel import saved_settings
from pyvrrp.kernel.netns import current_id, visit
from tests.topology.helpers.net import Net, inside

pytestmark = pytest.mark.root


def test_each_thread_returns_to_its_own_namespace() -> None:
    """A test process that stays in a host stops itself in `Host.kill_all`, and no timeout ends that."""
    with closing(Net()) as net, visit("/proc/self/ns/net"), ThreadPoolExecutor(1) as thread:
        home, in_thread = thread.submit(current_id).result(), ExitStack()
        with inside(net.switch.namespace):
            thread.submit(in_thread.enter_context, inside(net.switch.namespace)).result()
        thread.submit(in_thread.close).result()
        assert (current_id(), thread.submit(current_id).result()) == (home, home)


def test_a_host_removes_only_its_own_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The hexadecimal cookie of a namespace can look like the pid of another test's daemon."""
    monkeypatch.setattr(saved_settings, "DIRECTORY", str(tmp_path))
    monkeypatch.setattr(saved_settings, "namespace", lambda: "9422")
    control_socket = tmp_path / "9422.sock"
    control_socket.touch()
    settings = saved_settings.SavedSettings(str(tmp_path))
    settings.update({"name": "value"})
    settings.release()
    assert len(list(tmp_path.iterdir())) == 2
    Net().close()
    assert list(tmp_path.iterdir()) == [control_socket]
