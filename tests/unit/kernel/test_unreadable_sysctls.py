"""A security policy or a container can deny the reading of /proc/sys."""

from __future__ import annotations

import errno
import os
from unittest.mock import MagicMock, Mock

import pytest

from pyvrrp.errors import KernelError
from pyvrrp.extensions.connection_copies import ipvs_stream
from pyvrrp.kernel import sysctl
from pyvrrp.kernel.lvs.ipvs_connections import ConnectionTable


@pytest.fixture(params=[errno.EACCES, errno.EIO], autouse=True)
def file(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Mock:
    denied = Mock(side_effect=OSError(request.param, os.strerror(request.param)))
    file = Mock(read_text=denied)
    monkeypatch.setattr(sysctl, "_ROOT", MagicMock(__truediv__=lambda *_: file))
    monkeypatch.setattr(sysctl, "os", Mock(listdir=denied))
    return file


def test_the_value_is_unknown() -> None:
    assert sysctl.LinuxSysctls().read("net/netfilter/nf_conntrack_count") is None
    assert not ConnectionTable().expires_without_server()


def test_the_devices_are_still_known() -> None:
    assert {"default", "lo"} <= set(sysctl.LinuxSysctls().devices())


def test_the_stream_changes_no_value_that_it_could_not_restore(file: Mock) -> None:
    with pytest.raises(KernelError, match=r"/proc/sys/net/ipv4/vs/\w+ cannot be read"):
        ipvs_stream._change_sysctls(Mock())
    file.write_text.assert_not_called()
