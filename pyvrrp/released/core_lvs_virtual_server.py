from pyvrrp.core.lvs import virtual_server_status as status
from pyvrrp.core.lvs.virtual_server import VirtualServerState
from pyvrrp.released.adapters import method_of, property_of

method_of(VirtualServerState, "snapshot")(status.take_snapshot)
method_of(VirtualServerState, "summary")(status.take_summary)
method_of(VirtualServerState, "server_snapshots")(status.server_snapshots)
method_of(VirtualServerState, "metrics")(status.pool_metrics)
property_of(VirtualServerState, "health")(status.health_report)
