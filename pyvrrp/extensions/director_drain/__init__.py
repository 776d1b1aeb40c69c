"""Lets open connections survive a planned handover (`pyvrrp failover --drain`). `core.drain` decides.

It runs in the supervisor, and is imported at the first drain.

- `drains`: runs the state machines, and exchanges their messages
- `records`: keeps one record for each drain, and what it needs in the kernel
- `network`: reads the devices and addresses
- `survey`: checks the configuration, and finds the ports and segments for the offer
- `clients`: counts and resets connections, and finds those that cannot be kept
- `replies`: finds the routes of the replies to clients
- `probes`: tests the path from the new master to the old one
- `deprecation`: keeps local programs from connecting from IPv6 VIPs
- `requirements`: says what a director needs if its kernel refuses to forward

`kernel.routes.drain_changes` changes the kernel.
"""
