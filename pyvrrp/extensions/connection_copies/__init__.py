"""Copies the open connections of the master to its backups. It runs in the helper of `keep_connections`.

| topic | modules |
|---|---|
| which connections can continue on another director | `moving` |
| the master; what it sends to one backup | `master`, `feed` |
| how the master follows IPVS; the open connections that it knows | `ipvs_tracker`, `open_connections` |
| polling the table of IPVS | `ipvs_polls` |
| the reports of the kernel's sync daemon; the socket that reads them | `ipvs_reports`, `ipvs_stream` |
| the backup; its persistence templates; the entries of VIPs that it holds | `backup`, `templates`, `held_vips` |
| binding copies to their real servers; the pools that this needs | `binding`, `binding_pools` |
"""
