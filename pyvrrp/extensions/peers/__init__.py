"""What the directors know of each other. It runs in the supervisor.

| topic | modules |
|---|---|
| exchanging the status; what is sent; what is received | `pair`, `this_director`, `other_directors` |
| virtual servers that a director cannot serve; those that only the master has lost | `unusable_pools`, `lost_pools` |
| ports that are closed on one director | `port_watch` |
| a gateway that forwards on one director only | `gateway_watch` |
"""
