"""The link between the directors.

- `link_sockets`: its sockets
- `director_link`: who may use it, and its frames
- `messages`: the messages that it carries besides the connections
- `helper_settings`: what the supervisor tells the helper
- `supervisor_reports`: what the helper reports
"""
