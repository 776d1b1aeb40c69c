from pyvrrp.daemon.units import UnitsProcess
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(UnitsProcess.privileges, wish="desired")
renamed_parameters(UnitsProcess.undo, wish="desired")
