"""The playbooks of examples/ansible, with the real Ansible, on machines with the real systemd."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import cycle, product
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.markers import MARKER
from tests.packaging.helpers.booted_pair import SYSTEM
from tests.packaging.helpers.director import CONF, HAS_VIP, BootedDirector
from tests.releases import ROOT
from tests.topology.helpers.net import Net
from tests.unit.docs.helpers.pages import FENCE

pytestmark = [
    pytest.mark.root,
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


class AnsibleProject:
    """A copy of the example's folder, and machines without pyvrrp for its inventory."""

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self._stack, self._directory = stack, directory
        self._net = stack.enter_context(closing(Net()))
        self._net.add_bridge("br0")
        self.folder = shutil.copytree(ROOT / "examples/ansible", directory / "ansible")
        self._write_program("ssh", SSH)
        self.output = ""
        self.machines: list[BootedDirector] = []
        self.secrets: set[str] = set()
        """No output and no journal may have one of these."""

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
        self.machines.append(machine)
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
        logs = done.stdout + "".join(machine("journalctl --all --output json") for machine in self.machines)
        assert [secret for secret in self.secrets if secret in logs] == []
        return {host: int(count) for host, count in re.findall(r"(?m)^(\S+) +: ok=\d+ +changed=(\d+)", done.stdout)}

    def configure(self, options: str = "", status: int = 0) -> dict[str, int]:
        return self.run(f"{block('sh', 'directors.yml').strip()} {options}", status)

    def deploy(self, options: str = "", status: int = 0) -> dict[str, int]:
        return self.run(f"{block('sh', 'deploy.yml').strip()} {options}", status)

    def edit(self, old: str, new: str) -> None:
        for path in self.folder.glob("*.conf"):
            assert old in path.read_text()
            path.write_text(path.read_text().replace(old, new))

    @contextmanager
    def edited(self, old: str, new: str) -> Iterator[None]:
        texts = {path: path.read_text() for path in self.folder.glob("*.conf")}
        self.edit(old, new)
        yield
        for path, text in texts.items():
            path.write_text(text)

    def changed_by(self, task: str) -> list[str]:
        """The hosts that this task has changed in the last run, in their order."""
        return re.findall(rf"(?s)TASK \[{task}\] \*+\n(?:(?!TASK \[).)*?changed: \[([^] ]+)", self.output)


def fingerprint(director: BootedDirector) -> str:
    """The package, the file, and the running program with its last reload."""
    daemon = json.loads(director("pyvrrp show --json"))["daemon"]
    files = director(f"dpkg-query -W pyvrrp; stat -c '%i %Y' {CONF} /var/cache/pyvrrp.deb")
    return f"{files} {daemon['started']} {daemon['last_reload']}"


def raise_version(site: AnsibleProject) -> None:
    site.run("""
        dpkg-deb -R pyvrrp_*.deb ../new; rm pyvrrp_*.deb
        sed -i 's/^Version: .*/&.1/' ../new/DEBIAN/control
        dpkg-deb -Znone -b ../new pyvrrp_new.deb; rm -r ../new
    """)


def install(site: AnsibleProject, first: BootedDirector, second: BootedDirector) -> None:
    """The pool comes later, because doctor would prevent the start on a kernel without IPVS."""
    site.run(block("sh", "pyvrrp init"))
    site.secrets.update(re.findall(r"hex:(\w{16})", (site.folder / "first.conf").read_text()))
    assert site.secrets
    site.run("sed -i.complete -E '/^virtual_server/,$d; /keep_conn|reset_broken|share_drains|track_virtual/d' *.conf")
    site.configure("--check")
    for director in (first, second):
        director(f"[ ! -e /usr/bin/pyvrrp ]; [ ! -e {CONF} ]")
    site.configure()
    assert site.changed_by("Start and enable the service") == ["first", "second"]
    first.until(HAS_VIP)
    second.until("pyvrrp show | grep -q 'this machine can take over'")


def change_and_upgrade(site: AnsibleProject, directors: list[BootedDirector]) -> None:
    before = list(map(fingerprint, directors))
    assert site.configure() == {"first": 0, "second": 0}

    site.edit("virtual_router_id 10", "virtual_router_id 11")
    for options in ("--check", ""):
        site.configure(options, status=2)
        assert "the change of main can cause a split brain" in site.output
    site.edit("virtual_router_id 11", "virtual_router_id 10")

    site.run("for file in *.conf; do mv $file.complete $file; done")
    raise_version(site)
    site.configure("--check --diff -vvv")
    assert site.changed_by("Write the configuration") == ["second", "first"]
    assert list(map(fingerprint, directors)) == before

    site.configure()
    assert site.changed_by("Install the package") == ["second", "first"]
    assert site.changed_by("Reload") == ["second", "first"]
    for director in directors:
        assert director("dpkg-query -W pyvrrp").endswith(".1")
        director(f"pyvrrp show | grep {SERVERS[0]}")
    assert site.configure() == {"first": 0, "second": 0}


