from pyvrrp.daemon.cloud.provider import Provider
from pyvrrp.released.adapters import renamed_members

renamed_members(Provider, rehearse="dry_run")
