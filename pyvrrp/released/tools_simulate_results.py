from pyvrrp.released.adapters import renamed_members, renamed_parameters
from pyvrrp.tools.simulate.results import Results

renamed_members(Results, happenings="steps")
renamed_parameters(Results, happenings="steps")
