"""The probes: they ask the network who has an address, and whether clients reach it.

| question | modules |
|---|---|
| Does a VIP answer a client: ARP or neighbor discovery, TCP, DNS? | `vips`; arguments and results in `answers` |
| The same with the sockets of health checks; with frames, as root | `sockets`; `direct` |
| Does each real server with DR or TUN answer for the VIP? | `real_servers` |
| Where does the default gateway send the packets for a VIP? | `gateway_pings`; verdicts, without I/O, in `deliveries` |
| Does the gateway of such a server forward its answers? | `own_gateway` |
| Does the master forward? | `next_hop` |
| Which other machines have our VIPs (split brain)? | `neighborhood`, `places`, `quiet_network` |
| Who answers for the router and for a VIP (`track_gateway`)? | `holders` |
| How does a gateway that ignores gratuitous ARP learn the master? | `claims` |
| Has a request of another program stayed on this machine? | `local` |
| When may a question be sent, if the configuration limits ARP? | `pacing`; with asyncio, `turns` |

With frames, the routes, caches and IPVS table of this machine do not matter.

The program on the server sees a TCP connection only with `thorough`. Never use that periodically: MariaDB
and MySQL block a host that often connects without logging in.
"""