def validate(site: AnsibleProject, director: BootedDirector) -> None:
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

    template.write_text(running.replace("vrrp_instance", "vrrp_instanse"))
    site.run("ansible-playbook -i inventory.ini validate.yml", status=2)
    assert "a new error would remove instance main" in site.output

    template.write_text(running + "global_defs {\nrouter_it misspelled\n}\n")
    site.run("ansible-playbook -i inventory.ini validate.yml", status=2)
    assert "an error that the running configuration does not have" in site.output

    template.write_text(f"{running}\ninclude part.conf\n")
    assert site.run("ansible-playbook -i inventory.ini validate.yml --diff") == {"second": 1}
    as_member = "setpriv --reuid nobody --regid pyvrrp --clear-groups pyvrrp reload --plan"
    assert "cannot be read: Permission denied" in director(f"{as_member} {CONF}", status=1)
    assert "run the command as root" in director(f"echo 'include {CONF}' | {as_member} -", status=4)


def boot_servers(site: AnsibleProject) -> list[BootedDirector]:
    servers = [site.boot(address) for address in SERVERS]
    for server in servers:
        server.write(f"{SYSTEM}/web.service", WEB)
        server.write("/usr/local/bin/deploy", DEPLOY)
        server("chmod +x /usr/local/bin/deploy; systemctl daemon-reload; systemctl start web")
    return servers


def real_servers(director: BootedDirector) -> list[dict[str, Any]]:
    return list(json.loads(director("pyvrrp show --json"))["lvs"]["virtual_servers"][0]["real_servers"])


def deploy(site: AnsibleProject, directors: list[BootedDirector], servers: list[BootedDirector]) -> None:
    def releases() -> list[str]:
        return [server("cat /run/releases 2>/dev/null || true") for server in servers]

    def drained() -> list[list[str]]:
        return [[server["address"] for server in real_servers(director) if server["drained"]] for director in directors]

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
    assert releases() == ["1.4.2\n1.4.2"] * 2, "the former release is deployed again where a run has failed"
    assert drained() == [[], []]


@pytest.fixture
def site(package: Path, tmp_path: Path) -> Iterator[AnsibleProject]:
    with ExitStack() as stack:
        site = AnsibleProject(stack, tmp_path)
        shutil.copy(next(package.glob("pyvrrp_*.deb")), site.folder)
        yield site


@pytest.mark.release
def test_the_playbooks_run_a_site(site: AnsibleProject) -> None:
    master, backup = directors = [site.boot("192.0.2.1"), site.boot("192.0.2.2")]
    servers = boot_servers(site)
    install(site, master, backup)
    with master.stays_master():
        change_and_upgrade(site, directors)
        deploy(site, directors, servers)
        assert "Entering MASTER STATE" not in backup.journal()
        validate(site, backup)


CHECKED = f"""
vrrp_script app {{
    script "/bin/true"
    interval 1
    timeout 20
    fall 2
}}
vrrp_instance old {{
    interface eth0
    virtual_router_id 20
    priority {{{{ 100 if inventory_hostname == 'first' else 90 }}}}
    authentication {{
        auth_type PASS
        auth_pass {MARKER}
    }}
    virtual_ipaddress {{
        192.0.2.20/24
    }}
}}
"""
"""Without enable_script_security, `pyvrrp check` has status 6 for its script, but finds no error."""
POOL = """
virtual_server 192.0.2.10 80 {
    protocol TCP
    lb_algo rr
    lb_kind DR
    delay_loop 1
    real_server 192.0.2.21 80 {
        MISC_CHECK {
            misc_path /bin/false
        }
    }
}
"""
SLOW_FAILURE = '"/usr/bin/timeout 8 /bin/sleep 60"'
NOT_PASSED = "Correct the file, and run the playbook again"
REFUSED_CHANGES = [
    ("vrrp_instance main", "vrrp_instanse main", "`vrrp_instanse` is not a keyword"),
    ("key 1 hex:", "kye 1 hex:", "`kye` is not a keyword"),
    ("key 1 hex:", "key 1\nhex:", "`***` is not a keyword"),
    ("auth_pass ", "auth_pas ", "`auth_pas` is not a keyword"),
    ("virtual_router_id 10", "virtual_router_id 11", "can cause a split brain"),
    ("virtual_router_id 10", "virtual_router_id {{ 10 }", "unexpected '}'"),
    ("virtual_router_id 10", "virtual_router_id {{ number }}", "'number' is undefined"),
]


