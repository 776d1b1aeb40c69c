"""The address from the provider (`dhcp_address`).

- `core`: the decisions and the packets of the DHCP client
- `internet`: runs that client, in the helper of `keep_connections`
- `uplink`: its interface
- `silence`: blocks that interface on a backup
- `watchdog`: notices in the supervisor that the client has failed
"""
