from pyvrrp.config.lvs.repeated_servers import RepeatedServers
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(RepeatedServers, _known="_cache")
