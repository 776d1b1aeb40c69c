"""Faults of real directors, compared with keepalived (README.md). Commands, not tests: see `__main__`."""
