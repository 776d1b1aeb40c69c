"""Shares the drains of real servers between directors (`share_drains`).

The messages use the connection of `keep_connections`. `core.lvs.drain_orders` makes the decisions.

exchange        saves, publishes and applies the orders
formats         the orders in messages and in overrides.json
confirmations   which directors have received the orders of a command
queries         asks the master about a real server, for `--wait` and `--unless-last` on a backup
"""
