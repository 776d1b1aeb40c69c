"""What `pyvrrp.kernel.starter` had up to version 0.2.0."""

from __future__ import annotations


def id_syscalls(machine: str, bits: int) -> tuple[int, int, int] | None:
    """The numbers of setgroups, setresgid and setresuid. `machine`: as in uname(2). `bits`: of this program."""
    if machine.startswith("ppc"):
        return 81, 169, 164
    if machine.startswith("mips"):
        return (5114, 5117, 5115) if bits == 64 else (4081, 4190, 4185)
    if machine.startswith("s390") or (bits == 32 and machine.startswith(("arm", "aarch64", "i", "x86"))):
        return 206, 210, 208
    if machine == "x86_64":
        return 116, 119, 117
    return (159, 149, 147) if machine.startswith(("aarch64", "riscv", "loongarch")) else None
