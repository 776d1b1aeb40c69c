"""The container of docs/containers.md, without a container engine.

The steps of the Dockerfile run in a clean Debian. Then the image runs on two directors with the rights, folders and
command of the manifest, and with its configuration. A web server takes the place of the Kubernetes API server.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
import yaml
from werkzeug.wrappers import Request, Response

from tests.logs import watch
from tests.topology.helpers.clouds import Cloud
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.servers import NAMES, certificates
from tests.waiting import until

pytestmark = pytest.mark.release

ROOT = Path(__file__).resolve().parents[2]
FILES = ROOT / "conf/container"
POD: dict[str, Any] = yaml.safe_load((FILES / "control-plane.yaml").read_text())
(CONTAINER,) = POD["spec"]["containers"]
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
MOUNTS = "mount -t proc proc proc; mount --rbind /dev dev"


def instructions() -> list[tuple[str, str]]:
    """The instructions of the last stage of the Dockerfile. test_docker.py also runs the build stage."""
    text = re.sub(r"^#.*\n", "", (FILES / "Dockerfile").read_text(), flags=re.MULTILINE).replace("\\\n", "")
    text = text[text.rindex("FROM ") :]
    return [(word, rest) for word, _, rest in (line.partition(" ") for line in text.splitlines())]


@pytest.fixture(scope="module")
def image(package: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The file system of the image."""
    place = tmp_path_factory.mktemp("image") / "root"
    for word, rest in instructions():
        if word == "FROM":
            release = rest.partition(":")[2].removesuffix("-slim")
            system = subprocess.check_output([ROOT / "tests/debian", "--root", release], text=True).strip()
            subprocess.run(["cp", "--archive", "--one-file-system", system, place], check=True)
            for name in ("hosts", "resolv.conf"):
                shutil.copy(f"/etc/{name}", place / "etc")
        elif word == "COPY":
            _, pattern, target = rest.split()
            for path in package.glob(Path(pattern).name):
                shutil.copy(path, place / target[1:])
        elif word == "RUN":
            script = f"cd {place}; {MOUNTS}; exec chroot . env -i {PATH} sh -c {shlex.quote(rest)}"
            done = subprocess.run(["unshare", "--mount", "sh", "-ec", script], capture_output=True, text=True)
            assert done.returncode == 0, done.stdout + done.stderr
        else:
            assert word in ("ENV", "ENTRYPOINT")
    return place


class Containers:
    """Runs the image on the hosts of a lab, as the manifest says."""

    def __init__(self, lab: Lab, image: Path, conf: str) -> None:
        self._lab, self._image, self._conf = lab, image, conf
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str) -> None:
        folders = {volume["name"]: self._lab.directory / name / volume["name"] for volume in POD["spec"]["volumes"]}
        for folder in folders.values():
            folder.mkdir(parents=True)
        (folders["config"] / "keepalived.conf").write_text(self._conf)
        script = [f"cd {self._image}", "mount --bind . .", f"cd {self._image}", MOUNTS]
        for mount in CONTAINER["volumeMounts"]:
            target = mount["mountPath"][1:]
            script += [f"mkdir -p {target}", f"mount --bind {folders[mount['name']]} {target}"]
            if mount.get("readOnly"):
                script.append(f"mount -o remount,bind,ro {target}")
        security = CONTAINER["securityContext"]
        assert security["readOnlyRootFilesystem"]
        script.append("mount -o remount,bind,ro .")
        entry = next(rest for word, rest in instructions() if word == "ENTRYPOINT")
        script.append(f"exec chroot . env -i {PATH} {self._rights()} {shlex.join(yaml.safe_load(entry))}")
        command = ["unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", "; ".join(script)]
        with (self._lab.directory / f"{name}.log").open("w") as log:
            self._processes[name] = subprocess.Popen(
                self._lab.hosts[name].command(*command), stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )
        watch(Path(log.name))

    @staticmethod
    def _rights() -> str:
        security = CONTAINER["securityContext"]
        assert security["capabilities"]["drop"] == ["ALL"]
        assert security["allowPrivilegeEscalation"] is False
        kept = "".join(f",+{capability.lower()}" for capability in security["capabilities"]["add"])
        return f"setpriv --bounding-set=-all{kept} --no-new-privs"

    def _first(self, name: str) -> int:
        """Process 1 of the container."""
        outer = self._processes[name].pid
        return int(Path(f"/proc/{outer}/task/{outer}/children").read_text())

    def probe(self, name: str) -> subprocess.CompletedProcess[str]:
        """Run the liveness probe."""
        inside = ["nsenter", f"--target={self._first(name)}", "--mount", "--pid", "--net", "--root", "--wd"]
        probe = CONTAINER["livenessProbe"]["exec"]["command"]
        command = [*inside, "env", "-i", PATH, *self._rights().split(), *probe]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def stop(self, name: str) -> int:
        os.kill(self._first(name), signal.SIGTERM)
        return self._processes[name].wait(30)

    def log(self, name: str) -> str:
        return (self._lab.directory / f"{name}.log").read_text()

    def close(self) -> None:
        for process in self._processes.values():
            process.kill()
            process.wait()


