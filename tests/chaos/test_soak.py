"""Two minutes of the soak test."""

from __future__ import annotations

import pytest

from tests.faults import soak


@pytest.mark.root
@pytest.mark.timeout(900)
def test_no_process_grows_while_errors_last(tmp_path_factory: pytest.TempPathFactory) -> None:
    report, problems = soak.run(2, tmp_path_factory.mktemp("soak"))  # a short path, for the names of sockets
    assert not problems, report
