from pyvrrp.daemon.cloud import CloudProcess
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(CloudProcess.privileges, wish="desired")
renamed_parameters(CloudProcess.undo, wish="desired")
