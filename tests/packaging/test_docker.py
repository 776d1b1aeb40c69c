"""Pastes docs/containers.md into two machines with a real Docker, and compares the imitated engine with it.

nginx and dnsmasq take the place of the user's images.
"""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass

import pytest

from tests.packaging.helpers.director import CONF, HAS_VIP, VIP, BootedDirector
from tests.packaging.helpers.docker_host import BASE_IMAGE, CHECKOUT, DockerHost, copy_checkout, prepare_system
from tests.releases import ROOT
from tests.topology.helpers.engine import Options
from tests.topology.helpers.machines import COPY
from tests.topology.helpers.net import Net

pytestmark = [pytest.mark.root, pytest.mark.release, pytest.mark.timeout(2400)]  # with debootstrap

PAGE = (ROOT / "docs/containers.md").read_text()


def blocks(heading: str) -> list[str]:
    section = PAGE.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return re.findall(r"```\w*\n(.*?)```", section, re.DOTALL)


(BUILD,) = blocks("Build the image")
INIT, START, TEST = blocks("Start a pair")
INIT += f"cd /etc/keepalived\n{COPY}"
(RUN,) = blocks("Docker and Podman")
PUBLISH, SCRIPT_USER, WEB_CHECK, DNS_CHECK, TRACK_WEB = blocks("A service in a container")
CHECKS = SCRIPT_USER + WEB_CHECK + DNS_CHECK
TRACK = TRACK_WEB.replace("web", "web\ndns")

VIP6 = "2001:db8::10"
IN_COMPOSE_DIRECTORY = f"cd {CHECKOUT}/conf/container"
IN_CONTAINER = "docker exec pyvrrp pyvrrp"
PODMAN_RUN = "podman run --pull never --pids-limit 0"  # the control group of the test may have no controllers
BUILD_SERVERS = f"""
docker build --tag web - <<'END'
FROM {BASE_IMAGE}
RUN apt-get update && apt-get install --yes --no-install-recommends nginx dnsmasq-base
CMD echo "$NAME" >/var/www/html/index.html; exec nginx -g 'daemon off;'
END
docker build --tag dns - <<'END'
FROM web
CMD exec dnsmasq --keep-in-foreground --no-resolv --txt-record="director.test,$NAME"
END
"""


@dataclass
class DockerPair:
    first: DockerHost
    second: DockerHost
    client: BootedDirector

    @property
    def hosts(self) -> dict[str, DockerHost]:
        return {"first": self.first, "second": self.second}

    def until_served_by(self, name: str, vip: str = VIP) -> None:
        url = f"http://[{vip}]/" if ":" in vip else f"http://{vip}/"
        self.client.until(f"curl -s -m 2 {url} | grep -qx {name}")
        for protocol in ("+notcp", "+tcp"):
            self.client.until(f"dig +short +tries=1 {protocol} @{vip} director.test TXT | grep -q {name}")
        (other,) = (host for other_name, host in self.hosts.items() if other_name != name)
        other.until(f"! ip address | grep -q {vip}/")


@pytest.fixture(scope="module")
def machines(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DockerPair]:
    """Both hosts have the images, and also the package that the build stage has made. The client is their router."""
    system, directory = prepare_system(), tmp_path_factory.mktemp("docker")
    files = directory / "files"
    copy_checkout(files)
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, files)  # the images are large
        net = stack.enter_context(closing(Net()))
        net.add_bridge("br0")
        booted = []
        for number, kind in enumerate((DockerHost, DockerHost, BootedDirector), 1):
            machine = stack.enter_context(closing(kind(directory / f"copy{number}", system=system, files=files)))
            machine.move_cable(net.switch.namespace, f"d{number}")
            net.switch.run_ip(f"link set d{number} master br0 up")
            machine(f"ip -4 address flush dev eth0; ip address add 192.0.2.{number}/24 dev eth0")
            machine(f"ip address add 2001:db8::{number}/64 dev eth0 nodad")
            booted.append(machine)
        made = DockerPair(*booted)
        for name, host in made.hosts.items():
            host("ip route add default via 192.0.2.3")
            host.start_docker(name)
        build_images(made)
        allow_ssh(made)
        yield made


def build_images(pair: DockerPair) -> None:
    pair.first(f"""
        docker import /srv/base.tar {BASE_IMAGE}
        cd {CHECKOUT}
        {BUILD}
        docker build --tag stage --target build --file conf/container/Dockerfile .
        docker run --rm --volume $PWD/dist:/dist stage cp -r /package/. /dist
    """)
    pair.first(BUILD_SERVERS)
    pair.first("docker save --output /tmp/files/images.tar pyvrrp:1 web dns")
    pair.second("docker load --input /tmp/files/images.tar")
    for host in pair.hosts.values():
        host(f"dpkg --install {CHECKOUT}/dist/pyvrrp_*.deb")


