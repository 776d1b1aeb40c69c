"""What keepalived lacks, with one folder for each feature. The workers import none of them.

A folder imports only those in the rows below its own.

| topic | modules |
|---|---|
| **Planned handovers** | |
| pyvrrp failover --test | `failover_test` |
| pyvrrp failover and resume; drain_timeout | `failover` |
| **The connection to the supervisor** | |
| what a command needs of it | `running_daemon` |
| the list of optional parts, which run if the configuration needs them | `services` |
| **Features** | |
| pyvrrp drain, undrain and server; share_drains | `real_servers` |
| the keywords cloud and run_unit; detecting a split brain | `cloud`, `run_unit`, `split_brain` |
| the helper process that has the link between the directors, and runs the features below | `keep_connections` |
| **Features that use the link** | |
| keeping open connections during pyvrrp failover --drain | `director_drain` |
| reset_broken_connections; dhcp_address | `resets`, `dhcp` |
| the ports and the stored data of programs on the directors | `local_services` |
| copying connections to the backups; the status of other directors | `connection_copies`, `peers` |
| the link itself | `link` |
"""
