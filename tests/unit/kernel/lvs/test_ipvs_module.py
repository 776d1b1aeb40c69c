"""Loading the module of IPVS."""

from __future__ import annotations

import time

import pytest

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.lvs import ipvs


def test_a_disk_that_does_not_answer_delays_only_for_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    def missing(_: object) -> int:
        raise KernelError(2, "look for IPVS", KernelFault.ABSENT, "no such file or directory")

    monkeypatch.setattr(ipvs.LinuxIpvs, "_find", missing)
    monkeypatch.setattr(ipvs, "_run_modprobe", lambda: time.sleep(600))
    began = time.monotonic()
    with pytest.raises(KernelError, match="this kernel has no IPVS"):
        ipvs.LinuxIpvs(patience=0.1).ready()
    assert time.monotonic() - began < 300
