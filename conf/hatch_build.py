"""Build hook: writes the commit of the checkout into the wheel and the source archive (`pyvrrp/version.py`)."""

from __future__ import annotations

import runpy
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class CommitHook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self._directory = tempfile.TemporaryDirectory()
        commit = runpy.run_path(f"{self.root}/pyvrrp/version.py")["find_commit"]()
        if commit is not None and version != "editable":
            file = Path(self._directory.name, "commit.txt")
            file.write_text(f"{commit.hash} {commit.time}\n")
            build_data["force_include"][str(file)] = "pyvrrp/commit.txt"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self._directory.cleanup()
