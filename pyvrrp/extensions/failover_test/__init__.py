"""`pyvrrp failover --test`. `observe.failover_report` is its result, and `cli.failover_report` prints that.

| topic | modules |
|---|---|
| the course of a test; whether it has passed | `testing`, `verdicts` |
| asking the default gateway where it sends the VIPs | `gateway` |
| waiting for the new master's units of run_unit | `units` |
| --check, whose command the client runs | `checks` |
"""
