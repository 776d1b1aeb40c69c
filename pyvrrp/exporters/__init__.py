"""The status of the daemon in the formats of other programs.

| topic | modules |
|---|---|
| metrics for Prometheus, and the status page | `web` |
| the SNMP agent, with the MIBs | `snmp` |
| the objects and signals on D-Bus | `dbus` |
"""
