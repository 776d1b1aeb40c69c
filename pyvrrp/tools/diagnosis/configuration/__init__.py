"""Examinations of the file: addresses, scripts, weights, and settings that prevent a failover."""
