"""``pyvrrp doctor`` and ``pyvrrp check``: find what keeps clients from being served, or prevents a failover.

An examination is a function that gets a `Case`, which has the facts, and yields findings. A finding is a
`ConfigProblem`. CONTRIBUTING.md says how to add one.

| topic | modules |
|---|---|
| **Commands** | |
| pyvrrp doctor, with the list of its examinations; the names of its checks | `doctor`, `check_names` |
| pyvrrp check; the list of the examinations that both commands run | `check`, `examinations` |
| pyvrrp config | `effective` |
| **Facts** | |
| a configuration with its host; the host as data | `case`, `facts` |
| reading devices, routes and sysctls, for both commands | `own_network` |
| reading all other facts, for doctor; the files of network managers and of sysctl | `gather`, `managers` |
| whether firewall rules drop a packet; reading the rules | `firewall`, `iptables_rules`, `nft_rules` |
| which rule drops it, and for whom; the commands that open a firewall | `drops`, `firewall_commands` |
| ports that are closed on all present interfaces | `closed_interfaces` |
| the addresses and ports of pools; their packets; their real clients | `frontends`, `pool_packets`, `pool_traffic` |
| **Examinations of the file, for both commands** | |
| VIPs and other addresses; unused definitions | `addresses`, `definitions` |
| bridge ports and source addresses that do not fit this machine | `machine` |
| settings that prevent a failover; checks that only a master can pass | `failover`, `master_only` |
| settings with which drain_timeout cannot work | `drain_timeout` |
| a slow takeover; takeovers during short gaps (only for doctor) | `down_timer` |
| scripts; exit statuses that say nothing | `scripts`, `statuses` |
| checks of `pyvrrp init` for a database that must be replaced | `unsafe_database_checks` |
| virtual servers; the routes to real servers; master-only pools | `virtual_servers`, `routes`, `master_pools` |
| `ops` with NAT; the service of an ipvsadm command | `pool_udp`, `ipvsadm_commands` |
| hashing schedulers that refuse clients; a slow track_virtual_servers | `server_failures` |
| expire_nodest_conn and expire_quiescent_template (partly only for doctor) | `expiry_sysctls` |
| **Examinations of the machine, for doctor** | |
| interfaces and their addresses; the prefix lengths of VIPs | `director`, `prefix_lengths` |
| bonds and bridges below them | `cables` |
| the service of pyvrrpd, other programs and the clock; sysctls that a reboot loses | `programs`, `saved_settings` |
| capabilities and sysctls that a container or service withholds | `rights` |
| signing keys that all users can read | `readable_keys` |
| what the firewall must accept; the daemon's own rules | `openings`, `own_rules` |
| forward rules that name the parent of a VMAC device | `vmac_rules` |
| a service on the director, such as HAProxy; its ports in the firewall | `local_services`, `service_firewall` |
| whether the check of `pyvrrp init` can ask a database | `database_logins` |
| tracked processes in other containers | `tracked_containers` |
| services that a shutdown stops before their drain | `stop_order` |
| the routes of answers to clients | `client_routes` |
| IPVS and forwarding; doctor --real-server | `load_balancing`, `real_server`, `real_server_ports`, `arp_rules` |
| a gateway that does not forward | `forwarding` |
| the hash table of IPVS, and its limit for connections | `ipvs_buckets` |
| missing firewall marks; stateful firewalls and source NAT; FTP | `pool_marks`, `pool_nat`, `pool_ftp` |
| HTTP_GET and SSL_GET before the start; the reasons of failed ones | `web_checks` |
| real servers with DR or TUN that do not serve the VIP | `pool_servers` |
| dhcp_address; the API of a cloud | `internet`, `dhcp_clients`, `clouds` |
| **Examinations of the daemon and the network, for doctor** | |
| the status of the running daemon; weights that are too small | `running`, `weights` |
| other masters, and other machines that have our addresses | `network` |
| a `track_gateway` that is missing, or cannot act | `tracked_gateway` |
| where the default gateway sends the VIPs; `arp_announce` for `use_vmac` | `gateway` |
| other clusters that use our virtual router ID | `other_clusters` |
| where advertisements were last seen; unicast addresses of another interface (also for check) | `lost_adverts` |
| connecting to the VIPs; connecting to the real servers | `asking`, `answers` |
| **Findings and output** | |
| creating a finding with its command; joining a symptom and its cause | `finding`, `causes` |
| the rule for guesses and observations, which all findings pass | `evidence` |
| which problems of check are only notices for doctor | `severity` |
| the output of check as text, and as SARIF | `compiler_format`, `sarif` |
"""
