from pyvrrp.daemon.connections.other_directors import OtherDirectors
from pyvrrp.released.adapters import renamed_members, renamed_parameters

renamed_members(OtherDirectors, doubt_clock="detect_clock_step", look="refresh")
renamed_parameters(OtherDirectors.connected, patience="timeout")
