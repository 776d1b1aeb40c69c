"""A booted copy of Debian 13 with a real Docker and Podman. The engines run only in the namespaces of that copy.

It reaches no registry and no mirror. Its base image comes from debootstrap, and has a directory from which apt and pip
install. The first use takes some minutes; the results stay beside the systems of tests/debian.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
from pathlib import Path

from tests.packaging.helpers.director import BootedDirector
from tests.releases import ROOT

BASE_IMAGE = "debian:trixie-slim"
CHECKOUT = "/tmp/files/checkout"
_SYSTEMS = Path(os.environ.get("PYVRRP_SYSTEMS", "/var/cache/pyvrrp-tests"))
_HOST_PACKAGES = (
    "systemd dbus iproute2 procps curl nftables bind9-dnsutils apt-utils python3-pip openssh-client openssh-server"
    " docker.io docker-cli docker-buildx docker-compose podman crun netavark"
)
_IMAGE_PACKAGES = (
    "bind9-dnsutils ca-certificates curl dnsmasq-base git iproute2 iptables nftables nginx passwd python3-pip"
)
_REQUIREMENTS = "conf/release/requirements.txt"
_PREPARE_HOST = f"""
apt-get update -q
DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends {_HOST_PACKAGES}
rm -rf /srv/packages
mkdir -p /srv/packages/partial
apt-get install -qy --no-install-recommends --download-only \\
    -o Dir::State::status=/srv/base-status -o Dir::Cache::archives=/srv/packages {_IMAGE_PACKAGES}
SKIP_CYTHON=1 pip download --requirement {_REQUIREMENTS} --no-binary dbus-fast --dest /srv/packages
cd /srv/packages
apt-ftparchive packages . >Packages
"""
_PREPARE_BASE = """
echo 'deb [trusted=yes] file:/srv/packages ./' >/etc/apt/sources.list
printf '[global]\\nno-index = true\\nfind-links = /srv/packages\\n' >/etc/pip.conf
echo force-unsafe-io >/etc/dpkg/dpkg.cfg.d/unsafe-io
printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d
chmod +x /usr/sbin/policy-rc.d
rm -rf /var/cache/apt/archives/*.deb /var/lib/apt/lists/*_* /usr/share/doc/* /usr/share/locale/*
"""


def _in_debian(name: str, script: str) -> Path:
    """Run a script in a Debian that no other test changes, and return its directory."""
    environment = {**os.environ, "PYVRRP_SYSTEMS": str(_SYSTEMS / name)}
    subprocess.run([ROOT / "tests/debian", "trixie", "sh", "-ec", script], env=environment, check=True)
    return _SYSTEMS / name / "trixie"


def prepare_system() -> Path:
    """Return the system of a `DockerHost`."""
    host = _in_debian("docker-host", "true")
    recipe = _PREPARE_HOST + _PREPARE_BASE + (ROOT / _REQUIREMENTS).read_text()
    digest = hashlib.sha256(recipe.encode()).hexdigest()
    prepared = host / "srv/prepared"
    if not prepared.exists() or prepared.read_text() != digest:
        base = _in_debian("docker-base", _PREPARE_BASE)
        shutil.copy(base / "var/lib/dpkg/status", host / "srv/base-status")
        _in_debian("docker-host", _PREPARE_HOST)
        subprocess.run(["tar", "-cf", host / "srv/base.tar", "-C", base, ".", "-C", host, "./srv/packages"], check=True)
        prepared.write_text(digest)
    return host


def copy_checkout(files: Path) -> None:
    """Give the hosts a clone of this checkout, with the changes that are not committed."""
    clone = files / "checkout"
    as_on_windows = "--config=core.autocrlf=true"
    subprocess.run(["git", "clone", "--quiet", "--depth=1", as_on_windows, ROOT.as_uri(), clone], check=True)
    changed = subprocess.check_output(["git", "diff", "--binary", "HEAD"], cwd=ROOT)
    subprocess.run(["git", "apply", "--allow-empty"], input=changed, cwd=clone, check=True)


class DockerHost(BootedDirector):
    script_timeout_seconds = 600  # for the build of an image

    def start_docker(self, name: str) -> None:
        """The engines keep their images in /tmp/files, because overlayfs cannot write to another overlay."""
        self(f"""
            hostname {name}
            mount --make-rshared /
            for engine in docker containers; do
                mkdir -p /tmp/files/{name}/$engine /var/lib/$engine
                mount --bind /tmp/files/{name}/$engine /var/lib/$engine
            done
            : >/etc/resolv.conf
            systemctl start dbus
            systemctl enable --now docker
        """)
