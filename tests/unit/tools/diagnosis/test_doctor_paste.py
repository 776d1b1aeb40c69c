"""People paste the output of `pyvrrp doctor` into a root shell. It must run the printed commands, and nothing else."""

from __future__ import annotations

import ast
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from pathlib import Path

import pytest

import pyvrrp
from pyvrrp.errors import Severity
from pyvrrp.kernel.sockets.listeners import Listener, Process
from pyvrrp.observe.others import Successor
from pyvrrp.tools.diagnosis.doctor import MACHINE, render
from pyvrrp.tools.diagnosis.examinations import EXAMINATIONS, diagnose
from pyvrrp.tools.diagnosis.facts import Device, Host
from pyvrrp.tools.diagnosis.findings.finding import finding, inside, with_command
from pyvrrp.tools.diagnosis.firewalls.firewall import Chain, Firewall
from tests.unit.tools.diagnosis.helpers.examined import case_of

SHELLS = ["bash --norc -i", "dash -i", "zsh -f -o interactive_comments -i"]
WORD = "a;evil;$(evil)`evil`|evil&evil"
"""A name that runs the program `evil` wherever it is not quoted."""
TEXT = f"{WORD} ' \" !! && evil \\\nevil\revil\x1b[201~\x03\x15evil\u2028evil \\"
PROGRAMS = (
    "evil",
    "meant",
    "chmod",
    "ip",
    "modprobe",
    "nft",
    "pgrep",
    "pyvrrp",
    "sed",
    "ss",
    "sudo",
    "sysctl",
    "tee",
    "vi",
)


def paste(text: str, shell: str, directory: Path) -> list[str]:
    """The programs that an interactive shell runs for the text. All are stubs, and it must not complain."""
    program, *options = shell.split()
    if (path := shutil.which(program)) is None:
        pytest.skip(f"needs {program}")
    stubs, log = directory / "stubs", directory / "log"
    stubs.mkdir()
    log.touch()
    for name in (*PROGRAMS, "systemctl"):
        (stubs / name).write_text(f"#!/bin/sh\necho {name} >>{log}\n")
        (stubs / name).chmod(0o755)
    environment = {"PATH": str(stubs), "PS1": "", "HISTFILE": "", "LC_ALL": "C.UTF-8", "TERM": "dumb"}
    done = subprocess.run(
        [path, *options],
        input=text,
        env=environment,
        cwd=stubs,
        capture_output=True,
        text=True,
        errors="replace",
        timeout=120,
        start_new_session=True,
        check=False,
    )
    complaints = [line for line in done.stderr.splitlines() if line.startswith((path, f"{program}:"))]
    assert [line for line in complaints if "job control" not in line and "process group" not in line] == []
    return log.read_text().split()


def all_texts() -> Iterator[str]:
    """Each sentence in the modules whose messages doctor prints, with a hostile name for each value."""
    root = Path(pyvrrp.__file__).parent
    for pattern in ("tools/diagnosis/**/*.py", "config/**/*.py", "observe/summary*.py", "observe/others.py"):
        for node in (node for path in root.glob(pattern) for node in ast.walk(ast.parse(path.read_text()))):
            if isinstance(node, ast.JoinedStr):
                yield "".join(str(part.value) if isinstance(part, ast.Constant) else WORD for part in node.values)
            elif isinstance(node, ast.Constant) and isinstance(node.value, str) and node.value[:1].islower():
                yield node.value


@pytest.fixture(scope="module")
def all_messages() -> str:
    texts = sorted({text for text in all_texts() if " " in text})
    assert len(texts) > 1000
    found = [finding("a", *texts[at : at + 2], hint="".join(texts[at + 2 : at + 3])) for at in range(0, len(texts), 3)]
    return render([*found, finding("a", "the last one", "", "meant")], width=40)


