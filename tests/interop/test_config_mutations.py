"""Damaged configurations: the exit status of `-t`, and the instances and virtual servers, must be those of keepalived.

PYVRRP_MUTATIONS sets the number (default 300), PYVRRP_SEED selects others. Intended differences are in KNOWN, with the
reason, and in docs/reference/differences.md.
"""

from __future__ import annotations

import contextlib
import os
import random
import re
import subprocess
import sys
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Final

import pytest

from pyvrrp.config import exit_status
from pyvrrp.config.language.schema import schema
from pyvrrp.runtime.options import Options
from pyvrrp.supervision.configuration import check_machine, read
from pyvrrp.tools.diagnosis.check import examine
from tests.interop.helpers.verdicts import theirs
from tests.topology.helpers.daemons import KEEPALIVED, PROGRAMS
from tests.topology.helpers.net import Host, inside
from tests.unit.config.helpers.reference import TEXT
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.keepalived]

SAMPLES: Final = Path("/usr/share/doc/keepalived/samples")
NUMBER: Final = int(os.environ.get("PYVRRP_MUTATIONS", "300"))
SEED: Final = int(os.environ.get("PYVRRP_SEED", "1"))
VALUES: Final = ("0", "-1", "abc", "4294967296", "1.5", "10.0.0.1", "fe80::1", "on", "eth1", '""', '"', "{", "}", "#")

KNOWN: Final = {
    "crash or hang": "keepalived dies or does not end",
    "newer": "keepalived 2.4 knows the keyword",
    "device": "a line whose device is not there is not read to its end, where an argument is missing",
    "swallowed": "a list that is not closed swallows keywords; keepalived takes them for data and says nothing",
}
NEWER: Final = "|".join(
    {word for words in schema().values() for word, row in words.items() if row.newer or row.ours}
    | {"vrrp_ipsets", "no_virtual_ipaddress", "tls_compliant"}
)


def bases() -> list[str]:
    files = sorted(path for path in SAMPLES.glob("keepalived.conf*") if path.is_file()) if SAMPLES.is_dir() else []
    texts = [path.read_text(errors="surrogateescape") for path in files]
    return [TEXT, *(text for text in texts if not re.search(r"^\s*(?:include|~SEQ|~LST)", text, re.MULTILINE))]


def mutations(seed: int, texts: list[str]) -> Iterator[str]:
    """Copies of the configurations with one damage each."""
    chance = random.Random(seed)
    while True:
        lines = chance.choice(texts).splitlines()
        places = [at for at, line in enumerate(lines) if line.strip() and line.strip()[0] not in "!#"]
        at = chance.choice(places)
        words = lines[at].split()
        match chance.randrange(7):
            case 0:
                del lines[at]
            case 1:
                lines.insert(chance.choice(places), lines.pop(at))
            case 2:
                lines.insert(at, lines[at])
            case 3:
                braces = [n for n in places if "{" in lines[n] or "}" in lines[n]]
                at = chance.choice(braces)
                brace = "{" if "{" in lines[at] else "}"
                lines[at] = lines[at].replace(brace, "", 1)
                if chance.random() < 0.5:
                    lines.insert(chance.choice(places), brace)
            case 4:
                letter = chance.randrange(len(words[0]))
                words[0] = words[0][:letter] + words[0][letter + 1 :]
                lines[at] = " ".join(words)
            case 5:
                words[-1] = chance.choice(VALUES)
                lines[at] = " ".join(words)
            case _:
                lines[at] = " ".join(words[:-1])
        yield "\n".join(lines) + "\n"


def reason(status: int | None, said: str, messages: str, text: str) -> str | None:
    """The row of KNOWN that explains a difference."""
    if status is None or status < 0 or status > 128:
        return "crash or hang"
    if re.search(f"unknown keyword '(?:{NEWER})'", said, re.IGNORECASE):
        return "newer"
    if "doesn't exist" in said and "needs an argument" in messages:
        return "device"
    if status == 0 and "seems not to be closed" in messages:
        return "swallowed"
    return None


@pytest.mark.release
def test_damaged_configurations_have_the_same_exit_status(host: Host, tmp_path: Path) -> None:
    file = tmp_path / "keepalived.conf"
    differ, explained, agree = [], 0, 0
    damaged = mutations(SEED, bases())
    for _ in range(NUMBER):
        text = next(damaged)
        file.write_text(text, errors="surrogateescape")
        status: int | None = None
        said = ""
        with contextlib.suppress(subprocess.TimeoutExpired):
            status, said = theirs(host, file)
        with inside(host.namespace):
            problems = examine(str(file))
        own = exit_status(problems)
        messages = "\n".join(f"{problem.span.line}: {problem.message}" for problem in problems if problem.kind)
        if own == status:
            agree += 1
        elif reason(status, said, messages, text) in KNOWN:
            explained += 1
        else:
            differ.append(f"keepalived {status}, we {own}\n{text}\n--- keepalived\n{said}\n--- we\n{messages}")
    sys.stderr.write(f"{NUMBER} files: {agree} judged alike, {explained} differ on purpose, {len(differ)} differ\n")
    assert not differ, ("\n" + "=" * 80 + "\n").join(differ[:10])
    assert explained <= NUMBER // 10