@pytest.fixture
def containers(lab: Lab, image: Path) -> Iterator[Containers]:
    conf = (FILES / "control-plane.conf").read_text()
    for own, other in (
        ("10.0.0.10/", "192.0.2.100/"),
        ("10.0.0.11", lab.address("d1")),
        ("10.0.0.12", lab.address("d2")),
    ):
        assert own in conf
        conf = conf.replace(own, other)
    made = Containers(lab, image, conf.replace("10.0.0.13", "192.0.2.3"))
    yield made
    made.close()


@pytest.mark.root
@pytest.mark.timeout(1800)  # with debootstrap
def test_the_address_of_a_control_plane(lab: Lab, containers: Containers) -> None:
    certificates(lab.directory)
    certificate = (str(lab.directory / f"{NAMES[0]}.crt"), str(lab.directory / f"{NAMES[0]}.key"))

    @Request.application
    def api_server(request: Request) -> Response:
        return Response(status=200 if request.path == "/livez" else 404)

    with ExitStack() as stack:
        servers = {name: Cloud() for name in lab.hosts}
        for name in lab.hosts:
            stack.callback(servers[name].close)
            containers.start(name)
        until(lambda: len(lab.holders()) == 1, "one node has the address while no API server answers", within=60)

        servers["d1"].serve(lab.hosts["d1"], 6443, api_server, certificate)  # as `kubeadm init` does
        until(lambda: lab.holders() == ["d1"], "the first node has the address", within=60)
        servers["d2"].serve(lab.hosts["d2"], 6443, api_server, certificate)
        for name, sentence in (("d1", "This machine has 192.0.2.100."), ("d2", "this machine can take over")):
            until(lambda name=name, sentence=sentence: sentence in containers.probe(name).stdout, name, within=60)
            assert containers.probe(name).returncode == 0

        servers["d1"].close()
        until(lambda: lab.holders() == ["d2"], "the address leaves a node without API server", within=60)
        servers["d1"] = Cloud()
        servers["d1"].serve(lab.hosts["d1"], 6443, api_server, certificate)
        until(lambda: "can take over" in containers.probe("d1").stdout, "the first node is backup", within=60)
        assert containers.stop("d2") == 0
        until(lambda: lab.holders() == ["d1"], "the node that stopped has given up the address", within=60)


def test_the_manifest_fits_the_schema_of_kubernetes() -> None:
    validate = pytest.importorskip("kubernetes_validate")
    validate.validate(POD, validate.latest_version(), strict=True)


def test_the_pod_has_a_share_of_a_busy_processor() -> None:
    assert CONTAINER["resources"]["requests"]["cpu"] == "100m"


def test_a_node_can_start_the_container_without_the_registry() -> None:
    """Without a tag, or with `latest`, Kubernetes asks the registry at each start."""
    _, _, tag = CONTAINER["image"].rpartition("/")[2].partition(":")
    assert tag not in ("", "latest")


def test_the_image_takes_packages_of_all_supported_distributions() -> None:
    """A package needs the Python that built it, or a newer one."""
    newest = max(re.findall(r"(?m)^\| Debian (\d+) \|", (ROOT / "docs/install.md").read_text()))
    release = {"12": "bookworm", "13": "trixie"}[newest]
    assert ("FROM", f"debian:{release}-slim") in instructions()


def test_the_image_has_the_recommended_packages() -> None:
    """Its file system is read-only, so they cannot be added. kmod can load no modules there."""
    (recommended,) = re.findall("^Recommends: (.*)", (ROOT / "conf/deb/control").read_text(), flags=re.MULTILINE)
    steps = next(rest for word, rest in instructions() if word == "RUN")
    assert set(recommended.split(", ")) - {"kmod"} <= set(steps.split())
