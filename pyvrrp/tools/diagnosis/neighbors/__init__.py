"""Examinations of the network: other masters and clusters, the gateway, and whether the VIPs answer."""
