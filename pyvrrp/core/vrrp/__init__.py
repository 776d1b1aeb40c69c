"""The decisions of VRRP: events in, actions out. Begin to read at `router` and `machine`.

| topic | modules |
|---|---|
| **All instances** | |
| passing events to the instances; finding them; the events and actions | `router`, `index`, `messages` |
| sync groups | `sync_group` |
| the state as a value; building it for an instance | `snapshot`, `machine_status` |
| **One instance** | |
| the transition table; its effects in each state; what an instance knows | `machine`, `backup`, `master`, `instance` |
| the intervals of the protocol; rules that no RFC decides | `timing`, `rules` |
| faults and priority; track_virtual_servers; the trackers of run_unit | `conditions`, `pool_tracker`, `unit_checks` |
| track_gateway: its rule; the rounds that instances share | `gateway_tracker`, `gateways` |
| other masters and split brains; whose director a sender is | `other_masters`, `senders` |
| **Advertisements** | |
| creating them; validating them | `advertiser`, `receiver` |
| signatures; importing their code only if it is needed | `authenticators`, `needed_authenticator` |
| which ones bypass the firewall while the conntrack table is full | `bypass` |
| **What the kernel gets** | |
| addresses, routes and rules; virtual MAC devices; nftables rules | `resources`, `vmacs`, `firewall` |
| VIPs that look like the machine's own addresses; deciding which they are | `own_addresses`, `own_or_virtual` |
| a master whose interface loses its own address | `lost_address` |
"""
