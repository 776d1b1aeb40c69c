"""The command lines. This file runs before the slow imports of each program.

| topic | modules |
|---|---|
| **The two programs** | |
| the command line of pyvrrpd, which is that of keepalived | `compat` |
| the start of pyvrrp; its parser and help pages; the completion of names | `entry`, `parser`, `complete` |
| the commands that use a running daemon; the others; what they share | `main`, `tool_commands`, `options` |
| **Talking to a daemon** | |
| a limit for the whole time of a request | `deadline` |
| refusing to change a daemon that is too old | `supported_daemon` |
| running a command in it; replacing its program; messages and errors | `daemon_commands`, `new_program`, `output` |
| **Commands that read** | |
| show; the exit statuses of status; its option --plugin | `show`, `state_status`, `plugin` |
| events; lvs diff; record | `events`, `lvs`, `record` |
| **Commands that change the daemon** | |
| reload; its options --plan FILE and --wait; restart | `reload`, `file_plan`, `reload_wait`, `restart` |
| failover and resume; their option --drain; their results | `failover`, `failover_drain`, `failover_report` |
| server; drain and undrain; the option --unless-last | `server`, `drain`, `unless_last` |
| their option --wait; slow starts; asking the daemon | `server_waits`, `slow_start_wait`, `server_reader` |
"""

import signal
import sys

_PROGRAM = sys.argv[0].rpartition("/")[2] if sys.argv else ""

blocked_signals: set[int] = set()
"""The requests and real-time signals that this file has blocked, because they would end a daemon that starts."""
if _PROGRAM in ("pyvrrpd", "keepalived"):
    blocked_signals = {signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, *range(signal.SIGRTMIN, signal.SIGRTMAX + 1)}
    blocked_signals -= signal.pthread_sigmask(signal.SIG_BLOCK, blocked_signals)


def unblock_signals() -> None:
    """Let the signals work as usual in a program that does not become the daemon."""
    signal.pthread_sigmask(signal.SIG_UNBLOCK, blocked_signals)


def shown_command_line() -> tuple[str, ...]:
    """What ps shows under the name keepalived. Monitoring looks for keepalived's path, not for that of our service."""
    from pyvrrp.program_paths import KEEPALIVED, RENAMED_PROGRAM

    program = KEEPALIVED if sys.argv[0] == RENAMED_PROGRAM else sys.argv[0]
    return (program, *sys.argv[1:])


if _PROGRAM == "keepalived":
    # Scripts look for the name soon after the start (pidof keepalived). The other modules take most of the start.
    from contextlib import suppress

    from pyvrrp.kernel.process.process_title import set_command_line

    with suppress(OSError):  # /proc is missing
        set_command_line(shown_command_line())
