"""What `pyvrrp failover` does besides the plain handover, which is in `commands.failover`.

drain         `failover --drain` and `resume --drain`; the drain then continues in `daemon.drain`
last_resort   hands over again after this director has been master as a last resort
testing       --test, which uses the next seven
ports         asks the ports of the VIPs
gateway       asks the default gateway where it sends the VIPs
forwarding    asks whether the new master of a gateway forwards
units         waits for the units of `run_unit` on the new master
new_master    what that director reports about itself
checks        --check; `tools.failover_client` runs the command
verdicts      decides whether a test has passed; `observe.failover_report` is the result

`cli.failover`, `cli.failover_drain` and `cli.failover_report` print the results. `tools.diagnosis.failover` has what
`doctor` says about a future failover.
"""
