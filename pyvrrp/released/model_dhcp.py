from pyvrrp.model.dhcp import DhcpAddress
from pyvrrp.released.adapters import renamed_members

renamed_members(DhcpAddress, device="former_device")
