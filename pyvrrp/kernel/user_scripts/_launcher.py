"""Launches the process of a script starter (`starter`), with the settings that its scripts inherit."""

from __future__ import annotations

import marshal
import os
import signal
import socket
import sys
from contextlib import suppress
from functools import partial
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel.process.child import fork, given_up
from pyvrrp.kernel.process.process_settings import restore_nice
from pyvrrp.kernel.process.rights import use_permitted_capabilities
from pyvrrp.kernel.process.system import has_raised_open_files, restore_open_files
from pyvrrp.kernel.user_scripts import starter
from pyvrrp.kernel.user_scripts.starter import LISTENER_FD, PACKET_MAX

_PROGRAM: Final = f"import marshal, os; exec(marshal.loads(os.read({LISTENER_FD}, {PACKET_MAX})))"
"""The starter reads its code from its socket."""


def launch_starter(*, is_small: bool) -> socket.socket:
    """Start the script starter, and return the socket through which clients connect. Raises OSError.

    `is_small`: it is a new interpreter. Otherwise it is a fork, which starts sooner and needs no file.
    """
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    try:
        with theirs:
            if is_small:
                ours.send(marshal.dumps(starter.CODE), socket.MSG_DONTWAIT)
            given_up.add(fork(partial(_run_starter, theirs.fileno(), is_small), [theirs.fileno()]))
    except BaseException:
        ours.close()
        raise
    return ours


def _run_starter(listener: int, is_small: bool) -> None:
    """Run the script starter. The child process calls this."""
    signal.pthread_sigmask(signal.SIG_SETMASK, signal.valid_signals())
    os.dup2(listener, LISTENER_FD)
    os.set_inheritable(LISTENER_FD, True)
    null = os.open(os.devnull, os.O_RDWR)
    for number in (0, 1, 2):
        os.dup2(null, number)
    if has_raised_open_files():
        restore_open_files()
    restore_nice()
    if is_small:
        starter.restore_locale()
        with suppress(OSError):  # if the installation was removed, this fork is the starter
            os.execv(sys.executable, [sys.executable, "-P", "-S", "-c", _PROGRAM, "pyvrrp.kernel.starter"])
        os.read(LISTENER_FD, PACKET_MAX)
    with suppress(KernelError):  # a worker has dropped those that change the user
        use_permitted_capabilities()
    starter.main()
