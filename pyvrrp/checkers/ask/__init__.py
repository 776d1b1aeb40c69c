"""Asks VIPs as a client does: ARP or neighbor discovery, a TCP connection to each port, a DNS query for UDP port 53.

`vips.ask` does it, and `answers` has its arguments and results. It uses the sockets of health checks (`sockets`). Root
first asks a neighbor with frames (`direct`), so that the routes, caches and IPVS table of this machine do not matter.
All that causes ARP or neighbor discovery waits for its turn (`turns`), if the configuration limits these packets.

The program on the server sees a TCP connection only with `thorough`. Never use that periodically: MariaDB
and MySQL block a host that often connects without logging in.

`gateway` finds out where the default gateway sends the packets for a VIP, and `deliveries` has its results.
`local` notices requests of other programs that do not leave this machine.
"""