def allow_ssh(pair: DockerPair) -> None:
    pair.first.write("/root/.ssh/config", "StrictHostKeyChecking accept-new\n")
    key = pair.first("ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/id_ed25519.pub")
    pair.second.write("/root/.ssh/authorized_keys", key)
    pair.second("systemctl start ssh")


@pytest.fixture
def pair(machines: DockerPair) -> Iterator[DockerPair]:
    """The hosts have the files of the guide's `init`, and no container."""
    for host in machines.hosts.values():
        host("rm -rf /etc/keepalived")
    assert "systemctl" not in machines.first(INIT)
    yield machines
    for host in machines.hosts.values():
        host(f"""
            docker logs pyvrrp || true  # a traceback fails the test
            systemctl disable --now pyvrrp
            docker ps --all --quiet | xargs --no-run-if-empty docker rm --force
            docker volume prune --all --force
            podman rm --all --force --time 0
            ip address flush dev eth0 to {VIP}
            ip address flush dev eth0 to {VIP6}
            iptables --flush INPUT
        """)


def until_backup(host: DockerHost, pyvrrp: str = IN_CONTAINER) -> None:
    host.until(f"{pyvrrp} show | grep -q 'this machine can take over'")


def test_from_a_checkout_to_a_passed_test(pair: DockerPair) -> None:
    for host in pair.hosts.values():
        host(f"{IN_COMPOSE_DIRECTORY}; {START}")
        pair.first.until(HAS_VIP)
    until_backup(pair.second)
    said = pair.first(TEST)
    assert f"This machine is ready for {VIP}" in said
    assert "The test passed" in said
    commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=ROOT, text=True)
    assert commit[:8] in pair.first(f"{IN_CONTAINER} --version")
    pair.first(f"{IN_COMPOSE_DIRECTORY}; docker compose down")
    pair.first(HAS_VIP, status=1)
    pair.second.until(HAS_VIP)


def test_the_image_builds_from_a_package_too(machines: DockerPair) -> None:
    machines.first(f"cd {CHECKOUT}; docker build --tag from-package --file conf/container/Dockerfile dist")
    assert machines.first("docker run --rm from-package --version").startswith("pyvrrpd")


def test_the_package_builds_in_a_used_worktree(machines: DockerPair) -> None:
    """Its history is outside the context, so git finds as little as in an archive."""
    machines.first(f"""
        cp -r {CHECKOUT} /tmp/worktree
        cd /tmp/worktree
        rm -r .git
        echo 'gitdir: /elsewhere' >.git
        mkdir .venv
        docker build --tag from-worktree --target build --file conf/container/Dockerfile .
    """)
    files = machines.first("docker run --rm from-worktree ls -A /context /package").split()
    assert ".venv" not in files
    assert len([name for name in files if name.endswith(".deb")]) == 1


def start_with_recipes(host: DockerHost, name: str, publish: str, start: str) -> None:
    host(publish.replace("WEB_IMAGE", f"--env NAME={name} web").replace("DNS_IMAGE", f"--env NAME={name} dns"))
    host.write(CONF, CHECKS + host(f"cat {CONF}").replace("main {\n", f"main {{\n{TRACK}"))
    host(start)


@pytest.mark.parametrize(
    ("start", "pyvrrp"), [(RUN, IN_CONTAINER), ("systemctl enable --now pyvrrp", "pyvrrp")], ids=["container", "host"]
)
def test_the_vip_follows_a_service_in_a_container(pair: DockerPair, start: str, pyvrrp: str) -> None:
    for name, host in pair.hosts.items():
        host("docker run --detach web; docker run --detach dns")  # other processes with the same names
        start_with_recipes(host, name, PUBLISH, start)
        pair.until_served_by("first")
    until_backup(pair.second, pyvrrp)
    for host in pair.hosts.values():
        said = host(f"{pyvrrp} doctor")
        assert f"This machine is ready for {VIP}" in said
        assert [notice for notice in re.findall("notice: .*", said) if "clock" not in notice] == []
    assert f"answered on {VIP} 53/tcp, 53/udp and 80/tcp" in pair.first(f"{pyvrrp} failover --test")

    master, backup = pair.hosts
    for service in ("web", "dns"):
        for fault, repair in (("stop", "start"), ("pause", "unpause")):
            pair.until_served_by(master)
            until_backup(pair.hosts[backup], pyvrrp)
            pair.hosts[master](f"docker {fault} {service}")
            pair.until_served_by(backup)
            pair.hosts[master](f"docker {repair} {service}")
            master, backup = backup, master


def test_the_recipes_with_an_ipv6_vip(pair: DockerPair) -> None:
    pair.first(INIT.replace(f"{VIP}/24", f"{VIP6}/64 --force"))
    for name, host in pair.hosts.items():
        start_with_recipes(host, name, PUBLISH.replace(VIP, f"[{VIP6}]").replace("net.ipv4", "net.ipv6"), RUN)
        pair.until_served_by("first", VIP6)
    until_backup(pair.second)
    assert "53/tcp, 53/udp and 80/tcp" in pair.first(f"{IN_CONTAINER} failover --test")
    pair.first("docker pause dns")
    pair.until_served_by("second", VIP6)


