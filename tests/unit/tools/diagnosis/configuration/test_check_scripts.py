"""`pyvrrp check` names scripts that find themselves among the processes, and scripts that never start."""

from __future__ import annotations

import shutil
import subprocess
import uuid
from pathlib import Path

import pytest

from pyvrrp.tools.diagnosis.case import Programs
from pyvrrp.tools.diagnosis.configuration.definitions import unused_fifo_scripts
from pyvrrp.tools.diagnosis.configuration.scripts import private_interpreters, useless_scripts
from tests.unit.tools.diagnosis.helpers.examined import case_of, examine
from tests.unit.tools.diagnosis.helpers.hosts import web

COUNT = '#!/bin/sh\nn=$(%s)\nif [ "$n" -eq 0 ]; then\n  exit 1\nfi\n'
STATUS = "#!/bin/sh\n%s >/dev/null 2>&1 || exit 1\n"
CASES = [
    ("check_NAME.sh", COUNT % "ps -ef | grep NAME | grep -v grep | wc -l", True),
    ("alive.sh", COUNT % "ps -ef | grep NAME | grep -v grep | wc -l", False),
    ("NAME/alive.sh", COUNT % "ps aux | grep -v grep | grep -c NAME", True),
    ("alive.sh NAME", COUNT % 'ps aux | grep "$1" | grep -v grep | wc -l', True),
    ("alive.sh", COUNT % "ps aux|grep NAME|wc -l", True),
    ("check_NAME.sh", COUNT % "ps -ef | grep NAME | egrep -v 'grep|check_' | wc -l", False),
    ("check_NAME.sh", COUNT % "ps -ef | grep NAME | grep -v grep | grep -v $0 | wc -l", False),
    ("check_NAME.sh", COUNT % "ps -ef | grep -w NAME | grep -v grep | wc -l", False),
    ("check-NAME.sh", COUNT % "ps -ef | grep -w NAME | grep -v grep | wc -l", True),
    ("check_NAME.sh", COUNT % "ps -ef | grep 'NAME: master' | grep -v grep | wc -l", False),
    ("check_NAME.sh", COUNT % "ps -C NAME --no-header | wc -l", False),
    ("alive.sh", COUNT % "ps -ef | grep -v grep | grep -m 1 NAME | wc -l", False),
    ("keepalived.sh", STATUS % "daemon=$(pgrep -f keepalived)\npgrep -x NAME", False),
    ("check_NAME.sh", COUNT % "ps -e | grep NAME | wc -l", True),
    ("NAME/alive.sh", COUNT % "ps -eo comm | grep NAME | wc -l", False),
    ("alive.sh", "#!/bin/sh\n[ $(ps -ef | grep NAME | wc -l) -gt 1 ]\n", False),
    ("check_NAME.sh", "#!/bin/sh\nps ax | grep NAME | grep -qv grep\nif [ $? -eq 1 ]; then exit 1; fi\n", True),
    ("check_NAME.sh", STATUS % "pgrep NAME", True),
    ("check_the_process_NAME.sh", STATUS % "pgrep NAME", False),
    ("check_NAME.sh", STATUS.replace("/bin/sh", "/usr/bin/env sh") % "pgrep NAME", False),
    ("check_NAME.sh", STATUS % "pgrep -x NAME", False),
    ("NAME", STATUS % "pgrep -x NAME", True),
    ("check_NAME.sh", STATUS % 'PROGRAM="NAME"\n/usr/bin/pgrep -f "${PROGRAM}"', True),
    ("alive.sh", STATUS % "pgrep -f NAME", False),
]


@pytest.mark.skipif(shutil.which("pgrep") is None, reason="needs ps and pgrep")
@pytest.mark.parametrize(("command", "text", "finds_itself"), CASES)
def test_a_search_for_a_dead_service(tmp_path: Path, command: str, text: str, *, finds_itself: bool) -> None:
    """The script is also run, as the oracle."""
    name = f"d{uuid.uuid4().hex[:7]}"
    file, *arguments = command.replace("NAME", name).split()
    path = tmp_path / file
    path.parent.mkdir(exist_ok=True)
    path.write_text(text.replace("NAME", name))
    path.chmod(0o755)
    status = subprocess.run([path, *arguments], check=False, timeout=60, env={"PATH": "/usr/bin:/bin"}).returncode
    assert (status == 0) is finds_itself
    conf = f'vrrp_script chk {{\nscript "{" ".join([str(path), *arguments])}"\n}}\n'
    conf += web(more="track_script {\nchk\n}")
    found = examine(conf, None, (useless_scripts,), {str(path): path.read_text()}.get)
    assert ["cannot fail" in problem.message for problem in found] == [True] * finds_itself


@pytest.mark.parametrize(("paths", "count"), [({"py": "/opt/py"}, 1), ({"py": "/opt/py", "/bin/py": "/bin/py"}, 0)])
def test_an_interpreter_that_a_service_does_not_find(paths: dict[str, str], count: int) -> None:
    programs = Programs(find=paths.get, read={"/notify": "#!/usr/bin/env py\n"}.get)
    found = private_interpreters(case_of(web(more="notify /notify"), None, programs))
    assert [problem.suggestion for problem in found] == ["write `#!/opt/py` in its first line"] * count


@pytest.mark.parametrize(
    ("lines", "missing"),
    [
        ("lvs_notify_fifo /f\nlvs_notify_fifo_script /x -v", ["virtual_server"]),
        ("notify_fifo_script /x -v", ["notify_fifo"]),
        ("vrrp_notify_fifo /f\nvrrp_notify_fifo_script /x", []),
    ],
)
def test_the_script_of_a_fifo_that_is_not_started(lines: str, missing: list[str]) -> None:
    found = examine(f"global_defs {{\n{lines}\n}}\n{web()}", None, (unused_fifo_scripts,))
    assert [problem.message.split()[-1] for problem in found] == missing
    assert all("`-v` is read as a user" in str(problem.suggestion) for problem in found)
