"""``pyvrrp init``: writes a first configuration, for up to five directors.

| topic | modules |
|---|---|
| writes the files; checks the options, and asks for missing ones | `command`, `options` |
| the configuration of each director | `pair` |
| --server: the virtual servers; what is known about the service behind a port | `pool`, `ports` |
| --server: which ports form one pool | `port_groups` |
| --service: the tracker for a service that runs on each director; where Patroni's API listens | `service`, `patroni` |
| the notes and the next steps that it prints | `steps` |
"""
