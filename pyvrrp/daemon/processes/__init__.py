"""The life of the daemon's processes: how each begins, is replaced, hands over, and ends.

The supervisor runs workers, which hold virtual addresses and IPVS tables, and helpers, which talk to other programs and
machines. All live by one rule:

1. A process gets its task, and later each change of it: a worker its configuration, a helper a `Task`.
2. One that has died, hangs, is suspended or lacks rights is replaced. The next one begins with the same task, and with
   the state that the last one has handed over or sent (`succession`).
3. It leaves things in place only for a successor. Otherwise it removes what it has added, and ends.
4. If it cannot, because it was killed, the others do it: its successor, the supervisor, or the next start. For this,
   what must be undone is written down before it is done.
5. Only the last snapshot of the VRRP worker says where this director is MASTER. If the supervisor takes the addresses
   of a dead worker away, it corrects the snapshot.

| question | module |
|---|---|
| what each kind of process is, and its timeouts | `traits` |
| which processes there should be, and what to do after a death | `workers` |
| which process does the work of a role, and who follows it | `succession` |
| how far a process has come, and when it must answer | `worker_process` |
| whether a silent VRRP worker causes a split brain | `stall` |
| how to start one, and from which files | `spawn`, `own_program` |
| what they say to each other | `messages`, `channel` |
| which rights each has | `process_settings` |
| who starts their scripts | `script_starter` |
| who removes what dead ones have left | `orphaned_addresses`, `kernel_cleanup`, `release` |
| how another program or daemon continues | `restart`, `former_workers`, `former_supervisor`, `kept_state` |

The program of a worker is `daemon.worker`, that of a helper uses `helper_process`.
"""
