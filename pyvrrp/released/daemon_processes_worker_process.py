from pyvrrp.daemon.processes.worker_process import WorkerProcess
from pyvrrp.released.adapters import renamed_members

renamed_members(WorkerProcess, look="poll", next_look="next_poll")
