"""The planned handover of the VIPs. Its test is in `extensions.failover_test`.

- `command`: `pyvrrp failover` and `pyvrrp resume`
- `drain_command`: both with `--drain`; the drain then continues in `extensions.director_drain`
- `drain_timeout`: a drain at a stop and before a preemption
- `handover`: runs `pyvrrp failover` between the probes of the new master, and returns from one that serves no client
- `port_probe`: finds out whether the new master refuses all ports
- `gateway_probe`: finds out whether a gateway forwards. Like the test, it uses `forwarding`, `new_master`
  and `way_back`
- `auto_resume`: ends the maintenance if only this director can serve
- `last_resort`: hands over again after this director has been master as a last resort

`cli.failover` and `cli.failover_drain` print the results. `tools.diagnosis.configuration.failover` has what `doctor`
says about a future failover.
"""
