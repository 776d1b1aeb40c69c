"""The status page: the tables of `pyvrrp show` as HTML, with the last events."""
