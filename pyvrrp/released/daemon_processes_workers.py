from pyvrrp.daemon.processes.workers import Workers
from pyvrrp.released.adapters import renamed_members

renamed_members(Workers, dismiss="stop_helper", employ="run_helper", end_unemployed="stop_unused_helpers")
