"""``pyvrrp install``: writes the files that the system needs beside the program, and takes the name keepalived.

This file imports nothing, because the packages are built without the Python packages of pyvrrp.

| topic | modules |
|---|---|
| deciding what to write or remove; printing the result | `command`, `report` |
| the files and their paths, also for the builds of the packages and for doctor | `system_files` |
| writing and removing files, with a record of them | `installed` |
| **The name keepalived** | |
| the files that this system needs for it | `name` |
| letting dpkg keep the files of the package keepalived under other names | `diversions` |
| keeping the drop-ins of the service in effect under both names | `drop_ins` |
| letting pyvrrpd run under a unit or with drop-ins that were written for keepalived | `other_unit` |
| moving a running daemon and the start at boot to the other name | `unit_rename` |
"""
