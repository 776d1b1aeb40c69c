"""The keyword `drain_timeout`: the supervisor begins a drain (`daemon.drain`) without a command.

- `stop`: a master drains before the daemon stops
- `preemption`: a backup drains the master before its first preemption
- `decisions`: what both decide, as functions of snapshots
- `flags`: what both set in the configuration of the VRRP worker
- `groups`: which instances drain together
"""
