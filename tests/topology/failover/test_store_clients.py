"""A store that is neither tracked nor bound to the VIP counts if it has clients there, or if the test would try it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from shlex import quote

import pytest

from tests.topology.helpers.databases import MariaDB, PostgreSQL, Redis
from tests.topology.helpers.machines import Machines, start_readme_pair
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.normal_priority]

VIP = "192.0.2.10"
DIRECTORS = {"director1": ["192.0.2.1"], "director2": ["192.0.2.2"]}
FILE = "/etc/keepalived/keepalived.conf"
DNS_SERVER = "dnsmasq --conf-file=/dev/null --pid-file=/run/dnsmasq.pid --no-resolv --address=/#/192.0.2.77"
POOLER = """
[databases]
* = host=192.0.2.1 user=postgres
[pgbouncer]
listen_addr = *
auth_type = any
unix_socket_dir =
logfile = /run/postgresql/pgbouncer.log
pidfile = /run/postgresql/pgbouncer.pid
"""
PROXY = """
listen primary
    bind :5000
    timeout client 1m
    timeout server 1m
    timeout connect 5s
    server first 192.0.2.1:6432
"""


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with ExitStack() as stack:
        yield Machines(tmp_path, DIRECTORS | {"client": ["192.0.2.100"]}, stack)


def failover_test(machines: Machines, options: str = "") -> str:
    return " ".join(machines.run("director1", f"pyvrrp failover --test {options} 2>&1 || true").split())


def test_beside_a_dns_server_a_store_counts_only_with_a_client_even_if_it_has_just_left(machines: Machines) -> None:
    for name in DIRECTORS:
        Redis(machines, name).create()
    start_readme_pair(machines)
    refusal = f"redis-server serves port 6379 of {VIP}"
    for options in ("", "--port none"):  # so far it is the only service
        assert refusal in failover_test(machines, options)

    for name in DIRECTORS:
        machines.run(name, DNS_SERVER)
    assert refusal in failover_test(machines, "--port 53 --port 6379")
    said = failover_test(machines)
    assert "The test passed" in said
    assert "6379" not in said
    assert "the data of redis-server was not tested" in said

    # Redis closes first, which leaves only a socket in TIME_WAIT.
    machines.run("client", f"bash -c {quote(f'exec 3<>/dev/tcp/{VIP}/6379; echo quit >&3; cat <&3')}")
    assert refusal in failover_test(machines)


@pytest.mark.release
def test_the_probes_of_a_test_and_of_doctor_are_no_clients(machines: Machines) -> None:
    for name in DIRECTORS:
        MariaDB(machines, name).create()
        machines.run(name, DNS_SERVER)
    start_readme_pair(machines)
    for _ in range(2):
        assert "3306/tcp answers answers" in failover_test(machines, "--port 3306 --allow-stored-data")
        machines.run("director2", "pyvrrp doctor --port 3306 || true")
    assert "The test passed" in failover_test(machines)


@pytest.mark.release
def test_the_test_that_init_prints_passes_for_haproxy_with_pgbouncer(machines: Machines, tmp_path: Path) -> None:
    for name in DIRECTORS:
        PostgreSQL(machines, name).create()
        machines.run(name, f"echo {quote(POOLER)} > pooler.ini; pgbouncer -d -u postgres pooler.ini")
        machines.run(name, f"echo {quote(PROXY)} > proxy.cfg; haproxy -D -f proxy.cfg")
    files, services = f"{FILE} {tmp_path}/director2/keepalived.conf", "--service haproxy --service pgbouncer"
    steps = machines.run("director1", f"pyvrrp init {files} --interface eth0 --vip {VIP}/24 {services}")
    assert "pyvrrp failover --test" in steps
    machines.run("director1", "systemctl start pyvrrp")
    until(lambda: f"{VIP}/" in machines.run("director1", "ip address"), "the first director is master")
    machines.run("director2", "systemctl start pyvrrp")
    until(lambda: "would take over" in machines.run("director1", "pyvrrp show"), "the backup is ready")
    for port in (5000, 6432):
        machines.run("client", f"psql -h {VIP} -p {port} -U postgres -c 'insert into numbers values (1)'")
    assert "The test passed" in failover_test(machines)
