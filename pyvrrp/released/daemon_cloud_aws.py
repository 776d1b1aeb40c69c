from pyvrrp.daemon.cloud.aws import Aws
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(Aws.call, rehearsal="dry_run")
