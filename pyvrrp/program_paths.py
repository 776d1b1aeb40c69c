"""The paths of the daemon under the name keepalived. Its start needs them before it imports anything else."""

KEEPALIVED = "/usr/sbin/keepalived"
RENAMED_PROGRAM = "/usr/local/libexec/pyvrrp/keepalived"
"""The link to pyvrrpd that the service starts under the name keepalived. No package or build of keepalived has it."""
