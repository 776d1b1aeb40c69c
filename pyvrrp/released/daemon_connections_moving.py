from pyvrrp.daemon.connections.moving import OwnAddresses
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(OwnAddresses.bind, one="connection")
renamed_parameters(OwnAddresses.end, one="connection")
renamed_parameters(OwnAddresses.lack, one="connection")
