from pyvrrp.daemon.processes.succession import Succession
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(Succession.stop, patience="timeout")
