"""Each module and each public name of the releases after 0.2.0 can still be imported.

If a test fails, docs/development/releasing.md says under "Released versions" what to add to `pyvrrp/released`.
"""

import importlib
import lzma
import subprocess
import sys
from pathlib import Path

import pytest

LINES = lzma.decompress(Path(__file__).with_name("importable.txt.xz").read_bytes()).decode().splitlines()
REMOVED = """
cli.new_program ended_drains
core.drain.ports LostRoute lost_routes missing_route
core.vrrp.timing MIN_FAILOVER_WAIT
daemon.commands.arguments ARGUMENTS
daemon.commands.failover_ports spread
daemon.commands.failover_tests Services
daemon.connections.other_directors may_have_been_master
daemon.connections.place linked_instance
daemon.drain.clients Answers translated_flows
daemon.drain.survey Link find_paths read_flows
daemon.drain_timeout.decisions awaits_backup may_recover_as_master reason_to_stop
kernel.bpf route_filter
kernel.ipvs_clients answering_servers connection_rows latest_states waiting_for
kernel.ipvs_stream restore_sysctls
kernel.route_changes changes
kernel.route_comparison with_all_metrics
kernel.route_lookups next_hop
observe.nat_sides read_subnets
observe.ports read_ports
record.vrrp old_router
tools.diagnosis.pool_packets client_openings
wire.ipvs_connections harmless with_configured_time
wire.probes who_has
"""
"""Internal names of 0.3.0 to 0.9.0 whose code was removed or replaced before 0.10.0. This list may only shrink."""


def missing_names(line: str) -> list[str]:
    module_name, *names = line.split()
    try:
        module = importlib.import_module(module_name)
    except ImportError:
        return [module_name]
    return [f"{module_name}.{name}" for name in names if not hasattr(module, name)]


def test_no_released_name_is_missing() -> None:
    missing = {name for line in LINES for name in missing_names(line)}
    removed = {
        f"pyvrrp.{module}.{name}" for module, *names in map(str.split, REMOVED.strip().splitlines()) for name in names
    }
    assert sorted(missing - removed) == [], "these released names cannot be imported"
    assert not removed - missing, "remove these names from REMOVED"


@pytest.mark.slow
@pytest.mark.parametrize("module", ["core.vrrp.machine_status", "core.lvs.virtual_server_status"])
def test_a_module_with_the_code_of_former_methods_can_be_imported_first(module: str) -> None:
    """The import hook needs this module for the class, so an import of the class in it would be a cycle."""
    subprocess.run([sys.executable, "-c", f"import pyvrrp.{module}"], check=True, timeout=100)


def test_a_missing_name_or_module_is_found() -> None:
    assert missing_names("pyvrrp.units SECOND FORTNIGHT") == ["pyvrrp.units.FORTNIGHT"]
    assert missing_names("pyvrrp.calendar FORTNIGHT") == ["pyvrrp.calendar"]