def test_doctor_in_the_image_reads_the_firewall_of_the_host(pair: DockerPair) -> None:
    """nft alone does not show what such rules of iptables do. ufw writes similar ones."""
    pair.first("iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT; iptables -A INPUT -i eth0 -j REJECT")
    said = pair.first(f"{IN_COMPOSE_DIRECTORY}; {START}", status=1)
    assert "the firewall drops VRRP" in said
    assert pair.first("docker ps --quiet") == ""
    pair.first("\n".join(re.findall("(?m)^iptables .*", said)))
    pair.first(f"{IN_COMPOSE_DIRECTORY}; {START}")


@pytest.mark.parametrize("network", ["--publish 80:80", "--network host"])
def test_init_and_doctor_find_the_process_in_a_container(pair: DockerPair, network: str) -> None:
    pair.first(f"docker run --detach {network} web")
    pair.first.until("curl -sf http://127.0.0.1/")
    said = pair.first(f"pyvrrp init --force {CONF} --interface eth0 --vip {VIP}/24 --service nginx")
    assert "`nginx` runs in a container" in said
    pair.first("\n".join(re.findall("(?m)^ {5}.*systemctl.*", said)))
    pair.first.until(HAS_VIP)
    assert "the tracked process nginx runs in a container" in pair.first("pyvrrp doctor")


def test_the_image_tracks_a_process_only_with_pid_host(pair: DockerPair) -> None:
    pair.first("docker run --detach --publish 80:80 web")
    said = pair.first(INIT.replace("--interface", "--force --service nginx --interface"))
    assert "--pid host" in " ".join(said.split())
    (start,) = re.findall("docker compose run .*", said)
    assert "--pid host" in pair.first(f"{IN_COMPOSE_DIRECTORY}; {start}", status=1)
    pair.first(f"{IN_COMPOSE_DIRECTORY}; sed 's/# pid:/pid:/' compose.yaml >/root/compose.yaml")
    pair.first(f"cd /root; {start}")
    pair.first.until(HAS_VIP)


def test_podman_takes_the_same_options(pair: DockerPair) -> None:
    for host in pair.hosts.values():
        host(f"sed -i '/^vrrp_instance/a keep_connections' {CONF}")
    pair.first("podman load --input /tmp/files/images.tar")
    pair.first(f"{PODMAN_RUN} --detach --publish 80:80 web")
    pair.first(RUN.replace("docker run", PODMAN_RUN))
    pair.first.until(HAS_VIP)
    pair.second(f"docker run --detach --publish 80:80 web; {RUN}")
    pair.first.until("podman exec pyvrrp pyvrrp show | grep -q 'would take over'")
    assert re.search("mark .* masquerade", pair.first("nft list table inet netavark"))
    said = pair.first(TEST.replace("docker", "podman"))
    assert "masquerade" not in said
    assert "The test passed" in said


PRINT_RIGHTS = """
grep -E '^(Uid|Cap...|NoNewPrivs):' /proc/self/status
can() { if sh -c "$1" >/dev/null 2>&1; then echo "can: $1"; else echo "cannot: $1"; fi; }
[ $$ = 1 ] && echo 'is process 1'
can 'grep -qx systemd /proc/1/comm'
can 'touch /etc/probe && rm /etc/probe'
can 'cp /bin/true /run/probe'
can /run/probe
can 'echo 64 >/proc/sys/net/ipv4/ip_default_ttl'
can 'nft list tables'
can 'chrt --rr 1 true'
can 'setpriv --reuid 65534 true'
"""


def rights_in_imitation(host: DockerHost, options: Options) -> str:
    return host(shlex.join(options.run_command("sh", "-c", PRINT_RIGHTS)))


@pytest.mark.parametrize(
    "options",
    [
        "--cap-add NET_ADMIN",
        "--cap-add NET_ADMIN --pid host",
        "--read-only --cap-drop ALL --cap-add NET_RAW --security-opt no-new-privileges",
    ],
)
def test_the_imitated_engine_gives_the_rights_of_docker(machines: DockerPair, options: str) -> None:
    run = f"docker run --rm --network host --tmpfs /run {options} --entrypoint sh pyvrrp:1"
    real = machines.first(f"{run} -c {shlex.quote(PRINT_RIGHTS)}")
    assert real == rights_in_imitation(machines.first, Options.parse(options.split()))


def test_the_guide_and_compose_give_the_rights_of_the_imitation(pair: DockerPair) -> None:
    imitated = rights_in_imitation(pair.first, Options.of_the_guide())
    by_run = RUN.strip().replace("--detach --restart always", "--rm --entrypoint sh")
    by_compose = f"{IN_COMPOSE_DIRECTORY}; docker compose run --rm --entrypoint sh pyvrrp"
    for command in (by_run, by_compose):
        assert pair.first(f"{command} -c {shlex.quote(PRINT_RIGHTS)} 2>/dev/null") == imitated
