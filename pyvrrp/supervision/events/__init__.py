"""The events of the daemon, for `pyvrrp events`."""
