"""The processes that do keepalived's work. Each connects a state machine of `core` with the kernel.

| topic | modules |
|---|---|
| the three roles: elections and VIPs; health checks and IPVS; BFD sessions | `vrrp`, `checkers`, `bfd` |
| the program that runs a role | `worker` |
| a worker's notify scripts, FIFOs and mail; its nftables tables | `notifications`, `nft_tables` |
| restarting lvs_sync_daemon on a device that was created again | `sync_device` |
| how a worker writes dump files and recordings | `dump_requests`, `recordings` |
"""
