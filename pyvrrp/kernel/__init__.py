"""The interface to Linux: netlink, sockets, files and processes.

| topic | modules |
|---|---|
| **Basics** | |
| errno to `KernelError`; calls that some builds of Python or musl lack | `errors`, `libc` |
| the netlink socket; messages about devices and addresses | `netlink`, `rtnetlink` |
| the clock and timers; arrival times of packets | `timer`, `timestamps` |
| sizes of receive buffers | `socket_buffers` |
| network namespaces | `netns` |
| sysctls; their original values, for the cleanup after a crash | `sysctl`, `saved_settings` |
| whether the kernel forwards; the bridges of container engines | `forwarding` |
| sysctls of devices by netlink, for a read-only /proc/sys | `device_sysctls` |
| **Devices, addresses and routes** | |
| changes of devices and addresses; the link state from the driver | `links`, `link_state` |
| VIPs; the addresses of `announce` and DHCP, which always expire | `addresses`, `expiring_addresses` |
| macvlan and ipvlan devices; which addresses belong to local containers | `vmacs`, `containers` |
| routes and policy rules, their messages; the route to a host | `routing`, `route_messages`, `route_lookups` |
| lists of them; networks that come and go | `route_listing`, `networks` |
| their comparison with the kernel; the requests that correct it | `route_comparison`, `route_changes` |
| the device of a repaired route; routes that scripts have changed | `gateway_devices`, `tuned_routes` |
| the routes and rules of a director's drain | `drain_changes` |
| **Packets** | |
| advertisements and gratuitous ARP; their sockets | `packets`, `raw_sockets` |
| how full the conntrack and neighbor tables are; advertisements despite that | `tables`, `bypass` |
| BFD sockets | `bfd_sockets` |
| socket filters; frames for probes; packet capture | `bpf`, `packet_socket`, `capture` |
| whether one neighbor, such as a gateway, is reachable; pinning its entry | `neighbor` |
| the destinations of IPsec policies | `ipsec` |
| listening for answers to the clients of a pool | `answer_listener` |
| **Firewall and load balancing** | |
| changing nftables | `nftables` |
| connection tracking | `conntrack` |
| the IPVS table; its messages | `ipvs`, `ipvs_messages` |
| listing IPVS connections within limits; clients that wait for an answer | `ipvs_listing`, `ipvs_clients` |
| copying IPVS connections; protecting the copies from local users | `ipvs_connections`, `loopback_filter` |
| **Processes** | |
| running the user's scripts; the small process that starts them | `processes`, `starter`, `_launcher` |
| running our own functions and programs in a child, with a timeout | `child` |
| listing and watching all processes of the machine; which are in containers | `processlist`, `process_namespaces` |
| programs and their listening sockets; listing and resetting their TCP connections | `listeners`, `tcp_sockets` |
| whether a full table stops a script; whether a server is dead anyway | `blocked_scripts`, `silent_neighbors` |
| checking a script before it runs; why it cannot run; its user | `scripts`, `file_access`, `obstacles`, `users` |
| scheduling of this process; its name in ps | `process_settings`, `process_title` |
| limiting the CPU time of repeated work; garbage collection | `throttle`, `garbage` |
| dropping privileges; missing capabilities, open files and memory | `rights`, `system` |
| what a container or a service allows a process | `confinement` |
| the mode of SELinux, and the types of programs | `selinux` |
| **Files and names** | |
| reading configuration files; watching files | `config_files`, `inotify` |
| resolving host names | `host_lookup` |
"""
