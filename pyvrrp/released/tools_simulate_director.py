from pyvrrp.released.adapters import renamed_members, renamed_parameters
from pyvrrp.tools.simulate.director import Director

renamed_members(Director, told="reported", inbox="waiting", armed="next_wake_up", lives="starts", look="refresh")
renamed_parameters(Director, told="reported", inbox="waiting", armed="next_wake_up", lives="starts")
