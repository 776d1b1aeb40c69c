"""The step that remains after the name keepalived was given back."""

from __future__ import annotations

import pytest

from pyvrrp.program_paths import KEEPALIVED
from pyvrrp.tools.installation import report, unit_rename
from pyvrrp.tools.installation.installed import Action, Step
from pyvrrp.tools.installation.system_files import SystemFile


@pytest.mark.parametrize("running", [unit_rename.OWN, unit_rename.KEEPALIVED, None])
def test_only_a_running_daemon_needs_a_restart(
    running: str | None, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """With systemd 239, it can stay in keepalived.service, where `systemctl try-restart pyvrrp` would miss it."""
    monkeypatch.setattr(unit_rename, "running_unit", lambda _, name=unit_rename.OWN: name if name == running else None)
    report.removals([Step(Action.REMOVE, SystemFile(KEEPALIVED))], "/", only_name=True)
    restart = " && systemctl restart pyvrrp" if running else ""
    assert capsys.readouterr().out.endswith(f"    systemctl daemon-reload{restart}\n")
