from pyvrrp.daemon.connections.follower import ConnectionsProcess
from pyvrrp.released.adapters import renamed_members, renamed_parameters

renamed_members(ConnectionsProcess, say="publish")
renamed_parameters(ConnectionsProcess.privileges, wish="desired")
renamed_parameters(ConnectionsProcess.undo, wish="desired")
