from pyvrrp.daemon.checkers.unanswered_clients import UnansweredClients
from pyvrrp.released.adapters import renamed_members

renamed_members(UnansweredClients, look="observe")
