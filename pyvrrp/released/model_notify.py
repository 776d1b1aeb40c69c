from pyvrrp.model.notify import Notify
from pyvrrp.released.adapters import renamed_members, renamed_parameters

renamed_members(Notify, tell_deleted="reports_deleted")
renamed_parameters(Notify, tell_deleted="reports_deleted")