INSTANCE: Final = (
    "vrrp_instance V%d {\ninterface eth0\nvirtual_router_id %d\n%svirtual_ipaddress {\n192.0.2.1%d\n}\n}\n"
)
SERVER: Final = "virtual_server 192.0.2.1%d 80 {\nlb_algo rr\nprotocol TCP\nreal_server 192.0.2.2 80 {\n%s}\n}\n"
BLOCKS: Final = (
    INSTANCE % (1, 1, "", 1),
    INSTANCE % (2, 2, "authentication {\nauth_type PASS\nauth_pass x\n}\n", 2),
    INSTANCE % (3, 3, "track_script {\nok\n}\n", 3),
    SERVER % (1, "TCP_CHECK {\n}\n"),
    SERVER % (2, "HTTP_GET {\nurl {\npath /\n}\n}\n"),
    SERVER % (3, "TCP_CHECK {\nretry 2\n}\n"),
    "global_defs {\nnotification_email {\na@example.org\n}\nrouter_id one\n}\n",
    "vrrp_script ok {\nscript /bin/true\n}\n",
    "vrrp_sync_group G {\ngroup {\nV1\nV2\n}\n}\n",
    "static_ipaddress {\n192.0.2.50/32 dev eth1\n}\n",
)


def damaged_blocks(seed: int) -> Iterator[str]:
    """BLOCKS in random order with a random mistake. Every second one has a block that is written without braces."""
    chance = random.Random(seed)
    while True:
        text = "".join(chance.sample(BLOCKS, len(BLOCKS)))
        yield next(mutations(chance.getrandbits(32), [text]))
        inner = chance.choice(list(re.finditer(r" \{\n([^{}]*)\}\n", text)))
        yield text[: inner.start()] + chance.choice(" \n") + inner[1] + "\n" + text[inner.end() :]


def run_by_keepalived(host: Host, file: Path) -> set[str] | None:
    """The instances that keepalived logs at its start, and its virtual servers. None if it does not start."""
    log = file.with_suffix(".log")
    pid_files = [f"--{option}={file.parent}/{option}" for option in ("pid", "vrrp_pid", "checkers_pid")]
    command = [
        "unshare",
        "--pid",
        "--fork",
        "--kill-child",
        PROGRAMS[KEEPALIVED],
        "-nlGdR",
        *pid_files,
        "-f",
        str(file),
    ]
    with log.open("w") as output, inside(host.namespace):
        process = subprocess.Popen(command, stdout=output, stderr=output)

    def has_started() -> bool:
        text = log.read_text(errors="replace")
        has_dump = "Starting VRRP child" not in text or "< Interfaces >" in text
        # Each child writes a dump. The checkers add the virtual servers before it, maybe after "Startup complete".
        children = set(re.findall(r"Starting (VRRP|Healthcheck) child", text))
        has_dump &= text.count("< Global definitions >") >= len(children)
        return "no configuration to run" in text or ("Startup complete" in text and has_dump)

    try:
        until(lambda: has_started() or process.poll() is not None, what=f"keepalived starts with {file}")
        if not has_started():
            return None
        services = re.findall(r"^-A -\w (\S+)", host.run("ipvsadm", "-Sn"), re.MULTILINE)
        return {*re.findall(r"VRRP Instance = (\S+)", log.read_text(errors="replace")), *services}
    finally:
        host.kill_all()
        process.wait()
        host.run("ipvsadm", "--clear")


@pytest.mark.release
@pytest.mark.uml
def test_damaged_configurations_have_the_same_instances_and_virtual_servers(host: Host, tmp_path: Path) -> None:
    differ, compared = [], 0
    for number, text in enumerate(islice(damaged_blocks(SEED), NUMBER // 7)):
        file = tmp_path / str(number) / "keepalived.conf"
        file.parent.mkdir()
        file.write_text(text)
        expected = run_by_keepalived(host, file)
        if expected is None:
            continue
        compared += 1
        with inside(host.namespace):
            loaded = check_machine(read(Options(config_file=str(file))))
        own = {instance.name for instance in loaded.config.vrrp_instances}
        own |= {str(server.key.endpoint) for server in loaded.config.virtual_servers}
        if loaded.fatal or own != expected:
            differ.append(f"keepalived {sorted(expected)}, we {sorted(own)} {loaded.fatal}\n{text}")
    assert not differ, ("\n" + "=" * 80 + "\n").join(differ[:10])
    assert compared >= NUMBER // 14
