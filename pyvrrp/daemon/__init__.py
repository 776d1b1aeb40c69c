"""The daemon: a supervisor, the workers for VRRP, health checks and BFD, and the helpers beside them.

| topic | modules |
|---|---|
| **The main process, in the order of a start** | |
| the options from the command line | `options` |
| the entry point, which forks the first workers before the slow imports | `start` |
| going into the background, and reporting the result of the start to the caller | `launch` |
| preparing the configuration, the network namespace, the pid file and the log | `main_process` |
| the event loop, which starts and stops all parts and runs until the daemon ends | `supervisor` |
| the phases of a stop | `shutdown` |
| **Work of the supervisor** | |
| reading the configuration; the names of its VMAC devices on this machine | `configuration`, `device_names` |
| the rights that the configuration needs, and that a container or service withholds | `missing_rights` |
| reloads and other changes of the running configuration | `reload` |
| starting, replacing and stopping workers and helpers (it has an index of its own) | `processes` |
| the control socket; its commands; the status for pyvrrp show | `control`, `commands`, `status` |
| the drains of real servers, also those that directors share | `real_servers` |
| the options of pyvrrp failover, such as --test | `failover` |
| the drain of a director: keeping open connections during pyvrrp failover --drain | `drain` |
| the same at a stop and after a start | `drain_timeout` |
| waiting for the answers of other directors | `waiting` |
| storing events for pyvrrp events | `events` |
| startup_script and shutdown_script | `startup_scripts` |
| notifications to systemd; what systemd does after a stop | `systemd`, `service_unit` |
| detecting a split brain; the child process that searches for one | `conflicts`, `neighborhood` |
| VIPs that are on a backup, or missing on the master | `stray_addresses` |
| when another director takes over from a silent worker | `takeover_time` |
| **Workers** | |
| the program of each worker; the interface of its role | `worker`, `role` |
| the three roles | `vrrp`, `checkers`, `bfd` |
| a worker's notify scripts, FIFOs and mail; its nftables tables | `notifications`, `nft_tables` |
| restarting lvs_sync_daemon on a device that was created again | `sync_device` |
| **Optional parts, which run if the configuration needs them** | |
| the list of these parts; their interface | `services`, `part` |
| the base of helpers that follow the states of instances | `state_follower` |
| the keywords cloud, keep_connections and run_unit | `cloud`, `connections`, `units` |
| metrics and the status page; SNMP; D-Bus | `web`, `snmp`, `dbus` |
| keepalived's dump files | `dump_files` |
| **Used by all processes** | |
| the log; pid files and the state directory | `log`, `files` |
| signals; exit statuses | `signals`, `exit_status` |
"""