@pytest.mark.slow
@pytest.mark.parametrize("shell", SHELLS)
def test_no_message_runs_anything(all_messages: str, shell: str, tmp_path: Path) -> None:
    assert paste(all_messages, shell, tmp_path) == ["meant"]


@pytest.mark.parametrize("shell", SHELLS)
def test_text_of_users_in_each_part(shell: str, tmp_path: Path) -> None:
    found = [
        finding("a", TEXT, TEXT, f"meant {shlex.quote(WORD)}", hint=TEXT),
        finding("a", TEXT, TEXT, "evil", Severity.UNCHECKED, machine=TEXT),
        finding("a", TEXT, TEXT, f"evil {shlex.quote(TEXT)}", Severity.NOTICE),
        inside(finding("a", "", "", f"ip {shlex.quote('a && ip  && b')} && meant", Severity.NOTICE), WORD),
    ]
    successor = Successor(None, TEXT)
    texts = [render(found, TEXT, successor, width=width) for width in (None, 1, 33, 80)]
    texts += [render([], TEXT, successor, width=30), render(found, width=80, height=5)]
    assert paste("".join(texts), shell, tmp_path) == ["meant", "ip", "meant"] * 4 + ["meant"]


def test_names_in_commands_are_quoted(tmp_path: Path) -> None:
    device = "a;evil;$(evil)"
    text = f"""
        vrrp_track_process lb {{\nprocess {WORD}\n}}
        vrrp_instance {WORD} {{
            interface {device}\nvirtual_router_id 1\ncloud hetzner /{WORD}
            track_process {{\nlb\n}}\nvirtual_ipaddress {{\n192.0.2.10/24\n}}
        }}"""
    owner = Process(name=WORD[:15], pid=7, unit=f"{WORD}.service", command=WORD)
    host = Host(
        devices={device: Device(name=device, up=False, addresses=(ip_interface("192.0.2.1/24"),))},
        listeners=(Listener(protocol="tcp", address=ip_address("192.0.2.10"), port=80, owners=(owner,)),),
        firewall=Firewall((Chain(family="inet", table=WORD, name=WORD, tool="nft", hook="input", policy="drop"),)),
        processes=(replace(owner, name="keepalived"),),
        default_routes=frozenset(),
        read_key=lambda path: ("", True),
    )
    case = replace(case_of(text, host), file=f"/{WORD}")
    found = [with_command(problem) for problem in diagnose(case, (*EXAMINATIONS, *MACHINE[:-1]))]  # no cloud is asked
    ran = set(paste(render(found), SHELLS[0], tmp_path))
    assert "evil" not in ran
    assert ran >= {"chmod", "ip", "nft", "systemctl", "vi"}


@pytest.mark.slow
@pytest.mark.parametrize("name", [f"{WORD}.conf", f"missing\n{WORD}"])
def test_the_command_with_a_hostile_file(name: str, tmp_path: Path) -> None:
    key = tmp_path / WORD
    key.write_text("k" * 32)
    key.chmod(0o644)
    (tmp_path / f"{WORD}.conf").write_text(
        "global_defs {\ndynamic_interfaces\n}\n"
        f"vrrp_instance {WORD} {{\n{WORD}\ninterface none0\nvirtual_router_id 1\nnotify_master '/{WORD} x'\n"
        f"auth_hmac {{\nkey 1 file:{key}\nactive_key 1\n}}\nvirtual_ipaddress {{\n192.0.2.10/24\n}}\n}}\n"
    )
    command = [sys.executable, "-m", "pyvrrp", "doctor", "--listen", "0", str(tmp_path / name)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    # What it prints about this machine varies.
    blocks = [block for block in (done.stdout + done.stderr).split("\n\n") if str(tmp_path) in block]
    ran = paste("\n".join([*blocks, "meant\n"]), SHELLS[0], tmp_path)
    assert "evil" not in ran
    assert set(ran) >= ({"meant"} if "\n" in name else {"chmod", "vi", "meant"})
