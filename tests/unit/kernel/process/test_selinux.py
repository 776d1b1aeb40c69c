"""What messages and `pyvrrp doctor` learn from SELinux. A file and a function stand in for the kernel."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.process import selinux


@pytest.mark.parametrize(
    ("mode", "number", "is_named"),
    [("1", errno.EACCES, True), ("1", errno.EPERM, True), ("1", errno.ENODEV, False), ("0", errno.EACCES, False)],
)
def test_a_refusal_names_an_enforcing_selinux(
    mode: str, number: int, is_named: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "enforce").write_text(mode)
    monkeypatch.setattr(selinux, "_MODE", str(tmp_path / "enforce"))
    text = str(kernel_error(number, "open a socket"))
    assert ("SELinux is enforcing" in text and "ausearch -m avc -ts recent" in text) is is_named


@pytest.mark.parametrize(
    ("kind", "is_confined"),
    [("bin_t", False), ("pyvrrp_exec_t", False), ("lib_t", True), ("admin_home_t", True), ("keepalived_exec_t", True)],
)
def test_which_types_confine_the_service(kind: str, is_confined: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "getxattr", lambda _path, _name: f"system_u:object_r:{kind}:s0:c1\0".encode())
    assert selinux.confining_type("/usr/bin/pyvrrpd") == (kind if is_confined else None)


def test_a_missing_program_has_no_type(tmp_path: Path) -> None:
    assert selinux.confining_type(str(tmp_path / "pyvrrpd")) is None
