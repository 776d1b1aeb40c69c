"""The daemon refuses no step that `pyvrrp init` prints, for each service that `init` knows, and each two of them."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_interface
from itertools import combinations

import pytest

from pyvrrp.config import load
from pyvrrp.site.stores import Sign, find_signs
from pyvrrp.tools.init import service as init_service
from pyvrrp.tools.init.pair import Pair
from pyvrrp.tools.init.service import PROCESSES, parse_service
from pyvrrp.tools.init.steps import next_steps, service_notes
from tests.unit.config.helpers.files import source
from tests.unit.site.helpers.sockets import listener

VIP = ip_interface("192.0.2.10/24")
STORE_PORTS = {
    "postgres": 5432,
    "mariadbd": 3306,
    "mysqld": 3306,
    "redis-server": 6379,
    "valkey-server": 6379,
    "keydb-server": 6379,
    "mongod": 27017,
    "sqlservr": 1433,
    "smbd": 445,
    "ganesha.nfsd": 2049,
    "mosquitto": 1883,
    "beam.smp": 5672,
    "?": 2049,
}
"""By program. The last one is the NFS server of the kernel."""
PROGRAMS = {name: programs[0] for name, programs in PROCESSES.items()} | {
    "patroni": "postgres",
    "postgresql@15-main": "postgres",
    "keydb-server": "keydb-server",
    "mssql-server": "sqlservr",
    "smbd": "smbd",
    "nfs-server": "?",
    "nfs-ganesha": "ganesha.nfsd",
    "mysqlrouter": "mysqlrouter",
    "mosquitto": "mosquitto",
    "rabbitmq-server": "beam.smp",
    "shop": "shop",
}
"""The program that serves the clients of each service."""
MAY_STORE_DATA = {"shop", "postfix", "asterisk"}
PROXY_PORTS = {"haproxy": 5432, "pgbouncer": 5432, "proxysql": 3306, "mysqlrouter": 3306}
"""These have the port of the database behind them."""


@pytest.fixture(autouse=True)
def empty_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(init_service, "_read_unit", lambda name: {})
    monkeypatch.setattr(init_service.processlist, "process_ids", list)
    monkeypatch.setattr(init_service, "which", lambda *_, **__: None)


def pair_with(names: Sequence[str]) -> Pair:
    services = tuple(map(parse_service, names))
    return Pair(vip=VIP, interface="eth0", router_id=10, password=None, preempt=False, services=services)


def offers_test_or_drain(pair: Pair) -> bool:
    text = pair.text(100) + "".join(next_steps(["a.conf", "b.conf"], pair))
    return "failover --test" in text or "drain" in text


def signs(pair: Pair, names: Sequence[str], *, has_clients: bool) -> list[Sign | None]:
    """What a daemon finds if it sees the owners of sockets, and if it does not. All stores run beside the services."""
    programs = [PROGRAMS[name] for name in names]
    served = {program: (STORE_PORTS | PROXY_PORTS).get(program, 80) for program in programs}
    unused = {program: port for program, port in STORE_PORTS.items() if port not in served.values()}
    in_use = {(VIP.ip, port) for port in served.values() if has_clients}
    config = load(source(pair.text(100))).config
    visible = [listener(f"{program} {port}") for program, port in (unused | served).items()]
    hidden = [listener(f"? {known.port}") for known in visible]
    return [find_signs(config, sockets, lambda path: None, (), in_use).get("main") for sockets in (visible, hidden)]


@pytest.mark.parametrize("name", PROGRAMS)
def test_init_and_the_daemon_agree_about_a_service(name: str) -> None:
    pair, is_store = pair_with([name]), PROGRAMS[name] in STORE_PORTS
    assert offers_test_or_drain(pair) is not (is_store or name in MAY_STORE_DATA)
    assert [sign is not None for sign in signs(pair, [name], has_clients=not is_store)] == [is_store, is_store]


@pytest.mark.slow
def test_no_step_for_two_services_is_refused() -> None:
    one_name_for_each_program = {program: name for name, program in PROGRAMS.items()}.values()
    tried = []
    for names in combinations(sorted(one_name_for_each_program), 2):
        if offers_test_or_drain(pair := pair_with(names)):
            assert signs(pair, names, has_clients=True) == [None, None], names
            tried.append(names)
    assert ("haproxy", "pgbouncer") in tried


@pytest.mark.parametrize(
    ("name", "words"),
    [("smbd", "copies no files"), ("mosquitto", "copies no messages"), ("shop", "whether clients store data in shop")],
)
def test_init_says_why_a_service_gets_no_test(name: str, words: str) -> None:
    assert any(words in note for note in service_notes(pair_with([name, "nginx"])))
    assert not offers_test_or_drain(pair_with([name, "nginx"]))
    assert not any("data" in note for note in service_notes(pair_with(["nginx"])))


def test_the_steps_do_not_restart_a_broker() -> None:
    steps = "".join(next_steps(["a.conf", "b.conf"], pair_with(["mosquitto", "nginx"])))
    assert "systemctl restart nginx\n" in steps
    assert "mosquitto" not in steps
