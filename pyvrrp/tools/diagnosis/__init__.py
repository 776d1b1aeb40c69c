"""``pyvrrp doctor`` and ``pyvrrp check``: find what keeps clients from being served, or prevents a failover.

All findings are a `ConfigProblem`, and all examinations are functions from a `Case`, which has the facts.

- `facts` describes a host as data. `own_network`, `sockets` and `gather` collect it; `firewall` reads the rules.
- `examinations` lists what both commands find, in the modules that it imports. `check` prints it.
- `director`, `running` and `network` examine more for `doctor`: the machine, its daemon, and other directors.
- `local_services` examines a service on the director, such as HAProxy.
- `own_rules` tries the nftables rules of the daemon in the kernel.
- `asking` asks the VIPs as a client does. `causes` joins a symptom and its cause into one finding.
- `client_routes` follows the answers to clients. `saved_settings` finds sysctls that a reboot loses.
- `load_balancing` also checks a real server.
- `doctor` prints the findings. `severity` says which of `check` are only notices there.
"""
