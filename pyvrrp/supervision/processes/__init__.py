"""The life cycle of the daemon's processes: how each starts, is replaced, hands over, and ends.

The supervisor runs workers, which hold VIPs and IPVS tables, and helpers, which talk to other programs and
machines. All live by one rule:

1. A process gets its task, and later each change of it: a worker its configuration, a helper a `Task`.
2. One that has died, hangs, is suspended or lacks privileges is replaced. The next one begins with the same task, and
   with the state that the last one has handed over or sent (`succession`).
3. It leaves things in place only for a successor. Otherwise it removes what it has added, and ends.
4. If it cannot, because it was killed, the others do it: its successor, the supervisor, or the next start. For this,
   what must be undone is saved before it is done.
5. Only the last snapshot of the VRRP worker says where this director is MASTER. If the supervisor takes the addresses
   of a dead worker away, it corrects the snapshot.

| question | module |
|---|---|
| which processes there should be, and what to do after a death | `workers` |
| which process does the work of a role, and who succeeds it | `succession` |
| the phase of a process, and its deadlines | `worker_process` |
| whether a silent VRRP worker causes a split brain | `stall` |
| how the health of pools reaches the VRRP worker | `pool_relay` |
| who removes what dead ones have left | `orphaned_addresses`, `kernel_cleanup`, `release` |
| who renews announced addresses until the checkers worker is ready | `announced_addresses` |
| who ends those that a killed supervisor has left under systemd | `remaining_processes` |
| how another program or daemon continues | `restart`, `former_workers`, `kept_state` |
"""
