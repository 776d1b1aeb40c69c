"""The VRRP worker process. It connects the decisions of `core.vrrp` with the kernel.

| topic | modules |
|---|---|
| **The worker** | |
| passing events to the router; the optional parts that a file needs | `role`, `needed_parts` |
| **Events** | |
| advertisements; trackers; the questions of track_gateway | `listening`, `trackers`, `gateway_probes` |
| network devices; reading their changes | `known_devices`, `link_reader` |
| changed addresses; changed networks of routes | `address_watch`, `network_watch` |
| **Actions** | |
| performing them in the best order; gratuitous ARPs | `performer`, `announcer` |
| virtual MAC devices; nftables rules; the IPVS sync daemon | `devices`, `firewall`, `ipvs_sync` |
| vip_lifetime; keeping the own address the primary one | `lifetimes`, `primary_addresses` |
| applying a reload; restoring what the kernel lacks | `reconciler`, `repairs` |
| saving how to remove what this worker has added | `resource_record` |
| **Reports** | |
| what follows a change of state; scripts, FIFOs and mails | `reports`, `notifier` |
| VIPs that are on a backup, or missing on the master | `stray_addresses` |
| the instances that only a healthy database replica keeps in FAULT | `replicas` |
| the log lines of -D; a rate limit for the log; stalls | `detailed_log`, `log_throttle`, `stall_reports` |
"""
