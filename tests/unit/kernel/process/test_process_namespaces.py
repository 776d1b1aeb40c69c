"""Whether a process is in a container, with real namespaces."""

from __future__ import annotations

import os
import subprocess

import pytest

from pyvrrp.kernel.process import process_namespaces
from pyvrrp.kernel.process.process_namespaces import is_in_other_container, sees_only_own_container

NOBODY = 65534
PRINT_OUTER_PID = "read pid rest </proc/self/stat; echo $pid; read end"


@pytest.mark.root
@pytest.mark.parametrize(("namespace", "expected"), [("--mount", False), ("--net", True), ("--pid", True)])
def test_each_user_can_tell_a_process_in_a_container(namespace: str, *, expected: bool) -> None:
    command = ["unshare", namespace, "--fork", "sh", "-c", PRINT_OUTER_PID]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        pid = int(process.stdout.readline())
        assert is_in_other_container(pid) is expected
        os.seteuid(NOBODY)
        try:
            assert is_in_other_container(pid) is expected
        finally:
            os.seteuid(0)
    assert not is_in_other_container(pid), "it has exited"


@pytest.mark.parametrize(
    ("first_process", "expected"),
    [
        ("/usr/lib/pyvrrp/bin/python3 /usr/bin/pyvrrpd -n -l", True),
        ("/usr/lib/pyvrrp/bin/python3 /usr/bin/pyvrrp doctor", True),
        ("/sbin/docker-init -- pyvrrpd -n -l", True),
        ("/sbin/init splash", False),
        ("", False),
    ],
)
def test_process_1_shows_a_container_of_our_own(
    first_process: str, monkeypatch: pytest.MonkeyPatch, *, expected: bool
) -> None:
    monkeypatch.setattr(process_namespaces, "process_command", {1: first_process.replace(" ", "\0").encode()}.get)
    assert sees_only_own_container() is expected
