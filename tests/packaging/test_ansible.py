"""The playbooks of examples/ansible, with the real Ansible, on machines with the real systemd."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import yaml

from tests.packaging.helpers.booted_pair import SYSTEM
from tests.packaging.helpers.director import CONF, HAS_VIP, BootedDirector
from tests.releases import ROOT
from tests.topology.helpers.net import Net
from tests.unit.docs.helpers.pages import FENCE

pytestmark = [
    pytest.mark.root,
    pytest.mark.release,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(not shutil.which("ansible-playbook"), reason="needs ansible-core"),
    pytest.mark.skipif(not Path("/usr/lib/python3/dist-packages/apt").exists(), reason="needs python3-apt"),
]

PAGE = ROOT / "docs/ansible-and-puppet.md"
SERVERS = ("192.0.2.21", "192.0.2.22")
SSH = """#!/bin/bash
# Stands in for ssh, whose last arguments are the host and the command.
exec "$(dirname "$0")/enter-${*: -2:1}" "${*: -1}"
"""
DEPLOY = """#!/bin/sh -e
systemctl stop web
[ "$1" != broken ]
echo "$1" >>/run/releases
systemctl start web
"""
WEB = "[Service]\nExecStart=/usr/bin/python3 -m http.server --directory /srv 80\n"


def block(language: str, word: str) -> str:
    """The block of the guide that has this word."""
    (text,) = (text for _, found, text in FENCE.findall(PAGE.read_text()) if found == language and word in text)
    return text


class Site:
    """A copy of the example's folder, and machines without pyvrrp for its inventory."""

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self._stack, self._directory = stack, directory
        self._net = stack.enter_context(closing(Net()))
        self._net.add_bridge("br0")
        self.folder = shutil.copytree(ROOT / "examples/ansible", directory / "ansible")
        self._write_program("ssh", SSH)
        self.output = ""

    def _write_program(self, name: str, text: str) -> None:
        (self._directory / name).write_text(text)
        (self._directory / name).chmod(0o755)

    def boot(self, address: str) -> BootedDirector:
        machine = self._stack.enter_context(closing(BootedDirector(self._directory / address)))
        port = f"port{address.rpartition('.')[2]}"
        machine.move_cable(self._net.switch.namespace, port)
        self._net.switch.run_ip(f"link set {port} master br0 up")
        machine(f"""
            ip -4 address flush dev eth0; ip address add {address}/24 dev eth0
            rm -rf {CONF} /var/lib/pyvrrp /var/lib/man-db/auto-update /var/lib/apt/lists/*_*
        """)
        self._write_program(f"enter-{address}", f'#!/bin/sh\nexec {shlex.join(machine._enter("")[:-1])} "$1"\n')
        return machine

    def run(self, command: str, status: int = 0) -> dict[str, int]:
        """Run a command in the folder. Returns the number of changed tasks for each host."""
        settings = {
            "PATH": f"{os.environ['PATH']}:{Path(sys.executable).parent}",
            "LC_ALL": "C.UTF-8",
            "ANSIBLE_HOME": str(self._directory / "home"),
            "ANSIBLE_SSH_EXECUTABLE": str(self._directory / "ssh"),
            "ANSIBLE_SSH_ARGS": "",
            "ANSIBLE_SSH_TRANSFER_METHOD": "piped",
            "ANSIBLE_PIPELINING": "true",
            "ANSIBLE_REMOTE_USER": "root",
            "ANSIBLE_PYTHON_INTERPRETER": "/usr/bin/python3",
        }
        done = subprocess.run(
            ["bash", "-ec", command],
            cwd=self.folder,
            env=os.environ | settings,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self.output = done.stdout
        sys.stdout.write(f"$ {command}\n{done.stdout}")
        assert done.returncode == status
        return {host: int(count) for host, count in re.findall(r"(?m)^(\S+) +: ok=\d+ +changed=(\d+)", done.stdout)}

    def configure(self, options: str = "", status: int = 0) -> dict[str, int]:
        return self.run(f"{block('sh', 'directors.yml').strip()} {options}", status)

    def deploy(self, options: str = "", status: int = 0) -> dict[str, int]:
        return self.run(f"{block('sh', 'deploy.yml').strip()} {options}", status)

    def edit(self, old: str, new: str) -> None:
        for path in self.folder.glob("*.conf"):
            assert old in path.read_text()
            path.write_text(path.read_text().replace(old, new))

    def changed_by(self, task: str) -> list[str]:
        """The hosts that this task has changed in the last run, in their order."""
        return re.findall(rf"TASK \[{task}\] \*+\n+changed: \[([^] ]+)", self.output)


def fingerprint(director: BootedDirector) -> str:
    """The package, the file, and the running program with its last reload."""
    daemon = json.loads(director("pyvrrp show --json"))["daemon"]
    files = director(f"dpkg-query -W pyvrrp; stat -c '%i %Y' {CONF} /var/cache/pyvrrp.deb")
    return f"{files} {daemon['started']} {daemon['last_reload']}"


def raise_version(site: Site) -> None:
    site.run("""
        dpkg-deb -R pyvrrp_*.deb ../new; rm pyvrrp_*.deb
        sed -i 's/^Version: .*/&.1/' ../new/DEBIAN/control
        dpkg-deb -Znone -b ../new pyvrrp_new.deb; rm -r ../new
    """)


def install(site: Site, first: BootedDirector, second: BootedDirector) -> None:
    """The pool comes later, because doctor would prevent the start on a kernel without IPVS."""
    site.run(block("sh", "pyvrrp init"))
    site.run("sed -i.complete -E '/^virtual_server/,$d; /keep_connections|share_drains|track_virtual/d' *.conf")
    site.configure("--check")
    for director in (first, second):
        director(f"[ ! -e /usr/bin/pyvrrp ]; [ ! -e {CONF} ]")
    site.configure()
    assert site.changed_by("Start and enable the service") == ["first", "second"]
    first.until(HAS_VIP)
    second.until("pyvrrp show | grep -q 'this machine can take over'")


def change_and_upgrade(site: Site, directors: list[BootedDirector]) -> None:
    before = list(map(fingerprint, directors))
    assert site.configure() == {"first": 0, "second": 0}

    site.edit("virtual_router_id 10", "virtual_router_id 11")
    for options in ("--check", ""):
        site.configure(options, status=2)
        assert "the change of main can cause a split brain" in site.output
    site.edit("virtual_router_id 11", "virtual_router_id 10")

    site.run("for file in *.conf; do mv $file.complete $file; done")
    raise_version(site)
    site.configure("--check --diff")
    assert site.changed_by("Write the configuration") == ["second", "first"]
    assert "hex:" in (site.folder / "first.conf").read_text()
    assert "hex:" not in site.output, "the signing key is secret"
    assert list(map(fingerprint, directors)) == before

    site.configure()
    assert site.changed_by("Install the package") == ["second", "first"]
    assert site.changed_by("Reload") == ["second", "first"]
    for director in directors:
        assert director("dpkg-query -W pyvrrp").endswith(".1")
        director(f"pyvrrp show | grep {SERVERS[0]}")
        assert "hex:" not in director("journalctl --all --no-pager"), "the signing key is secret"
    assert site.configure() == {"first": 0, "second": 0}


def validate(site: Site, director: BootedDirector) -> None:
    """The task of the guide, with a daemon that cannot see the temporary files of Ansible."""
    hardened = (ROOT / "conf/pyvrrp.service.d/hardened.conf").read_text()
    director.write(f"{SYSTEM}/pyvrrp.service.d/hardened.conf", hardened)
    director("systemctl daemon-reload; systemctl restart pyvrrp")
    play = {"hosts": "second", "gather_facts": False, "tasks": yaml.safe_load(block("yaml", "validate:"))}
    (site.folder / "validate.yml").write_text(json.dumps([play]))
    template, running = site.folder / "keepalived.conf.j2", director(f"cat {CONF}")
    director.write("/etc/keepalived/part.conf", "global_defs {\nrouter_id included\n}\n")

    template.write_text(running.replace("virtual_router_id 10", "virtual_router_id 11"))
    site.run("ansible-playbook -i inventory.ini validate.yml", status=2)
    assert "can cause a split brain" in site.output
    assert director(f"cat {CONF}") == running

    template.write_text(f"{running}\ninclude part.conf\n")
    assert site.run("ansible-playbook -i inventory.ini validate.yml") == {"second": 1}
    as_member = "setpriv --reuid nobody --regid pyvrrp --clear-groups pyvrrp reload --plan"
    assert "cannot be read: Permission denied" in director(f"{as_member} {CONF}", status=1)
    assert "run the command as root" in director(f"echo 'include {CONF}' | {as_member} -", status=4)


def deploy(site: Site, directors: list[BootedDirector], servers: list[BootedDirector]) -> None:
    def releases() -> list[str]:
        return [server("cat /run/releases 2>/dev/null || true") for server in servers]

    def drained() -> list[list[str]]:
        pools = (json.loads(director("pyvrrp show --json"))["lvs"]["virtual_servers"][0] for director in directors)
        return [[server["address"] for server in pool["real_servers"] if server["drained"]] for pool in pools]

    site.deploy("--check")
    assert releases() == ["", ""]
    site.deploy()
    assert releases() == ["1.4.2", "1.4.2"]
    assert drained() == [[], []]
    assert site.deploy() == dict.fromkeys(SERVERS, 0)

    site.deploy("-e release=broken", status=2)
    assert drained() == [[f"{SERVERS[0]}:80"]] * 2
    site.run("sed -i 's/--wait 20m/--wait 3s/' deploy.yml")
    site.deploy(f"-e release=1.4.3 --limit {SERVERS[1]}", status=2)
    assert drained() == [[f"{SERVERS[0]}:80"]] * 2, "the last server stays in the pool"
    assert releases() == ["1.4.2", "1.4.2"]

    site.run(f"cp {ROOT}/examples/ansible/deploy.yml .")
    site.deploy("-e director=second")
    assert releases() == ["1.4.2\n1.4.2", "1.4.2"], "the former release is deployed again where the new one failed"
    assert drained() == [[], []]


def test_the_playbooks_run_a_site(package: Path, tmp_path: Path) -> None:
    with ExitStack() as stack:
        site = Site(stack, tmp_path)
        shutil.copy(next(package.glob("pyvrrp_*.deb")), site.folder)
        master, backup = directors = [site.boot("192.0.2.1"), site.boot("192.0.2.2")]
        servers = [site.boot(address) for address in SERVERS]
        for server in servers:
            server.write(f"{SYSTEM}/web.service", WEB)
            server.write("/usr/local/bin/deploy", DEPLOY)
            server("chmod +x /usr/local/bin/deploy; systemctl daemon-reload; systemctl start web")
        install(site, master, backup)
        with master.stays_master():
            change_and_upgrade(site, directors)
            deploy(site, directors, servers)
            assert "Entering MASTER STATE" not in backup.journal()
            validate(site, backup)
