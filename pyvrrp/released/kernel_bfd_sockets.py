from pyvrrp.kernel.bfd_sockets import Receiver
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(Receiver.read, most="limit")
