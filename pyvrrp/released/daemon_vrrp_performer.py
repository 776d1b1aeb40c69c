from pyvrrp.daemon.vrrp.performer import Performer
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(Performer, loans="lifetimes")
