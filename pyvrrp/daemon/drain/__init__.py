"""Lets open connections survive a planned handover (`pyvrrp failover --drain`). `core.drain` decides.

It runs in the supervisor, and is imported at the first drain.

- `drains`: runs the state machines, and exchanges their messages
- `survey`: reads the devices, ports and connections of this machine
- `changes`: changes the kernel
"""
