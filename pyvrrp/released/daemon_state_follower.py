from pyvrrp.daemon.state_follower import StateFollower
from pyvrrp.released.adapters import renamed_members, renamed_parameters

renamed_members(StateFollower, wish="desired")
renamed_parameters(StateFollower.privileges, wish="desired")
renamed_parameters(StateFollower.undo, wish="desired")
