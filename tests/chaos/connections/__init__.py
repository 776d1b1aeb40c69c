"""Random histories of a pair with `keep_connections`, with real IPVS and real clients.

| module | content |
|---|---|
| `histories` | the steps that a seed generates |
| `settings` | the pools, and the configuration of a history |
| `site` | the machines, and what their kernels show |
| `clients` | the clients, and the server that each of them must keep |
| `pair` | plays the steps, and checks each takeover |
"""