@pytest.mark.release
def test_a_wrong_change_never_reaches_the_master(site: AnsibleProject) -> None:
    master, backup = directors = [site.boot("192.0.2.1"), site.boot("192.0.2.2")]
    install(site, master, backup)
    site.secrets.add(MARKER)
    site.edit("vrrp_instance main {", f"{CHECKED}vrrp_instance main {{\ntrack_script {{\napp\n}}")
    site.configure("--diff -vvv")
    master.until("pyvrrp show --exit-code >/dev/null")
    before = fingerprint(master)

    def fails(reason: str, options: str = "") -> None:
        site.configure(options, status=2)
        assert reason in site.output
        assert fingerprint(master) == before

    with master.stays_master():
        for old, new, reason in REFUSED_CHANGES:
            files = [director(f"cat {CONF}") for director in directors]
            with site.edited(old, new):
                fails(reason, "--diff -vvv")
            assert [director(f"cat {CONF}") for director in directors] == files

        for command in ('"/bin/false"', SLOW_FAILURE):
            with site.edited('"/bin/true"', command):
                fails(NOT_PASSED)
            backup.until("pyvrrp show --exit-code >/dev/null || [ $? = 10 ]")
            assert [director(f"cat {CONF}") for director in directors] == files

        with site.edited("vrrp_script app {", f"{POOL}vrrp_script app {{"):  # this failure causes no FAULT
            fails(NOT_PASSED)
            fails(NOT_PASSED)

        backup("systemctl stop pyvrrp")
        with site.edited("key 1 hex:", "kye 1 hex:"):
            fails("`kye` is not a keyword", "--diff -vvv")
        weighted = f"vrrp_script slow {{\nscript {SLOW_FAILURE}\ninterval 20\nweight -20\n}}\n"
        with site.edited("vrrp_instance old {", f"{weighted}vrrp_instance old {{\ntrack_script {{\nslow\n}}"):
            fails(NOT_PASSED)
            assert site.changed_by("Start and enable the service") == ["second"]

        site.configure()
        backup("pyvrrp show --exit-code", status=10)
        assert site.configure() == {"first": 0, "second": 0}

        with site.edited("vrrp_script app {", f"{POOL}vrrp_script app {{"):
            site.configure("-e '{may_fail: [MISC_CHECK of 192.0.2.21:80 in TCP 192.0.2.10:80]}'")
        assert site.changed_by("Reload") == ["second", "first"]
        before = fingerprint(master)

        backup(f"echo 'global_defs {{' >>{CONF}")  # the daemon refuses to restart with a damaged file
        raise_version(site)
        fails("The daemon still runs the old program")


INSTANCE = f"""
vrrp_instance main {{
    interface eth0
    virtual_router_id 10
    advert_int 2
    priority PRIORITY
    authentication {{
        auth_type PASS
        auth_pass {MARKER}
    }}
    virtual_ipaddress {{
        192.0.2.10/24
    }}
}}
"""


def start_with_ha_suspend(site: AnsibleProject, pool: str = POOL) -> list[BootedDirector]:
    """Returns the master and the backup. A director's check of the only server fails while it has /run/down."""
    directors = []
    site.secrets.add(MARKER)
    for name, address, priority in (("first", "192.0.2.1", "100"), ("second", "192.0.2.2", "90")):
        text = INSTANCE.replace("PRIORITY", priority) + pool.replace("delay_loop 1", "delay_loop 1\nha_suspend")
        text = text.replace("/bin/false", '"/usr/bin/test ! -e /run/down"')
        (site.folder / f"{name}.conf").write_text(text)
        director = site.boot(address)
        site.run(f"cat pyvrrp_*.deb | ../enter-{address} 'cat >/tmp/pyvrrp.deb'")
        director.write(CONF, text)
        director(f"chmod 600 {CONF}; dpkg --force-unsafe-io -i /tmp/pyvrrp.deb; systemctl enable --now pyvrrp")
        directors.append(director)
        directors[0].until(HAS_VIP)
    return directors


