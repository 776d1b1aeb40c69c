from pyvrrp.released.adapters import renamed_members
from pyvrrp.tools.simulate.world import World

renamed_members(World, judge="monitor", story="results")
