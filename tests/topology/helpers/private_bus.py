"""A dbus-daemon that replaces the system bus for a test, and its clients.

Its socket and configuration are in a temporary directory. The daemons find it through DBUS_SYSTEM_BUS_ADDRESS.
"""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
from pathlib import Path

from pyvrrp.observe.control import is_open
from tests.waiting import until

POLICY = Path(__file__).parents[3] / "conf/dbus-1/pyvrrp.conf"
CONF = """<!DOCTYPE busconfig PUBLIC "-//freedesktop//DTD D-Bus Bus Configuration 1.0//EN"
  "http://www.freedesktop.org/standards/dbus/1.0/busconfig.dtd">
<busconfig>
  <type>system</type>
  <listen>unix:path={socket}</listen>
  <auth>EXTERNAL</auth>
  <policy context="default">
    <allow user="*"/>
    <deny own="*"/>
    <deny send_type="method_call"/>
    <allow send_type="signal"/>
    <allow send_requested_reply="true"/>
    <allow receive_type="method_call"/>
    <allow receive_type="method_return"/>
    <allow receive_type="error"/>
    <allow receive_type="signal"/>
    <allow send_destination="org.freedesktop.DBus"/>
  </policy>
  {policy}
</busconfig>
"""
"""As strict as the system bus of a distribution."""
NAME = "org.keepalived.Vrrp1"


class Bus:
    """A bus. `start()` starts it."""

    def __init__(self, policy: str | None = None) -> None:
        """`policy`: the text of a policy file; None for the one in conf/."""
        self._directory = tempfile.TemporaryDirectory(prefix="pyvrrp-bus-")
        self.directory = Path(self._directory.name)
        self.directory.chmod(0o755)  # for clients that are not root
        self.socket = self.directory / "socket"
        (self.directory / "policy.conf").write_text(POLICY.read_text() if policy is None else policy)
        conf = CONF.format(socket=self.socket, policy=f"<include>{self.directory}/policy.conf</include>")
        (self.directory / "bus.conf").write_text(conf)
        self.environment = os.environ | {"DBUS_SYSTEM_BUS_ADDRESS": f"unix:path={self.socket}"}
        self._daemon: subprocess.Popen[bytes] | None = None
        self._monitor: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        command = ["dbus-daemon", f"--config-file={self.directory}/bus.conf", "--nofork", "--nopidfile", "--nosyslog"]
        self._daemon = subprocess.Popen(command, stdin=subprocess.DEVNULL)
        until(lambda: is_open(str(self.socket)), "the bus listens")  # the file of the socket exists earlier

    def stop(self) -> None:
        if self._daemon is not None:
            self._daemon.kill()
            self._daemon.wait()
            self._daemon = None
            self.socket.unlink(missing_ok=True)

    def send_signal(self, number: int) -> None:
        assert self._daemon is not None
        self._daemon.send_signal(number)

    def close(self) -> None:
        self.unwatch()
        self.stop()
        self._directory.cleanup()

    def client(self, *command: str, user: int = 0) -> subprocess.CompletedProcess[str]:
        """Run a client program on this bus."""
        if user:
            command = ("setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups", *command)
        return subprocess.run(
            command,
            env=self.environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=60,
            stdin=subprocess.DEVNULL,
        )

    def call(self, path: str, method: str, *arguments: str, user: int = 0, name: str = NAME) -> str:
        """The output of `gdbus call`, with errors."""
        done = self.client("gdbus", "call", "--system", "-d", name, "-o", path, "-m", method, *arguments, user=user)
        return (done.stdout or done.stderr).strip()

    def state(self, path: str, name: str = NAME) -> str:
        """The property State of an instance."""
        return self.call(path, "org.freedesktop.DBus.Properties.Get", f"{NAME}.Instance", "State", name=name)

    def paths(self, name: str = NAME) -> list[str]:
        """All objects of the service."""
        return self.client("busctl", "--system", "tree", "--list", name).stdout.split()

    def has(self, name: str = NAME) -> bool:
        return name in self.client("busctl", "--system", "list", "--acquired").stdout

    def send_to_all(self, path: str, signal: str, *arguments: str, user: int) -> None:
        """Send a signal to each connection, as any user may."""
        for name in re.findall(r"^:\S+", self.client("busctl", "--system", "list").stdout, re.MULTILINE):
            self.client("gdbus", "emit", "--system", "-d", name, "-o", path, "-s", signal, *arguments, user=user)

    def watch(self) -> None:
        """Record the signals of keepalived's objects from now on."""
        with (self.directory / "signals").open("w") as file:
            command = ["dbus-monitor", "--system", "type=signal,path_namespace=/org/keepalived"]
            self._monitor = subprocess.Popen(command, env=self.environment, stdin=subprocess.DEVNULL, stdout=file)
        until(lambda: "NameLost" in (self.directory / "signals").read_text(), "the monitor listens")

    def unwatch(self) -> None:
        if self._monitor is not None:
            self._monitor.kill()
            self._monitor.wait()
            self._monitor = None

    def signals(self) -> list[str]:
        """Recorded signals: path below that of the service, member, and number of the state."""
        text = (self.directory / "signals").read_text()
        pattern = (
            rf"path=/org/keepalived/Vrrp1/(\S+); interface={re.escape(NAME)}\.\w+; member=(\w+)\n(?: +uint32 (\d+)\n)?"
        )
        return [" ".join(found).strip() for found in re.findall(pattern, text)]
