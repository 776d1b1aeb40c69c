"""Answers what kind of site this is. The daemon and the commands ask here, so that they give the same answers.

| question | module | helpers |
|---|---|---|
| What is known about a program with this name? | `programs` | |
| Which ports does it serve? | `ports` | `tracked_programs`; `vips` has the list of VIPs to test |
| Would a port be closed here after a takeover? | `port_comparison` | `program_settings` |
| Is it a gateway? | `gateways` | `nat_sides` finds the instances that a NAT pool needs together |
| Does it store data? | `stores` | |
| What does a takeover start? | `master_actions` | `script_texts` reads the user's scripts |
| How long does a takeover take? | `down_timer` | |
| Which IPv6 VIPs could it not add? | `disabled_ipv6` | |
"""
