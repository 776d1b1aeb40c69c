"""What `pyvrrp.tools.installation.drop_ins` has lost."""

from __future__ import annotations

from pathlib import Path


def start_command(root: str, unit: str) -> str:
    """Return the last ExecStart= of a unit file and the drop-ins. Empty if there is none."""
    from pyvrrp.tools.installation.drop_ins import texts
    from pyvrrp.tools.installation.other_unit import ServiceSettings

    file = Path(root, unit[1:])
    text = file.read_text(errors="replace") if file.is_file() else ""
    return ServiceSettings(text, *texts(root)).value("ExecStart")
