"""``pyvrrp install``: writes the files that the system needs beside the program, and takes the name keepalived.

- `command`: decides what to write or remove, and prints the result
- `system_files`: the files and their paths. The builds of the packages and doctor use it too
- `installed`: writes and removes files, and keeps the record of them
- `diversions`: lets dpkg keep the files of the package keepalived under other names
- `drop_ins`: keeps the drop-ins of the service in effect under both names
- `unit_rename`: moves a running daemon and the start at boot to the other name

This file imports nothing, because the packages are built without the Python packages of pyvrrp.
"""
