"""Tells waiting clients about a takeover or a dead real server (`reset_broken_connections`). `core` decides.

Without the keyword, only a director that copies the connections of IPVS loads a part of it, for the count of a drain.

- `settings`: what the supervisor tells the helper
- `weightless`: the supervisor's list of the real servers whose weight 0 means more than that they are withheld
- `runner`: the helper's task, which lists the sockets, exchanges the messages, and closes sockets
- `pool_runner`: the master's task for the connections of pools
- `problems`: the errors of both tasks
- `sender`: sends the tickles, and lets the answers pass the firewall
"""
