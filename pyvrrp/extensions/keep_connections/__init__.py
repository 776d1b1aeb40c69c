"""The helper that has the link between the directors (`keep_connections`), and runs all features that use it.

`follower` is the supervisor's side, which also passes each message to its listener. `program` is the helper. This file
imports neither, so each process loads only its side.
"""
