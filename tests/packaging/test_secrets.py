"""The commands of the manual, of the help and of doctor put no secret into the journal, their output or `ps`.

`test_ansible.py` does the same for the playbooks.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.markers import MARKER, leaks, secret
from tests.packaging.helpers.director import CONF, BootedDirector
from tests.releases import ROOT
from tests.unit.docs.helpers.pages import CODE, FENCE, PYVRRP, prose
from tests.waiting import stretched

pytestmark = [pytest.mark.root, pytest.mark.release, pytest.mark.timeout(1800)]

WITH_PASSWORD = f"""
vrrp_instance web {{
    interface eth0
    virtual_router_id 60
    authentication {{
        auth_type PASS
        auth_pass {MARKER}
    }}
    virtual_ipaddress {{
        192.0.2.60/24
    }}
}}
"""
READS_FILES = r"(pyvrrpd?|keepalived|journalctl) |(\(umask|unshare|cat|cp|diff|grep|kill|sed) .*(keepalived|pyvrrp)"
LEFT_OUT = r"--show-secrets|\[[A-Z]|\bssh\b|<<|--remove|--yes|--release|systemctl"
"""The option that prints secrets, a synopsis, what needs another machine or more lines, and what ends the daemon."""
KEY = "(?!0{64})[0-9a-f]{64}"
"""A timeline draws the outage of a pool with zeros."""
WATCH = "while :; do cat /proc/[0-9]*/cmdline 2>/dev/null; sleep 0.2; done"


def in_manual() -> Iterator[str]:
    for page in (ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md")), *sorted(ROOT.glob("examples/**/*.md"))):
        yield from CODE.findall(prose(page))
        for _, language, text in FENCE.findall(page.read_text()):
            if language == "sh":
                yield from text.replace("\\\n", " ").splitlines()


def in_help(command: Any) -> Iterator[str]:
    yield from command.examples
    for subcommand in getattr(command, "commands", {}).values():
        yield from in_help(subcommand)


def printed_commands() -> list[str]:
    """The longest one for each command with each set of options, because the short ones lack their arguments."""
    lines = {line.partition("  #")[0].strip() for line in (*in_manual(), *in_help(PYVRRP))}
    found = {}
    for line in sorted(lines, key=lambda line: (len(line), line)):
        if re.match(READS_FILES, line) and not re.search(LEFT_OUT, line):
            words = line.split()
            found[*words[:2], *sorted({word for word in words if word.startswith("-")})] = line
    return sorted(found.values())


def test_no_printed_command_reveals_a_secret(package: Path, tmp_path: Path) -> None:
    with closing(BootedDirector(tmp_path / "director", files=package)) as director:
        director("""
            dpkg --force-unsafe-io -i /tmp/files/pyvrrp_*.deb
            pyvrrp init /tmp/a /tmp/b --interface eth0 --vip 192.0.2.10/24 --server 192.0.2.21:80
        """)
        text = re.sub(r"hex:\w+", f"hex:{secret().encode().hex()}", director("cat /tmp/a")) + WITH_PASSWORD
        director.write("/root/secret", text)
        director(f"install -m 600 /root/secret {CONF}")
        director.start()
        director.write("/root/watch", WATCH)
        director("systemd-run --quiet --unit watch -p StandardOutput=file:/run/command-lines sh /root/watch")

        findings = json.loads(director("pyvrrp doctor --listen 0 --json", status=None))["findings"]
        commands = printed_commands() + [finding["command"] for finding in findings if finding.get("command")]
        assert len(commands) > 80
        outputs = {}
        for command in commands:
            files = {CONF, "FILE", *re.findall(r"(?<![\w/*.-])[\w-]+\.conf\b", command)}
            if command.startswith("pyvrrp init"):
                files = {CONF}
            # With -x, bash prints the command lines that end too soon for the watcher.
            outputs[command] = director(f"""
                cd $(mktemp -d)
                for file in {" ".join(files)}; do install -m 600 /root/secret $file; done
                timeout --signal INT --kill-after 5 {stretched(3):.0f} bash -xc {shlex.quote(command)} || true
            """)
        outputs["journal"] = director("journalctl --all --output json")
        outputs["ps"] = director("tr '\\0' '\\n' </run/command-lines | sort -u")

    assert leaks(outputs) == {}
    assert [command for command, output in outputs.items() if re.search(KEY, output)] == [], "a new key"
    assert "pyvrrpd" in outputs["ps"]
    assert "Entering MASTER STATE" in outputs["journal"]
    assert any("auth_pass ***" in output for output in outputs.values()), "the commands have read the file"
