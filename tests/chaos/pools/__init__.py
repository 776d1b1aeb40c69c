"""Generates pools, and compares what `pyvrrp doctor` reports with what real clients get.

A pool has NAT, source NAT, DR or TUN. The directors may also have a banned client, a pool for one interface, NOTRACK,
or NAT rules for containers. An excluded client must stay locked out after the commands of `doctor`. This needs the
installed user-mode kernel, which has iptables. A second run with the same `--results` skips the setups that were right.

| module | job |
|---|---|
| `setups` | the dimensions, the addresses and the configuration |
| `steps` | the commands that prepare each machine, of which a setup may leave one out |
| `examples` | setups from the manual |
| `site`, `daemons` | the machines, and the daemons on them |
| `traffic` | the clients and the servers |
| `verdicts` | the four assertions |
| `results` | the verdicts, and their file |
| `guest` | a kernel with IPVS and iptables |
"""
