"""Random histories of a pair with `keep_connections`, with real IPVS and real clients.

Clients come and go, servers fail, and directors reload, restart, stop and lose power. Each history ends with a
takeover: connections must continue, persistent clients must keep their server, ended connections must not count as
active, and the log must have no false warning. Five seeds share one pair, and take three minutes of CPU time. A second
run with the same `--results` skips the seeds that have passed.

| module | content |
|---|---|
| `histories` | the steps that a seed generates |
| `settings` | the pools, and the configuration of a history |
| `site` | the machines, and what their kernels show |
| `clients` | the clients, and the server that each of them must keep |
| `pair` | plays the steps, and checks each takeover |
"""
