"""Reboots three directors one after the other, with the real systemd, HAProxy, and the files of `pyvrrp init`.

With PYVRRP_ALL_ORDERS=1, it plays each order with and without --preempt. It also plays each one without a wait between
a boot and the next shutdown, for which a director must be back within 15 s.
"""

from __future__ import annotations

import os
import shutil
import sys
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from itertools import permutations, product
from pathlib import Path

import pytest

from tests.packaging.helpers.booted_pair import BOOT, IS_DOWN, PROXY, SHUTDOWN, SYSTEM, ask, boot_pair
from tests.packaging.helpers.director import CONF, VIP, BootedDirector
from tests.topology.helpers.net import Host, Net, inside
from tests.waiting import until

pytestmark = [
    pytest.mark.release,
    pytest.mark.root,
    pytest.mark.skipif(not shutil.which("/usr/sbin/haproxy"), reason="needs haproxy"),
]

VIP6 = "2001:db8::10"
IS_COMPLETE = bool(os.environ.get("PYVRRP_ALL_ORDERS"))
ORDERS = list(permutations("abc")) if IS_COMPLETE else [("a", "b", "c")]
CASES = list(product(("nopreempt", "preempt"), ("wait", "hurry"))) if IS_COMPLETE else [("preempt", "wait")]
IS_CONNECTED = "journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID pyvrrp) | grep ': copied from'"
PRIORITY = "[Service]\nExecStartPost=-sh -c 'renice -15 $MAINPID; echo -15 >/proc/$MAINPID/autogroup'\n"
"""As `prioritize` in tests/topology: a preemption or a stop waits only seconds until a director connects."""


class Clients:
    def __init__(self, stack: ExitStack, host: Host) -> None:
        self._stack, self._host = stack, host
        self._open: dict[HTTPConnection, str] = {}
        """The director of each open connection."""

    def connect(self) -> set[str]:
        """Open a connection of each family, and return the directors that have got them."""
        new = {}
        for vip in (VIP, VIP6):
            connection = self._stack.enter_context(closing(HTTPConnection(vip, 80, timeout=20)))
            connection.auto_open = False
            with inside(self._host.namespace):
                connection.connect()
            new[connection] = ask(connection)
        self._open |= new
        return set(new.values())

    def until_served_by(self, names: set[str]) -> None:
        """Wait until only these directors get new connections. All open ones must work meanwhile."""

        def is_served() -> bool:
            assert list(map(ask, self._open)) == list(self._open.values())
            is_right = self.connect() <= names
            for connection in list(self._open)[kept:-10]:
                self._close(connection)
            return is_right

        kept = len(self._open)
        until(is_served, f"one of {sorted(names)} gets new connections", within=60, lasting=2)

    def leave(self, name: str) -> None:
        for connection in [connection for connection, owner in self._open.items() if owner == name]:
            self._close(connection)

    def _close(self, connection: HTTPConnection) -> None:
        assert ask(connection) == self._open.pop(connection)
        connection.close()


def set_up(directors: dict[str, BootedDirector], *, preempt: bool) -> None:
    options = f"--interface eth0 --vip {VIP}/24 --vip {VIP6}/64 --service haproxy {'--preempt' if preempt else ''}"
    for number, director in enumerate(directors.values(), 1):
        director("sysctl -q net.ipv6.conf.eth0.keep_addr_on_down=1")
        director(f"ip address add 2001:db8::{number}/64 dev eth0 nodad")
    directors["a"](f"pyvrrp init /run/a /run/b /run/c {options}")
    for name, director in directors.items():
        director.write(CONF, directors["a"](f"sed 's/# drain_timeout 60/drain_timeout 600/' /run/{name}") + "\n")
        director.write("/etc/haproxy/haproxy.cfg", PROXY.format(name).replace(":80", ":::80 v4v6"))
        director.write(f"{SYSTEM}/pyvrrp.service.d/proxy.conf", "[Unit]\nAfter=haproxy.service\n")
        director.write(f"{SYSTEM}/pyvrrp.service.d/priority.conf", PRIORITY)
        director(f"chmod 600 {CONF}; systemctl daemon-reload; systemctl enable --now haproxy pyvrrp")
        director.until(f"ip address | grep -q {VIP6}/" if name == "a" else IS_CONNECTED)


@pytest.mark.timeout(600 * len(ORDERS))
@pytest.mark.parametrize(("mode", "pace"), CASES)
def test_a_rolling_reboot_breaks_no_connection(tmp_path: Path, mode: str, pace: str) -> None:
    with ExitStack() as stack:
        net = stack.enter_context(closing(Net()))
        net.add_bridge("br0")
        host = net.add_host("client")
        net.connect(host, "eth0", "br0", "192.0.2.50/24")
        host.run_ip("address add 2001:db8::50/64 dev eth0 nodad")
        directors = dict(zip("abc", boot_pair(stack, net, tmp_path, count=3), strict=True))
        stack.callback(lambda: sys.stdout.write("\n\n".join(director.journal() for director in directors.values())))
        set_up(directors, preempt=mode == "preempt")
        clients = Clients(stack, host)

        def reboot(name: str) -> None:
            director = directors[name]
            clients.connect()
            director(SHUTDOWN)
            clients.until_served_by(directors.keys() - {name})
            clients.leave(name)
            director.until(IS_DOWN)
            assert director.show("Result") == "success"
            director(BOOT)
            if pace == "wait":
                director.until(IS_CONNECTED)

        for order in ORDERS:
            for name in order:
                reboot(name)
            if mode == "nopreempt" and clients.connect() == {"b"}:  # each order begins with the same master
                reboot("b")
            clients.until_served_by({"a"})
            for name in directors:
                clients.leave(name)
            sys.stdout.write(f"no connection broke in the order {', '.join(order)}\n")
