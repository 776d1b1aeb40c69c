"""Keeps the workers running, and their configuration current. All of it runs in the main process.

| topic | modules |
|---|---|
| **The configuration** | |
| reading it; the names of its VMAC devices on this machine | `configuration`, `device_names` |
| the rights that it needs, and that a container or service withholds | `missing_rights` |
| reloads and other changes while the daemon runs; the work that waits for them | `reload`, `jobs` |
| the names of instances and groups in commands | `command_names` |
| **The processes** | |
| starting, replacing and stopping workers and helpers (it has an index of its own) | `processes` |
| the interface of optional parts; the base of helpers that follow the states of instances | `part`, `state_follower` |
| **Reports** | |
| the status for pyvrrp show; storing events for pyvrrp events | `status`, `events` |
| notifications to systemd; what systemd does after a stop | `systemd`, `service_unit` |
"""
