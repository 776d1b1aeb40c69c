"""Tells waiting clients about a takeover (`reset_broken_connections`). `core` decides.

Only a configuration with the keyword loads it.

- `settings`: what the supervisor tells the helper
- `runner`: the helper's task, which lists the sockets, exchanges the messages, and closes sockets
- `sender`: sends the tickles, and lets the answers pass the firewall
"""
