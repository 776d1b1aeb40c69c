"""What the daemon and the commands share: the status, its formats, and the rules that both use to judge it.

| topic | modules |
|---|---|
| **The status** | |
| its classes; those for the daemon itself, and for dead real servers | `status`, `daemon_snapshot`, `reset_servers` |
| the classes for other directors, and whether one would take over | `others` |
| dataclasses to JSON and back; times of day in that JSON | `codec`, `json_times` |
| the protocol and client of the control socket; finding the daemon | `control`, `selection` |
| **pyvrrp show** | |
| the whole output; tables for 80 columns | `views`, `layout` |
| its first sentences; those about VIPs and about pools | `summary`, `summary_vrrp`, `summary_lvs` |
| the checks that only keep their last results | `kept_results` |
| the rule for OK, warning and critical | `verdicts` |
| the tables of instances and of virtual servers | `view_vrrp`, `view_lvs` |
| the tables of BFD sessions and of announced addresses | `view_bfd`, `view_announcements` |
| the state of `track_virtual_servers` in words | `pool_tracker` |
| **Other formats** | |
| keepalived's dump files | `dumps` |
| the names of an instance's counters there, in metrics and in SNMP | `counter_names` |
| **History** | |
| reading stored events; the last state changes of other directors | `events`, `known_directors` |
| who had which VIPs when; outages of pools; drawing both in the terminal | `timeline`, `outages`, `view_timeline` |
| **Failovers** | |
| networks that all directors have lost; scripts that only choose a director | `lost_networks`, `role_scripts` |
| the sentences about a gateway that does not forward | `summary_forwarding` |
| the result of pyvrrp failover and of its test | `failover_report` |
| what pyvrrp drain and undrain learn about a real server | `server_report` |
| the drain that a restart would end; a new Python that needs a restart | `restart_obstacle`, `replaced_python` |
"""
