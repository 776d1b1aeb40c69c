"""The decisions of load balancing: events in, actions out. Begin to read at `balancer`.

| topic | modules |
|---|---|
| **The balancer** | |
| all virtual servers; the events and actions | `balancer`, `messages` |
| one virtual server with its quorum; one real server | `virtual_server`, `real_server` |
| the state as a value; building it for a virtual server | `snapshot`, `virtual_server_status` |
| **Health checks** | |
| when a check runs, and what its result means; identical checks run once | `check_schedule`, `shared_checks` |
| HTTP checks; MISC_CHECK; FILE_CHECK and BFD_CHECK | `http_schedule`, `script_schedule`, `tracked_checks` |
| no new clients for a port that accepts none; when to probe it | `withholding`, `probe_schedule` |
| the checks that only keep their last results | `kept_results` |
| **The kernel** | |
| the IPVS table as a value; keeping it as wanted; describing differences | `ipvs_table`, `reconciler`, `drift` |
| timeouts and the sync daemon; firewall marks of groups | `ipvs_settings`, `nftables_marks` |
| clients that stick to a failed server | `failed_servers` |
| **Keywords that keepalived lacks** | |
| announce; fail_open; slow_start; track_virtual_servers | `announcements`, `fail_open`, `slow_start`, `pool_health` |
| the orders of drain and undrain; which servers take new connections | `drain_orders`, `serving` |
"""
