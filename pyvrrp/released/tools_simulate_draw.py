from pyvrrp.released.adapters import renamed_parameters
from pyvrrp.tools.simulate.draw import draw

renamed_parameters(draw, story="results")
