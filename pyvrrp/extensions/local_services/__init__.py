"""Asks the directors about their own programs, before a failover test or a drain.

- `port_survey`: asks the ports of the VIPs
- `port_questions`: does that for another director
- `stored_data`: refuses a test or a drain in front of a program that stores data
"""
