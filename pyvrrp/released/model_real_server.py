from pyvrrp.model.real_server import RealServer
from pyvrrp.released.adapters import renamed_members, renamed_parameters

renamed_members(RealServer, followers="tracked_checks")
renamed_parameters(RealServer, followers="tracked_checks")
