"""Each module adds start time and memory, so the number that a process imports has a limit.

If a test fails, first try to import less. Raise a limit only if the process really needs the new modules.
"""

import subprocess
import sys
from pathlib import Path

import pytest

PLAIN = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\nvirtual_ipaddress {\n192.0.2.10/24\n}\n}\n"
SUPERVISOR = """
import pyvrrp.daemon.start, pyvrrp.daemon.main_process, pyvrrp.extensions.split_brain.conflicts
from pyvrrp.supervision.configuration import read
from pyvrrp.runtime.options import Options
from pyvrrp.runtime.messages import Start, order_frame
options = Options(config_file=sys.argv[1])
config = read(options).config
assert config.vrrp_instances
order_frame(Start(options, None, config, None))
"""
WORKER = "from pyvrrp.workers.worker import load; load('{}')"
LIMITS = {
    "supervisor": (SUPERVISOR, 199, 166),
    "vrrp": (WORKER.format("vrrp"), 125, 152),
    "checkers": (WORKER.format("checkers"), 112, 154),
    "bfd": (WORKER.format("bfd"), 69, 153),
    "starter": ("import pyvrrp.kernel.user_scripts.starter", 7, 36),
    "connections": ("import pyvrrp.extensions.keep_connections.program", 123, 159),
    "neighborhood": ("import pyvrrp.extensions.split_brain.neighborhood", 44, 85),
    "cloud": ("import pyvrrp.extensions.cloud.program", 104, 161),
    "units": ("import pyvrrp.extensions.run_unit.program", 66, 194),
    "snmp": ("import pyvrrp.exporters.snmp.agent", 95, 151),
    "web": ("import pyvrrp.exporters.web.program", 97, 158),
    "mail": ("import pyvrrp.notify.smtp", 21, 188),
}
"""For each process: what it imports at its start, the limit for our modules, and that for all others.

The number of others depends on the version of Python, so its limit has more slack."""
NOT_FOR_A_PLAIN_FILE = (
    "pyvrrp.core.bfd",
    "pyvrrp.core.drain",
    "pyvrrp.core.lvs",
    "pyvrrp.core.vrrp.gateway_tracker",
    "pyvrrp.core.vrrp.pool_tracker",
    "pyvrrp.extensions.keep_connections",
    "pyvrrp.extensions.real_servers",
    "pyvrrp.model.lvs",
    "pyvrrp.observe.others",
    "pyvrrp.observe.pool_tracker",
)
"""The packages and modules of pools, drains, BFD and other directors."""


def imported_by(code: str, directory: Path) -> set[str]:
    (file := directory / "keepalived.conf").write_text(PLAIN)
    program = f"import sys; before = set(sys.modules)\n{code}\n"
    program += "print(*sys.modules.keys() - before)"
    return set(subprocess.check_output([sys.executable, "-c", program, file], text=True).split())


@pytest.mark.slow
@pytest.mark.parametrize("process", LIMITS)
def test_a_process_imports_no_more_modules_than_its_limit(process, tmp_path) -> None:
    code, own_limit, other_limit = LIMITS[process]
    loaded = imported_by(code, tmp_path)
    own = {name for name in loaded if name.startswith("pyvrrp")}
    assert len(own) <= own_limit, " ".join(sorted(own))
    assert len(loaded - own) <= other_limit, " ".join(sorted(loaded - own))
    if process in ("supervisor", "vrrp"):
        assert own.intersection(NOT_FOR_A_PLAIN_FILE) == set()


@pytest.mark.slow
def test_a_reload_that_adds_track_gateway_needs_no_module_from_the_disk(tmp_path) -> None:
    late = "import pyvrrp.core.vrrp.gateways, pyvrrp.workers.vrrp.gateway_probes"
    code = f"{WORKER.format('vrrp')}\nbefore = set(sys.modules)\n{late}"
    assert {name for name in imported_by(code, tmp_path) if not name.startswith("pyvrrp")} == set()


@pytest.mark.slow
def test_the_first_status_needs_no_module_from_the_disk(tmp_path) -> None:
    """The supervisor imports it late. It has our modules in memory, but must not wait for those of Python."""
    code = f"{SUPERVISOR}\nbefore = set(sys.modules)\nimport pyvrrp.observe.status, pyvrrp.site.disabled_ipv6"
    code += ", pyvrrp.kernel.netfilter.tables, pyvrrp.kernel.devices.silent_neighbors"
    assert {name for name in imported_by(code, tmp_path) if not name.startswith("pyvrrp")} == set()


@pytest.mark.slow
def test_a_full_table_needs_no_module_from_the_disk(tmp_path) -> None:
    late = "import pyvrrp.kernel.netfilter.bypass, pyvrrp.kernel.user_scripts.blocked_scripts"
    late += ", pyvrrp.kernel.sockets.tcp_sockets, pyvrrp.kernel.devices.silent_neighbors"
    late += ", pyvrrp.kernel.sockets.closed_ports"
    code = f"{WORKER.format('vrrp')}\nbefore = set(sys.modules)\n{late}"
    assert {name for name in imported_by(code, tmp_path) if not name.startswith("pyvrrp")} == set()
