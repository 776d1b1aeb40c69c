from __future__ import annotations

import errno
import socket
import subprocess
import sys

import pytest

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.errors import kernel_error, translated


@pytest.mark.parametrize(
    ("number", "fault"),
    [
        (errno.ENOENT, KernelFault.ABSENT),
        (errno.EADDRNOTAVAIL, KernelFault.ABSENT),
        (errno.EEXIST, KernelFault.PRESENT),
        (errno.EPERM, KernelFault.DENIED),
        (errno.EOPNOTSUPP, KernelFault.UNSUPPORTED),
        (errno.EINVAL, KernelFault.OTHER),
    ],
)
def test_faults(number: int, fault: KernelFault) -> None:
    error = kernel_error(number, "do it")
    assert (error.errno, error.operation, error.fault) == (number, "do it", fault)


def test_the_text_has_the_operation_the_cause_and_the_cure() -> None:
    assert str(kernel_error(errno.EINVAL, "add X", "ipv4: Y")) == "cannot add X: Invalid argument (ipv4: Y)"
    assert "CAP_NET_ADMIN" in str(kernel_error(errno.EPERM, "add X"))


def test_only_a_missing_privilege_gets_the_advice_to_be_root() -> None:
    assert "root" not in str(kernel_error(errno.EACCES, "add X", "IPv6 is disabled on this device"))


def test_translated() -> None:
    with pytest.raises(KernelError, match="open it: Permission denied"), translated("open it"):
        raise PermissionError(errno.EACCES, "whatever")
    with pytest.raises(KernelError, match=r"open it: (no interface with|No such device)"), translated("open it"):
        socket.if_nametoindex("no-such-device")
    with pytest.raises(LookupError), translated("open it"):
        raise LookupError


def test_a_refusal_is_explained_in_a_process_that_can_import_nothing() -> None:
    """The user nobody cannot read a Python in the home directory of root."""
    program = "import sys, pyvrrp.kernel.errors as e; sys.meta_path.clear(); print(e.kernel_error(1, 'add'))"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=100)
    assert "NET_ADMIN" in done.stdout, done.stderr
