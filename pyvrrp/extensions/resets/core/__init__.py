"""The decisions of `reset_broken_connections`. `extensions.resets` makes the system calls.

Each director lists the TCP connections of its programs to the VIPs, and sends the list to the others. A director that
gets a VIP sends each listed client a tickle: a packet with a wrong sequence number. The client answers with the right
numbers, and the kernel, which does not know the connection, resets it. The old master closes its own ends.

A connection is a `FourTuple`: the addresses and ports of the packets from the client.

- `situation`: what the decisions must know about this director
- `connection_list`: many connections in little memory
- `messages`: the lists, and what each director reports about itself
- `own`: which connections this director lists, and when it closes them
- `others`: the lists of the other directors, and which of their connections are broken
- `pauses`: whether another director was master while this one kept its sockets
- `tickles`: the packets
- `schedule`: when each client gets which tickle
- `machine`: combines them

The connections of pools are records of `wire.ipvs_connections`, which the master has anyway.

- `pools`: whether the real server of a connection gets new ones
- `dead_servers`: when its connections are broken, and when they may be
- `stale_sessions`: the probes with which a server that returns ends the sessions of clients that were reset
- `recount`: the tickles that let a drain count idle connections after a takeover
"""
