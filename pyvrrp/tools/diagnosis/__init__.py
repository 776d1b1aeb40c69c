"""``pyvrrp doctor`` and ``pyvrrp check``: find what keeps clients from being served, or prevents a failover.

An examination is a function that gets a `Case`, which has the facts, and yields findings. A finding is a
`ConfigProblem`. CONTRIBUTING.md says how to add one.

| topic | modules |
|---|---|
| **Commands** | |
| pyvrrp doctor, with the list of its examinations; the names of its checks | `doctor`, `check_names` |
| pyvrrp check; the list of the examinations that both commands run | `check`, `examinations` |
| pyvrrp config | `effective` |
| **What all examinations use** | |
| a configuration with its host; the host as data | `case`, `facts` |
| creating, judging and printing findings | `findings` |
| **Examinations** | |
| the file: addresses, scripts, settings that prevent a failover | `configuration` |
| this machine, and reading its facts; its firewall; a service on it | `host`, `firewalls`, `services` |
| virtual servers, IPVS and real servers | `pools` |
| other masters and clusters, the gateway, connecting to the VIPs | `neighbors` |
| the status of the running daemon | `running` |
"""
