"""Generates pools, and compares what `pyvrrp doctor` reports with what real clients get.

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
