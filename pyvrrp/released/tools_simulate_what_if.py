from pyvrrp.released.adapters import renamed_parameters
from pyvrrp.tools.simulate.what_if import Outcome

renamed_parameters(Outcome.master, standings="states")
