"""Plugins of pytest, with which `tests/run all` runs most tests only once: without root, or else as root."""

from __future__ import annotations

import os
from collections.abc import Generator
from pathlib import Path

import pytest


class NotePassed:
    """Lists the tests that have passed, except for those whose code asks which user it runs as."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._has_asked = False
        geteuid = os.geteuid

        def ask() -> int:
            self._has_asked = True
            return geteuid()

        os.geteuid = ask

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None]:
        self._has_asked = False
        yield  # raises an exception if the test fails or is skipped
        if not self._has_asked:
            with self._file.open("a") as file:
                file.write(f"{item.nodeid}\n")


class LeaveOutPassed:
    """Deselects the tests of such a list."""

    def __init__(self, file: Path) -> None:
        self._passed = set(file.read_text().split("\n"))

    def pytest_collection_modifyitems(self, config: pytest.Config, items: list[pytest.Item]) -> None:
        config.hook.pytest_deselected(items=[item for item in items if item.nodeid in self._passed])
        items[:] = [item for item in items if item.nodeid not in self._passed]
