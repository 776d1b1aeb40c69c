from pyvrrp.daemon.real_servers.lookup import check_server, find
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(check_server, limit="virtual_name")
renamed_parameters(find, limit="virtual_name")