def test_one_case_of_each_corrected_outage_and_leak(site: AnsibleProject) -> None:
    """Each run of a playbook is costly, so the other tests run only before a release."""
    master, backup = directors = start_with_ha_suspend(site)
    files = [director(f"cat {CONF}") for director in directors]
    failing_script = 'vrrp_script app {\nscript "/bin/false"\n}\nvrrp_instance main {\ntrack_script {\napp\n}'
    mistakes = [
        ("virtual_router_id 10", "virtual_router_id {{ 10 }", "unexpected '}'"),  # the error had the whole file
        ("vrrp_instance main {", failing_script, NOT_PASSED),  # the master got it, and both went to FAULT
        ("! -e /run/down", "-e /run/down", NOT_PASSED),  # it fails only on the master, which then had no server
    ]
    with master.stays_master():
        for old, new, reason in mistakes:
            with site.edited(old, new):
                site.configure("--diff -vvv", status=2)
            assert reason in site.output
            assert [director(f"cat {CONF}") for director in directors] == files
            assert real_servers(master)[0]["alive"]
            backup.until("pyvrrp show --exit-code >/dev/null || [ $? = 10 ]")

    site.boot(SERVERS[0])("echo 1.4.2 >/var/lib/deployed-release")
    master("touch /run/down")
    master.until("""pyvrrp show --json | grep -E '"alive": ?false'""")
    site.deploy(f"-e director=second --limit {SERVERS[0]}", status=2)
    assert "This server is out of the pool" in site.output, "the suspended backup calls it healthy"


@pytest.mark.release
def test_a_second_run_changes_nothing_under_the_name_keepalived(site: AnsibleProject) -> None:
    directors = start_with_ha_suspend(site, pool="")
    for director in directors:
        director("systemctl disable --now pyvrrp; pyvrrp install --as-keepalived --yes; systemctl daemon-reload")
    site.configure()
    for director in directors:
        assert director("systemctl is-enabled keepalived") == "enabled"
    assert site.configure() == {"first": 0, "second": 0}


@pytest.mark.release
def test_a_failure_on_the_master_is_undone_everywhere(site: AnsibleProject) -> None:
    master, _ = directors = start_with_ha_suspend(site)
    listing = "stat -c '%n %a' /etc/keepalived/*"
    names = [director(listing) for director in directors]
    files = [director(f"cat {CONF}") for director in directors]

    def fails(reason: str, options: str = "") -> None:
        site.configure(options, status=2)
        assert reason in site.output
        assert [director(listing) for director in directors] == names
        assert [director(f"cat {CONF}") for director in directors] == files
        for director in directors:
            assert json.loads(director("pyvrrp reload --plan --json"))["changes"] == []
        assert real_servers(master)[0]["alive"]

    with master.stays_master():
        with site.edited("! -e /run/down", "-e /run/down"):
            fails(NOT_PASSED, "--diff -vvv")
            fails(NOT_PASSED)
            fails("Include the master", "--limit second")

        master("touch /run/master")
        script = 'vrrp_script app {\nscript "/usr/bin/test ! -e /run/master"\nweight -5\n}\n'
        with site.edited("vrrp_instance main {", f"{script}vrrp_instance main {{\ntrack_script {{\napp\n}}"):
            fails(NOT_PASSED)

        site.edit("/run/down", "/run/dead")
        site.configure()
        assert site.changed_by("Reload") == ["second", "first"]
        assert [director(listing) for director in directors] == names


@pytest.mark.release
def test_the_run_after_an_interrupted_one_tests_its_checks(site: AnsibleProject) -> None:
    """Without its rescue, the playbook leaves the same state as after Ctrl-C during the reload of the master."""
    master, _ = directors = start_with_ha_suspend(site)
    plays = yaml.safe_load((site.folder / "directors.yml").read_text())
    del plays[-2]["tasks"][-1]["rescue"]
    (site.folder / "interrupted.yml").write_text(json.dumps(plays))

    with site.edited("! -e /run/down", "-e /run/down"):
        site.run(block("sh", "directors.yml").replace("directors.yml", "interrupted.yml"), status=2)
        assert not real_servers(master)[0]["alive"]
        site.configure(status=2)
        assert NOT_PASSED in site.output
        master("grep MISC_CHECK /var/cache/pyvrrp.untested")

    site.configure()
    assert real_servers(master)[0]["alive"]
    for director in directors:
        director("[ ! -e /var/cache/pyvrrp.untested ]")


@pytest.mark.release
def test_a_check_can_change_while_no_director_has_the_address_of_its_pool(site: AnsibleProject) -> None:
    start_with_ha_suspend(site, POOL.replace("192.0.2.10", "192.0.2.11"))
    site.edit("/run/down", "/run/dead")
    site.configure()
    assert site.changed_by("Reload") == ["second", "first"]


