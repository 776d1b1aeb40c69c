"""What the processes of the daemon share.

| topic | modules |
|---|---|
| **Each process** | |
| the options from the command line; the log | `options`, `log` |
| signals; exit statuses | `signals`, `exit_status` |
| pid files and the state directory; keepalived's dump files | `files`, `dump_files` |
| its privileges; those of a short-lived child | `process_settings`, `unprivileged` |
| **Starting one** | |
| what each kind of process is, and its timeouts | `traits` |
| how to start one, and from which files; importing modules later | `spawn`, `own_program`, `late_imports` |
| the interface of a worker's role; what a helper runs | `role`, `helper_process` |
| who starts their scripts | `script_starter` |
| **Between them** | |
| the messages; the channel that carries them | `messages`, `channel` |
| how a large configuration and a large snapshot are sent | `compact_pickle`, `snapshot_text` |
| how the states of BFD sessions reach the other workers | `session_lines` |
| **Other directors** | |
| when another director takes over from a silent worker; waiting for its answers | `takeover_time`, `waiting` |
"""
