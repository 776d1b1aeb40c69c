"""IPVS: its table, its connections, and the answers to its clients."""
