"""`pyvrrp check` says which scripts find themselves in the list of processes. Each one is also run, as the oracle."""

from __future__ import annotations

import shutil
import subprocess
import uuid
from pathlib import Path

import pytest

from pyvrrp.tools.diagnosis.scripts import useless_scripts
from tests.unit.cli.examined import examine
from tests.unit.cli.test_doctor import web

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
