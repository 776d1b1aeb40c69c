from __future__ import annotations

import errno
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest

from pyvrrp.daemon import main_process
from pyvrrp.model.config import GlobalDefs
from pyvrrp.runtime.files import (
    InUseError,
    PidFile,
    PidFiles,
    make_directories,
    pid_files,
    remove_directories,
    running_daemon,
    state_directory,
)
from pyvrrp.runtime.options import Options
from tests.named import named_process


@pytest.mark.parametrize(
    ("options", "global_defs", "daemon", "vrrp"),
    [
        (Options(), GlobalDefs(), "/run/keepalived.pid", "/run/vrrp.pid"),
        (Options(), GlobalDefs(use_pid_dir=True), "/run/keepalived/keepalived.pid", "/run/keepalived/vrrp.pid"),
        # The next three paths are those of keepalived 2.2.7.
        (Options(), GlobalDefs(instance="II"), "/run/keepalived/keepalived_II.pid", "/run/keepalived/vrrp_II.pid"),
        (Options(), GlobalDefs(net_namespace="N"), "/run/keepalived/N/keepalived.pid", "/run/keepalived/N/vrrp.pid"),
        (Options(net_namespace="N"), GlobalDefs(), "/run/keepalived/N/keepalived.pid", "/run/keepalived/N/vrrp.pid"),
        (Options(pid_file="/x/a"), GlobalDefs(instance="II"), "/x/a", "/run/keepalived/vrrp_II.pid"),
    ],
)
def test_paths_are_the_same_as_in_keepalived(options: Options, global_defs: GlobalDefs, daemon: str, vrrp: str) -> None:
    files = pid_files(options, global_defs)
    assert (files.daemon, files.roles["vrrp"]) == (daemon, vrrp)
    assert files.roles["checkers"] == files.roles["vrrp"].replace("vrrp", "checkers")
    assert files.roles["bfd"] == files.roles["vrrp"].replace("vrrp", "bfd")


def test_only_needed_directories_are_created() -> None:
    given = Options(pid_file="/x/a", vrrp_pid_file="/x/b", checkers_pid_file="/x/c")
    assert pid_files(given, GlobalDefs(instance="I")).directories == ()
    assert pid_files(given, GlobalDefs(instance="I"), bfd=True).directories == ("/run/keepalived",)
    assert pid_files(Options(), GlobalDefs(net_namespace="N")).directories == ("/run/keepalived", "/run/keepalived/N")
    assert pid_files(Options(), GlobalDefs()).directories == ()


def test_directories_are_created_and_removed(tmp_path: Path) -> None:
    directories = (str(tmp_path / "k"), str(tmp_path / "k" / "n"))
    umask = os.umask(0o177)
    try:
        make_directories(directories)
        make_directories(directories)
    finally:
        os.umask(umask)
    assert (tmp_path / "k" / "n").stat().st_mode & 0o777 == 0o755
    (tmp_path / "k" / "other.pid").touch()
    remove_directories(directories)
    assert os.listdir(tmp_path / "k") == ["other.pid"]


def test_a_pid_file_has_the_process_id_and_is_removed(tmp_path: Path) -> None:
    path = tmp_path / "a.pid"
    path.write_text("99999999\n")  # of a daemon that was killed
    file = PidFile(str(path))
    file.write(1234567)
    file.write(42)
    assert path.read_text() == "42\n"
    assert path.stat().st_mode & 0o777 == 0o644
    file.remove()
    assert not path.exists()


def test_a_second_daemon_is_refused_with_the_process_id(tmp_path: Path) -> None:
    path = str(tmp_path / "a.pid")
    file = PidFile(path)
    file.write(os.getpid())
    with pytest.raises(InUseError) as refused:
        PidFile(path)
    assert refused.value.pid == os.getpid()
    file.remove()
    PidFile(path).remove()


