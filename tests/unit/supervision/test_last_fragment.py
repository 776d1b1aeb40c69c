"""Reloads that leave nothing of a configuration that consists of included files."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from pyvrrp.config import expand, load
from pyvrrp.kernel.config_files import Files
from pyvrrp.supervision.configuration import reload_refusal

INCLUDE, DELETE = "include conf.d/*.conf", "rm conf.d/web.conf"


def refusal(folder: Path, main: str, command: str) -> str | None:
    """Why the reload after this shell command is refused."""
    (folder / "conf.d").mkdir()
    (folder / "more.d").mkdir()
    files = {"main": main, "conf.d/web.conf": "global_defs {\n}", "values": "$A=1", "notes": "# none yet"}
    for name, text in files.items():
        (folder / name).write_text(f"{text}\n")
    running = load(expand(str(folder / "main"), Files(), "host", {}))
    assert running.statements
    subprocess.run(["sh", "-ec", command], cwd=folder, check=True)
    return reload_refusal(load(expand(str(folder / "main"), Files(), "host", {})), running)


@pytest.mark.parametrize(
    ("main", "command"),
    [
        (INCLUDE, DELETE),
        (INCLUDE, "mv conf.d/web.conf conf.d/web.conf.off"),
        ("include {conf,more}.d/*.conf", DELETE),
        ("include */web.conf", DELETE),
        (f"# comment\ninclude values\ninclude notes\n{INCLUDE}", DELETE),
        (f"{INCLUDE}\ninclude never.d/*.conf\ninclude pyvrrp-servers.conf", DELETE),
    ],
)
def test_the_last_fragment_can_be_deleted(tmp_path: Path, main: str, command: str) -> None:
    assert refusal(tmp_path, main, command) is None


@pytest.mark.parametrize(
    ("main", "command", "reason"),
    [
        (INCLUDE, ": > main", "the file is empty"),
        (INCLUDE, ": > conf.d/web.conf", "the file is empty"),
        (INCLUDE, "rm -r conf.d", "conf.d/ does not exist"),
        (INCLUDE, "rm -r conf.d; ln -s gone conf.d", "conf.d/ does not exist"),
        (f"{INCLUDE}\ninclude more.d/*", "echo '# generated' > conf.d/web.conf", "the file is empty"),
        (f"{INCLUDE}\ninclude more.d/*", "rm -r conf.d", "conf.d/ does not exist"),
        (f"{INCLUDE}\ninclude more.d/*", "ln -sf gone conf.d/web.conf", "the file is empty"),
        ("include conf.d/web.conf\ninclude more.d/*", DELETE, "no file matches"),
        ("includew conf.d/*.conf", DELETE, "no file matches"),
    ],
)
def test_an_accident_is_refused(tmp_path: Path, main: str, command: str, reason: str) -> None:
    assert reason in str(refusal(tmp_path, main, command))
