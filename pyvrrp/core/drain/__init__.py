"""Decides how open connections survive a planned handover (`pyvrrp failover --drain`).

`extensions.director_drain` does it.

The old master keeps the VIPs on lo, and answers its clients directly. The new master serves new connections, and
forwards the packets of all others to the old one.

- `messages`: what the two directors send each other
- `machines`: the state machine of each director
- `successor`: for which backups the old master waits, and with which one it continues
- `accounting`: how many connections are open, have ended, or are lost
- `routes`: which routes the old master loses
- `ports`: which ports are forwarded
- `rules`: the nftables tables
"""
