"""A daemon whose main file only includes a folder."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS, pyvrrp
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root


def test_the_vip_goes_with_the_last_fragment(lab: Lab, tmp_path: Path) -> None:
    (tmp_path / "conf.d").mkdir()
    (fragment := tmp_path / "conf.d/web.conf").write_text(instance())
    lab.start("d1", OURS, f"include {tmp_path}/conf.d/*.conf\n")
    lab.until_master("d1")
    daemon = lab.daemons["d1"]

    def reload(*options: str) -> str:
        done = pyvrrp("reload", "--socket", daemon.socket, *options)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    fragment.unlink()
    assert "VI_1" in reload("--plan")
    assert lab.holders() == ["d1"]
    reload()
    lab.until(lambda: not lab.holders(), what="pyvrrp reload removes the VIP")
    reload("--previous")
    lab.until_master("d1")
    daemon.reload()
    lab.until(lambda: not lab.holders(), what="SIGHUP removes the VIP")
