"""Directors under the real systemd, which can shut down and boot again."""

from __future__ import annotations

from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

from tests.packaging.helpers.director import BootedDirector, install_as_pip
from tests.topology.helpers.net import Net

SHUTDOWN = "systemctl start --no-block --job-mode=replace-irreversibly down.target"
IS_DOWN = "systemctl is-active -q down.target"
BOOT = "systemctl start multi-user.target"
PROXY = """listen web
 mode http
 bind :80
 option idle-close-on-response
 timeout client 10m
 http-request return status 200 content-type text/plain string {}
"""
SYSTEM = "/etc/systemd/system"
_UNITS = {
    # Like reboot.target, it stops all services. But systemd continues.
    "down.target": "[Unit]\nDefaultDependencies=no\nRequires=shutdown.target\nAfter=shutdown.target\n",
    "cable.service": "[Unit]\nBefore=network-online.target\n[Install]\nWantedBy=multi-user.target\n[Service]\n"
    "Type=oneshot\nRemainAfterExit=yes\nExecStart=ip link set eth0 up\nExecStop=ip link set eth0 down\n",
    "haproxy.service.d/no-syslog.conf": "[Service]\nBindReadOnlyPaths=\n",
}


def ask(connection: HTTPConnection) -> str:
    connection.request("GET", "/")
    return connection.getresponse().read().decode()


def boot_pair(
    stack: ExitStack, net: Net, directory: Path, files: Path | None = None, count: int = 2
) -> list[BootedDirector]:
    """Return 192.0.2.1, 192.0.2.2 and so on, on the bridge br0. pyvrrp is installed, but does not run.

    `files`: a directory with the Debian package, which they find as /tmp/files. Without it, they install as pip does.
    """
    directors = []
    for number in range(1, count + 1):
        director = stack.enter_context(closing(BootedDirector(directory / f"copy{number}", files=files)))
        director.move_cable(net.switch.namespace, f"d{number}")
        net.switch.run_ip(f"link set d{number} master br0 up")
        director(f"ip -4 address flush dev eth0; ip address add 192.0.2.{number}/24 dev eth0")
        if files is None:
            install_as_pip(director)
        install = "dpkg --force-unsafe-io -i /tmp/files/*.deb" if files else "/opt/pyvrrp/bin/pyvrrp install --yes"
        for name, text in _UNITS.items():
            director.write(f"{SYSTEM}/{name}", text)
        director(f"rm -rf /var/lib/pyvrrp /var/lib/man-db/auto-update; {install}; systemctl enable --now cable")
        directors.append(director)
    return directors
