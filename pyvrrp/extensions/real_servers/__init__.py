"""The commands for real servers. `core.lvs.drain_orders` makes the decisions about drains.

drain_command        `pyvrrp drain` and `pyvrrp undrain`
server_command       `pyvrrp server`
lookup               finds the real servers that a command names
new_servers          finds the virtual servers, the ports and the weights for `pyvrrp server add`
saved_servers        writes the file of `pyvrrp server --save`
drains               reads and saves which of them are drained
pools                reads the health of the pools, and says how one fares without a server
ftp_sessions         says whether weight 0 breaks the transfers of FTP sessions
orders               turns a command into orders, and puts them into effect
last_server          refuses to take the last server of a pool, and waits for the first check of a new one
unless_last          keeps the last server of a pool from a `drain`, on a master and on a backup
report               reports the clients and the checks of a server, for `--wait`
marked_connections   counts the connections that IPVS does not count after a takeover
shared_drains        shares the drains between directors (`share_drains`)

`extensions.director_drain` is the other kind of drain: that of a director during a failover.
"""
