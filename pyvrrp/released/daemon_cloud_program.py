from pyvrrp.daemon.cloud.program import Keepers
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(Keepers.prepare, wish="desired")
renamed_parameters(Keepers.update, wish="desired")
