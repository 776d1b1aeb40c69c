"""A process with a copy of its program needs the files no more."""

from __future__ import annotations

import os
import py_compile
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import pyvrrp
from pyvrrp.runtime import own_program

PROGRAM = """
import os, subprocess, sys, shutil
sys.path.insert(0, sys.argv[1])
from pyvrrp.runtime import own_program
assert own_program.__file__.startswith(sys.argv[1])
command = (sys.executable, "-P", "-m", "pyvrrp.workers.vrrp.role")
assert own_program.command(command) == command, "there is no copy yet"
own_program.prepare()
assert own_program.command(command) == command, "the copy is empty"
os.mkfifo(f"{sys.argv[1]}/pyvrrp/silent.py")  # open(2) waits, as for a disk that does not answer
try:
    own_program.save()
except TimeoutError:
    os.unlink(f"{sys.argv[1]}/pyvrrp/silent.py")
own_program.save()
shutil.rmtree(sys.argv[1])
import pyvrrp.supervision.processes.kernel_cleanup as late
assert late.__file__.startswith("/proc/self/fd/")
try:
    os.write(own_program.descriptor, b"x")
except PermissionError:
    pass
else:
    raise AssertionError("the copy can be changed")
program = [*own_program.command(command)]
assert "-m" not in program
program.insert(1, "-Ximporttime")
imports = subprocess.run(program, check=True, pass_fds=own_program.descriptors(), capture_output=True).stderr
assert b"pyvrrp.kernel" in imports and b"released" not in imports, "it is only for other programs"
from pyvrrp.kernel.process.child import wait_for
assert wait_for(lambda: __import__("pyvrrp.time_units").time_units.SECOND, 60) == 1000000, "a child process has no copy"
from pyvrrp.wire import neighbors
import pyvrrp.record.object_json
assert pyvrrp.record.stored_names.CLASSES
from pkgutil import get_data
assert get_data("pyvrrp.exporters.web.page", "style.css")
"""


@pytest.mark.slow
def test_the_files_can_be_removed(tmp_path: Path) -> None:
    package = tmp_path / "site" / "pyvrrp"
    shutil.copytree(Path(pyvrrp.__file__).parent, package)  # some modules are compiled, perhaps for other sources
    command = [sys.executable, "-P", "-S", "-c", PROGRAM, str(package.parent)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize(("new", "later"), [("A = 22", 0), ("A = 2", 10)], ids=["size", "time"])
def test_the_copy_has_no_outdated_bytecode(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, new: str, later: int
) -> None:
    monkeypatch.setattr(pyvrrp, "__path__", [str(tmp_path)])
    monkeypatch.setattr(sys, "pycache_prefix", None)
    source = tmp_path / "module.py"
    source.write_text("A = 1")
    changed = source.stat().st_mtime + later
    py_compile.compile(str(source), invalidation_mode=py_compile.PycInvalidationMode.TIMESTAMP)
    assert dict(own_program._files()).keys() == {"__main__.py", "pyvrrp/module.pyc"}
    source.write_text(new)
    os.utime(source, (changed, changed))
    assert list(own_program._files())[1:] == [("pyvrrp/module.py", new.encode())]


SLOW_MACHINE = """
import os, sys
from pyvrrp.runtime import own_program
from tests.waiting import until
write = own_program._write
def write_slowly():
    open(sys.argv[1]).close()
    write()
own_program._write = write_slowly
own_program.CHILD_TIMEOUT_SECONDS = 60
own_program.prepare()
os.mkfifo(sys.argv[1])
assert own_program.is_being_saved()
until(lambda: not own_program._writer.is_busy, "the child process waits for the disk")
assert own_program.is_being_saved()
assert not own_program._is_saved()
open(sys.argv[1], "w").close()
until(lambda: not own_program.is_being_saved(), "the child process answers")
own_program.save()
assert own_program._is_saved()
assert not own_program.is_being_saved()
"""


@pytest.mark.slow
def test_the_daemon_does_not_wait_while_a_slow_machine_writes_the_copy(tmp_path: Path) -> None:
    command = [sys.executable, "-c", SLOW_MACHINE, str(tmp_path / "finish")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100, cwd=Path(__file__).parents[3])
    assert done.returncode == 0, done.stderr


WITHOUT_MEMORY = """
import builtins, sys
from pyvrrp.runtime import own_program
write = own_program._write
def fail():
    raise getattr(builtins, sys.argv[1])
own_program._write = fail
own_program.CHILD_TIMEOUT_SECONDS = 60
own_program.prepare()
own_program.save()
assert not own_program._is_saved()
own_program._write = write
own_program.save()
assert own_program._is_saved()
"""


@pytest.mark.slow
@pytest.mark.parametrize("error", ["MemoryError", "ImportError"])
def test_without_memory_the_copy_is_written_later(error: str) -> None:
    """An error would end the preparations of the daemon, before it has read the stored drains."""
    done = subprocess.run([sys.executable, "-c", WITHOUT_MEMORY, error], capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, done.stderr