@pytest.mark.release
def test_a_deployment_does_not_believe_a_suspended_backup(site: AnsibleProject) -> None:
    master, _ = start_with_ha_suspend(site)
    site.boot(SERVERS[0])("echo 1.4.2 >/var/lib/deployed-release")
    site.run("sed -i '/^second /a unreachable ansible_host=192.0.2.3' inventory.ini")
    site.run(r"printf '#!/bin/sh\nexit 255\n' >../enter-192.0.2.3; chmod +x ../enter-192.0.2.3")  # as ssh fails
    options = f"-e director=second --limit {SERVERS[0]}"
    assert site.deploy(options) == {SERVERS[0]: 0}

    master("touch /run/down")
    master.until("""pyvrrp show --json | grep -E '"alive": ?false'""")
    site.deploy(options, status=2)
    assert "This server is out of the pool" in site.output

    site.run("sed -i '/^first /d' inventory.ini")
    site.deploy(options, status=2)
    assert "no master in the inventory answers" in site.output


@pytest.mark.release
def test_the_next_deployment_repairs_each_failure(site: AnsibleProject) -> None:
    """Each step fails on each server. In turn, the next run goes back, repeats the release, or has a later one."""
    director = site.boot("192.0.2.1")
    servers = boot_servers(site)
    site.run(block("sh", "pyvrrp init"))
    site.run(
        f"cat pyvrrp_*.deb | ../enter-192.0.2.1 'cat >/tmp/pyvrrp.deb'; ../enter-192.0.2.1 'cat >{CONF}' <first.conf"
    )
    director("dpkg --force-unsafe-io -i /tmp/pyvrrp.deb")
    director.start()
    site.run("sed -i 's/--wait 20m/--wait 30s/' deploy.yml")  # for a run that begins with the last server
    plays = yaml.safe_load((site.folder / "deploy.yml").read_text())
    steps = plays[-1]["tasks"][-1]["block"]
    release = 0
    site.deploy(f"-e release={release}")

    def repair(release: int) -> None:
        site.deploy(f"-e release={release}")
        assert [server("tail -n 1 /run/releases") for server in servers] == [str(release)] * 2
        assert [(server["alive"], server["drained"]) for server in real_servers(director)] == [(True, False)] * 2

    # A step that fails has had no effect or all of it. So the failure comes before the first step, or after one.
    for (position, address), advance in zip(product(range(len(steps) + 1), SERVERS), cycle((0, 1, 2))):
        steps.insert(position, {"fail": {}, "when": f"inventory_hostname == '{address}'"})
        (site.folder / "failing.yml").write_text(json.dumps(plays))
        del steps[position]
        site.run(f"ansible-playbook -i inventory.ini failing.yml -e release={release + 1}", status=2)
        assert "run the playbook again" in site.output
        release += advance
        repair(release)

    site.deploy(f"-e release=broken --limit {SERVERS[1]}", status=2)  # its service stays stopped
    repair(release)

    director(f"pyvrrp drain {SERVERS[1]}")
    site.deploy(f"-e release={release}", status=2)
    director(re.findall(r"pyvrrp undrain \S+ --wait 2m", site.output)[-1])
    site.deploy(f"-e release={release} -e director=second", status=2)
    assert "-e director=NAME" in site.output
    assert site.deploy(f"-e release={release}") == dict.fromkeys(SERVERS, 0)


@pytest.mark.release
def test_a_deployment_covers_both_ports_of_a_server(site: AnsibleProject) -> None:
    director = site.boot("192.0.2.1")
    for server in boot_servers(site):
        server("systemd-run --quiet --unit other python3 -m http.server --directory /srv 8080")
    site.run(block("sh", "pyvrrp init"))
    text = (site.folder / "first.conf").read_text()
    pool = text[text.index("\nvirtual_server ") :]
    director.write(CONF, text + pool.replace(" 80 {", " 8080 {"))
    site.run("cat pyvrrp_*.deb | ../enter-192.0.2.1 'cat >/tmp/pyvrrp.deb'")
    director("dpkg --force-unsafe-io -i /tmp/pyvrrp.deb")
    director.start()

    def drained() -> list[str]:
        pools = json.loads(director("pyvrrp show --json"))["lvs"]["virtual_servers"]
        return sorted(server["address"] for pool in pools for server in pool["real_servers"] if server["drained"])

    site.deploy("-e release=broken", status=2)
    assert drained() == [f"{SERVERS[0]}:80", f"{SERVERS[0]}:8080"]
    site.deploy()
    assert drained() == []
