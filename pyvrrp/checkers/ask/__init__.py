"""Asks VIPs as a client does: ARP or neighbor discovery, a TCP connection to each port, a DNS query for UDP port 53.

`vips.ask` does it, and `answers` has its arguments and results. It uses the sockets of health checks (`sockets`). Where
this machine's own addresses, routes, neighbor cache or IPVS table would decide the result, it sends frames (`direct`).

Ask only for a command, never periodically: some servers block a host that often connects without logging in.
"""
