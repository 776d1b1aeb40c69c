from pyvrrp.daemon.units.program import Runner
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(Runner.update, wish="desired")
