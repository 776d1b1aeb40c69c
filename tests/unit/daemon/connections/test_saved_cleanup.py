"""The task that cleans up after a killed helper is saved, so another release can get it."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from pyvrrp.daemon.connections.follower import ConnectionsProcess
from pyvrrp.daemon.connections.place import DirectorPlace
from pyvrrp.observe.codec import from_json
from tests.releases import VERSIONS, unpack
from tests.unit.config.helpers.files import loaded
from tests.unit.daemon.connections.test_connections import STATE_OF_V

READ_AS_THE_HELPER = """import json, sys
from pyvrrp.daemon.connections.place import DirectorPlace
from pyvrrp.observe.codec import from_json
print(from_json(DirectorPlace, json.load(sys.stdin)).is_balancer)
"""


@pytest.mark.slow
def test_the_helper_of_0_14_0_can_read_it_after_a_downgrade(tmp_path: Path) -> None:
    workers = Mock(snapshot=lambda _: json.dumps({"instances": [STATE_OF_V]}).encode())
    instance = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\nkeep_connections\n}\n"
    server = "virtual_server 192.0.2.11 80 {\nlb_algo rr\nreal_server 192.0.2.21 80 {\n}\n}\n"
    ConnectionsProcess(workers, Mock(), Mock()).configure(loaded(instance + server).config)
    saved = workers.run_helper.call_args.args[1].undo
    assert from_json(DirectorPlace, json.loads(saved), lenient=True).resets is None
    (commit,) = (commit for commit, version in VERSIONS.items() if version == "0.14.0")
    command = [sys.executable, "-c", READ_AS_THE_HELPER]
    assert subprocess.check_output(command, input=saved, cwd=unpack(commit, tmp_path / "old")) == b"True\n"
