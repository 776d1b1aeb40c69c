"""`pyvrrp failover --test`. `observe.failover_report` is its result, and `cli.failover_report` prints that.

| topic | modules |
|---|---|
| the course of a test; whether it has passed | `testing`, `verdicts` |
| asking the default gateway where it sends the VIPs | `gateway` |
| asking whether the new master of a gateway forwards | `forwarding` |
| what the new master reports about itself; waiting for its units of run_unit | `new_master`, `units` |
| --check, whose command the client runs | `checks` |
"""
