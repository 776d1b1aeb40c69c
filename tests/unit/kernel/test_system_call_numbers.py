"""What remains of the script starter of version 0.2.0."""

from __future__ import annotations

import ctypes
from functools import partial

import pytest

from pyvrrp.kernel.starter import id_syscalls


@pytest.mark.parametrize(
    ("machine", "bits", "name"),
    [
        *((name, 64, name) for name in ("x86_64", "aarch64", "riscv64", "ppc64le", "s390x")),
        *(("i686", 32, "x86"), ("x86_64", 32, "x86"), ("armv7l", 32, "arm"), ("aarch64", 32, "arm")),
        *(("ppc", 32, "ppc"), ("mips", 32, "mipsel"), ("mips64", 64, "mipsel64")),
    ],
)
def test_the_numbers_of_system_calls_are_those_of_libseccomp(machine: str, bits: int, name: str) -> None:
    try:
        library = ctypes.CDLL("libseccomp.so.2")
    except OSError:
        pytest.skip("libseccomp is not installed")
    number = partial(library.seccomp_syscall_resolve_name_arch, library.seccomp_arch_resolve_name(name.encode()))
    calls = (b"setgroups", b"setresgid", b"setresuid")
    # Where there is a variant for ids of 32 bits, the plain call has 16.
    wanted = tuple(number(call + b"32") if number(call + b"32") > 0 else number(call) for call in calls)
    assert id_syscalls(machine, bits) == wanted
