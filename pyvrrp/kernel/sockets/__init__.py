"""Our sockets for advertisements, BFD and probes, and the sockets of other programs."""
