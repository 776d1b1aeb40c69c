"""The keyword `drain_timeout`: the supervisor begins a drain (`extensions.director_drain`) without a command.

- `stop`: a master drains before the daemon stops
- `preemption`: a backup drains the master before its first preemption
- `restart`: a restart with `keep_state_on_restart` waits for running drains
- `decisions`: what the first two decide, as functions of snapshots
- `groups`: which instances drain together

`supervision.reload.drain_flags` has what they set in the configuration of the VRRP worker.
"""
