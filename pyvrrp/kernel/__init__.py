"""The interface to Linux: netlink, sockets, files and processes.

| topic | modules |
|---|---|
| **Folders** | |
| devices, addresses and neighbors; routes and rules | `devices`, `routes` |
| our sockets, and those of other programs | `sockets` |
| nftables, conntrack and full tables; IPVS | `netfilter`, `lvs` |
| our processes and their privileges; the user's scripts | `process`, `user_scripts` |
| **Basics** | |
| errno to `KernelError`; calls that some builds of Python or musl lack | `errors`, `libc` |
| the netlink socket; network namespaces | `netlink`, `netns` |
| requests that can wait for the kernel's lock for network settings | `network_lock` |
| the clock and timers | `timer` |
| sysctls; their original values, for the cleanup after a crash | `sysctl`, `saved_settings` |
| reading configuration files; watching files | `config_files`, `inotify` |
| resolving host names | `host_lookup` |
"""