@pytest.mark.slow
def test_the_lock_continues_after_a_fork(tmp_path: Path) -> None:
    """As when the daemon goes into the background: the parent ends, and its child has the file."""
    path = str(tmp_path / "a.pid")
    program = (
        "import os, sys; from pyvrrp.runtime.files import PidFile; f = PidFile(sys.argv[1])\n"
        "if os.fork(): os._exit(0)\n"
        "f.write(os.getpid()); print('held', flush=True); sys.stdin.read(); f.remove()"
    )
    with subprocess.Popen(
        [sys.executable, "-c", program, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stdout.readline() == b"held\n"
        process.wait()
        with pytest.raises(InUseError):
            PidFile(path)
        process.stdin.close()
        assert process.stdout.read() == b""  # its end
    PidFile(path).remove()


def test_the_pid_file_of_an_old_keepalived_is_respected(tmp_path: Path) -> None:
    path = tmp_path / "a.pid"
    with named_process(b"keepalived") as pid:
        path.write_text(f"{pid}\n")
        with pytest.raises(InUseError) as refused:
            PidFile(str(path))
        assert refused.value.pid == pid


@contextmanager
def python_named(name: str) -> Iterator[int]:
    """Yield the id of a process like those of pyvrrpd."""
    program = f"open('/proc/self/comm', 'wb', 0).write(b'{name}'); print(flush=True); open(0).read()"
    with subprocess.Popen(
        [sys.executable, "-S", "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as child:
        assert child.stdout.readline()
        yield child.pid


def make_zombie(pid: int) -> None:
    os.kill(pid, signal.SIGKILL)
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)


def test_a_process_of_pyvrrpd_with_the_name_keepalived_does_not_own_a_stale_file(tmp_path: Path) -> None:
    """In a restarted container, a new worker gets the id of the killed one."""
    path = tmp_path / "vrrp.pid"
    with python_named("keepalived") as pid:
        path.write_text(f"{pid}\n")
        PidFile(str(path)).remove()
    assert not path.exists()


def test_a_process_whose_program_is_hidden_counts_unless_it_is_ours(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without CAP_SYS_PTRACE, as in a container, /proc/PID/exe of some processes cannot be read."""
    monkeypatch.setattr(os, "readlink", Mock(side_effect=PermissionError))
    monkeypatch.setattr("pyvrrp.runtime.files._command", lambda _: "keepalived")
    path = tmp_path / "vrrp.pid"
    with python_named("keepalived") as worker:
        path.write_text(f"{worker}\n")
        PidFile(str(path)).remove()
    monkeypatch.setattr(os, "getppid", lambda: 0)
    path.write_text("1\n")
    with pytest.raises(InUseError):
        PidFile(str(path))


@pytest.mark.parametrize("name", ["keepalived", "pyvrrpd"])
@pytest.mark.parametrize("is_python", [True, False])
def test_a_daemon_is_found_until_it_is_a_zombie(tmp_path: Path, name: str, *, is_python: bool) -> None:
    path = tmp_path / "keepalived.pid"
    with python_named(name) if is_python else named_process(name.encode()) as pid:
        path.write_text(f"{pid}\n")
        assert running_daemon(str(path)) == pid
        make_zombie(pid)
        assert running_daemon(str(path)) is None
        PidFile(str(path)).remove()


def test_a_stale_pid_file_names_a_process_whose_name_is_not_utf_8(tmp_path: Path) -> None:
    path = tmp_path / "a.pid"
    with named_process(b"caf\xe9") as pid:
        path.write_text(f"{pid}\n")
        PidFile(str(path)).remove()
    assert not path.exists()


def test_the_file_of_another_daemon_is_not_removed(tmp_path: Path) -> None:
    path = tmp_path / "a.pid"
    file = PidFile(str(path))
    path.unlink()
    path.write_text("7\n")
    file.remove()
    assert path.read_text() == "7\n"


def test_a_symbolic_link_is_not_followed(tmp_path: Path) -> None:
    (tmp_path / "a.pid").symlink_to(tmp_path / "victim")
    with pytest.raises(OSError, match="symbolic links"):
        PidFile(str(tmp_path / "a.pid"))


def test_the_daemon_starts_with_a_read_only_file_system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the addresses that a killed daemon left behind would stay, beside those of the other director."""
    path = tmp_path / "daemon.pid"
    files = PidFiles(str(path), {}, ())

    def refuse(path: str) -> None:
        raise OSError(errno.EROFS, os.strerror(errno.EROFS), path)

    monkeypatch.setattr(main_process, "PidFile", refuse)
    assert main_process.lock_pid_file(files) is None
    path.write_text("999999999\n")
    assert main_process.lock_pid_file(files) is None, "that daemon has ended"
    with python_named("pyvrrpd") as worker:
        path.write_text(f"{worker}\n")
        assert main_process.lock_pid_file(files) is None, "in a restarted container, our own worker has the old id"
    path.write_text(f"{os.getppid()}\n")
    monkeypatch.setattr("pyvrrp.runtime.files._command", lambda _: "pyvrrpd")
    with pytest.raises(main_process.StartError, match=f"already running: .* belongs to process {os.getppid()}"):
        main_process.lock_pid_file(files)


@pytest.mark.parametrize(
    ("pid_file", "environment", "expected"),
    [
        ("/run/keepalived.pid", {}, "/var/lib/pyvrrp/run-keepalived"),
        ("/run/keepalived/red/keepalived.pid", {}, "/var/lib/pyvrrp/run-keepalived-red-keepalived"),
        ("/run/a-b.pid", {}, "/var/lib/pyvrrp/run-a--b"),
        ("/run/a/b.pid", {}, "/var/lib/pyvrrp/run-a-b"),
        ("/run/keepalived.pid", {"STATE_DIRECTORY": "/srv/one:/srv/two"}, "/srv/one/run-keepalived"),
    ],
)
def test_each_daemon_has_a_directory(pid_file: str, environment: dict[str, str], expected: str) -> None:
    assert state_directory(pid_file, environment) == expected
