"""Text from outside cannot control the terminal, whichever command shows it."""

from __future__ import annotations

import json
import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Thread

import pytest
from typer.main import get_command

from pyvrrp.cli.parser import app
from pyvrrp.core.notes import Level
from pyvrrp.runtime.log import Log, LogFile
from tests.topology.helpers.commands import events
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = pytest.mark.root

TITLE = "\x1b]0;x\x07"
"""Sets the title of a terminal."""
NAME = f"v{TITLE}\u202e\x9b2J\x1b[35m"
ESCAPED = r"v\x1b]0;x\x07\u202e\x9b2J\x1b[35m"
SERVERS = f"""
virtual_server 192.0.2.50 80 {{
    lvs_sched rr
    lb_kind NAT
    protocol TCP
    real_server 192.0.2.1 81 {{
        MISC_CHECK {{
            misc_path "FOLDER/{NAME}"
        }}
    }}
}}
"""
WITH_NAME = {
    "show": "",
    "status": "",
    "failover": f"no-{NAME}",
    "resume": f"no-{NAME}",
    "events": "",
    "drain": NAME,
    "undrain": NAME,
    "server add": f"{NAME} --to x",
    "server remove": NAME,
    "server weight": f"{NAME} 1",
    "reload": "--plan",
    "record start": f"/{NAME}/x",
    "check": "CONF",
    "config": "CONF",
    "doctor": "CONF --listen 0",
    "explain": NAME,
    "simulate": "CONF --for 5s",
    "replay": "RECORDING",
    "sniff": f"--read /{NAME}",
    "probe": "CONF",
    "init": f"/{NAME}/x --vip 192.0.2.9/24 --interface eth0",
    "install": f"--root /{NAME}",
    "genhash": "-s 127.0.0.1 -p PORT -u / -v",
}
"""The arguments of the commands that show the name."""
OTHERS = {"restart": "", "lvs diff": "", "record stop": ""}
FOR_DAEMON = [  # with --socket
    "show",
    "status",
    "failover",
    "resume",
    "events",
    "drain",
    "undrain",
    "server",
    "reload",
    "restart",
    "lvs",
    "record",
]


def leaves(group: object, path: tuple[str, ...] = ()) -> Iterator[str]:
    commands = getattr(group, "commands", None)
    if commands is None:
        yield " ".join(path)
    else:
        for name, command in commands.items():
            yield from leaves(command, (*path, name))


@contextmanager
def hostile_page() -> Iterator[int]:
    """A web server that answers once. Yields its port."""
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def answer() -> None:
            with suppress(OSError):
                client = listener.accept()[0]
                client.recv(1000)
                client.sendall(f"HTTP/1.1 200 {NAME}\r\nContent-Length: 1\r\n\r\nx".encode("latin-1", "replace"))
                client.close()

        thread = Thread(target=answer, daemon=True)
        thread.start()
        yield listener.getsockname()[1]


RUNNER = """
import json, os, pty, sys
import pyvrrp.cli.main
from pyvrrp.cli.entry import main
for command in json.load(sys.stdin):
    child, terminal = pty.fork()
    if not child:
        sys.argv = ["pyvrrp", *command]
        sys.stdin, sys.stdout, sys.stderr = open(0), open(1, "w"), open(2, "w")
        try:
            main()
        finally:
            sys.stdout.flush()
            os._exit(0)
    shown = b""
    try:
        while part := os.read(terminal, 65536):
            shown += part
    except OSError:
        pass
    os.close(terminal)
    os.waitpid(child, 0)
    print(json.dumps(shown.decode("latin-1")), flush=True)
"""
"""Runs each command on a terminal of its own. Python starts only once, which saves a minute."""


def on_terminals(commands: list[list[str]]) -> list[str]:
    """What each command writes to a terminal, without its own colours and the ends of lines of headers."""
    program = [sys.executable, "-c", RUNNER]
    done = subprocess.run(program, input=json.dumps(commands), stdout=subprocess.PIPE, text=True, check=True)
    shown = [json.loads(line).encode("latin-1").decode(errors="surrogateescape") for line in done.stdout.splitlines()]
    return [re.sub(r"\x1b\[(?!35m)[\d;]*m", "", re.sub("\r+\n", "\n", text)) for text in shown]


def test_no_command_passes_control_characters(lab: Lab, tmp_path: Path) -> None:
    assert sorted(leaves(get_command(app))) == sorted({*WITH_NAME, *OTHERS}), "a command is missing in this test"
    recording = tmp_path / "tape"
    (tmp_path / NAME).symlink_to("/bin/false")
    servers = SERVERS.replace("FOLDER", str(tmp_path))
    lab.start("d1", OURS, instance(f'"{NAME}"'), servers, flags=("--record", str(recording)))
    lab.until_master("d1")
    daemon = lab.daemons["d1"]
    log = daemon.log()
    assert f"({ESCAPED}) Entering MASTER STATE" in log
    assert raw(log) == []
    lab.until(lambda: events(daemon, NAME), what="events are stored")
    commands = {}
    with hostile_page() as port:
        places = {"CONF": str(daemon.conf), "RECORDING": f"{recording}.vrrp", "PORT": str(port)}
        for words, arguments in (WITH_NAME | OTHERS).items():
            given = [places.get(word, word) for word in arguments.split(" ") if word]
            if words.split()[0] in FOR_DAEMON:
                given += ["--socket", daemon.socket]
            commands[words] = [*words.split(), *given]
        shown = dict(zip(commands, on_terminals(list(commands.values())), strict=True))
    assert {words: text for words, text in shown.items() if raw(text)} == {}
    escaped = {words for words, text in shown.items() if r"\x1b]0;x\x07" in text}
    assert {"show", "events", "config", "replay", "probe", "genhash", "failover", "explain"} <= escaped
    assert lab.holders(VIP) == ["d1"]


def raw(text: str) -> list[str]:
    return [letter for letter in text if not letter.isprintable() and letter not in "\n\t"]


def test_a_name_cannot_forge_a_line_of_the_log(tmp_path: Path) -> None:
    path = tmp_path / "log"
    log = Log([LogFile(str(path))], Level.INFO)
    log(Level.INFO, f"{TITLE}a\rb\x85c\u2028d\n")
    log.close()
    (line,) = path.read_text().split("\n")[:-1]
    assert line.endswith(r": \x1b]0;x\x07a\rb\x85c\u2028d")
