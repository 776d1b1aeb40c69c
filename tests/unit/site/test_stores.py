"""Which sockets and notify scripts are signs of stored data behind a VIP."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.config import load
from pyvrrp.site.ports import ServiceSockets, guess_ports
from pyvrrp.site.programs import Kind
from pyvrrp.site.stores import Sign, find_signs, programs_with_untested_data
from tests.unit.config.helpers.files import source
from tests.unit.site.helpers.sockets import listener
from tests.unit.tools.diagnosis.helpers.hosts import web

VIP = "192.0.2.10"
POOL = f"virtual_server {VIP} 3306 {{\nprotocol TCP\nreal_server 192.0.2.21 3306 {{\n}}\n}}\n"
MARKED_POOL = POOL.replace(f"{VIP} 3306", "fwmark 1")


def find_socket_sign(
    check: str, sockets: str, *, more: str = "", in_use: int = 0, named: tuple[int, ...] = (), own: str = VIP
) -> Sign | None:
    conf = more + web()
    if check:
        conf = more + 'vrrp_script check {\nscript "/check"\n}\n' + web(more="track_script {\ncheck\n}")
    listeners = [listener(text) for text in sockets.split(", ")]
    config, read = load(source(conf)).config, {"/check": check}.get
    return find_signs(config, listeners, read, {ip_address(own)}, {(ip_address(VIP), in_use)}, named).get("web")


def socket_sign(check: str, sockets: str, *, more: str = "", in_use: int = 0) -> str:
    sign = find_socket_sign(check, sockets, more=more, in_use=in_use)
    return "" if sign is None else sign.text


def script_sign(conf: str, files: dict[str, str]) -> str:
    signs = find_signs(load(source(conf)).config, (), files.get)
    return signs["web"].text if signs else ""


@pytest.mark.parametrize(
    ("check", "sockets", "sign"),
    [
        ("pidof postgres", "postgres 5432", "postgres serves port 5432"),
        ("redis-cli ping", "redis-server 6379, nginx 80", "redis-server serves port 6379"),
        ("pidof valkey-server", "valkey-server 7000", "valkey-server serves port 7000"),
        ("pidof nginx; pidof mariadbd", "nginx 80, mariadbd 3306", "mariadbd serves port 3306"),
        ("pidof nginx", f"nginx 80, redis-server {VIP} 6379, redis-server 127.0.0.1 6379", "redis-server serves"),
        ("pidof nginx; mariadb-admin ping", "nginx 80, mariadbd 3306", "mariadbd serves port 3306"),
        ("curl -f localhost:9200", "xinetd 9200, mariadbd 3306", "mariadbd serves port 3306"),
        ("curl -f localhost:8008/primary", "patroni 8008, postgres 5432", "postgres serves port 5432"),
        ("curl -f http://$(hostname):8008/leader", "patroni 192.0.2.1 8008, postgres 5432", "postgres serves port"),
        ("curl -f $patroni/primary", "? 192.0.2.1 8009, ? 5432", "a program serves port 5432"),
        ("systemctl is-active patroni", "patroni 8008, postgres 5432", "postgres serves port 5432"),
        ("docker inspect postgres", "docker-proxy 5432", "docker-proxy serves port 5432"),
        ("nc -z localhost 5432", "docker-proxy 5432", "docker-proxy serves port 5432"),
        ("", f"docker-proxy {VIP} 5432", "docker-proxy serves port 5432"),
        ("pgrep ^mong", "mongod 27018", "mongod serves port 27018"),
        ("psql --cluster 15/second -l", "postgres 5433", "postgres serves port 5433"),
        ("mysqladmin ping", "mariadbd 3307", "mariadbd serves port 3307"),
        ("redis-cli -p 6380 ping", "redis-server 6380", "redis-server serves port 6380"),
        ("pidof mysqld", "? 3306", "a program serves port 3306"),
        ("pidof haproxy; mysqladmin ping", "? 3306", "a program serves port 3306"),
        ("systemctl is-active postgresql@15-main.service", "? 5432", "a program serves port 5432"),
        ("redis-cli ping", "? 6379, ? 80", "a program serves port 6379"),
        ("pidof haproxy", f"haproxy 80, mariadbd {VIP} 3306", "mariadbd serves port 3306"),
    ],
)
def test_a_database_that_serves_the_vip(check: str, sockets: str, sign: str) -> None:
    assert socket_sign(check, sockets).startswith(sign)


@pytest.mark.parametrize(
    ("check", "sockets"),
    [
        ("pidof nginx", "nginx 80, redis-server 6379"),
        ("pidof nginx; redis-cli ping", "nginx 80, redis-server 6379"),
        ("", "nginx 80, redis-server 6379"),
        ("pidof pdns_server", "pdns_server 53, mariadbd 3306"),
        ("pidof mariadbd", "mariadbd 127.0.0.1 3306"),
        ("pidof haproxy", "haproxy 3306"),
        ("mysqladmin ping", f"haproxy {VIP} 3306"),
        ("nc -z localhost 3306", "haproxy 3306, mariadbd 3307"),
        ("", "haproxy 5000, postgres 5432, patroni 8008"),
        ("pidof pgbouncer", "pgbouncer 5432"),
        ("pidof haproxy; pidof pgbouncer", "haproxy 5000, pgbouncer 6432, postgres 5432, patroni 8008"),
        ("pidof haproxy; curl localhost:8008/health", "haproxy 5000, postgres 5432, patroni 8008"),
        ("pidof nginx; redis-cli ping", "? 80, ? 6379"),
        ("curl localhost; redis-cli ping", "? 80, ? 6379"),
        ("redis-cli ping", f"nginx {VIP} 8080, redis-server 6379"),
        ("pidof mysqlrouter", "mysqlrouter 6446, mysqld 3306"),
    ],
)
def test_a_cache_or_a_pool_behind_a_proxy_is_no_sign(check: str, sockets: str) -> None:
    assert socket_sign(check, sockets) == ""


@pytest.mark.parametrize("check", ["", "pidof dnsmasq", "/usr/bin/compiled-check"])
@pytest.mark.parametrize("store", ["mariadbd 3306", "postgres 5432", "smbd 445", "? 2049", "docker-proxy 6379"])
def test_a_store_beside_the_service_counts_only_with_a_client_at_the_vip(check: str, store: str) -> None:
    sockets, port = f"dnsmasq 53, {store}", int(store.split()[1])
    assert socket_sign(check, sockets, in_use=53) == ""
    assert socket_sign(check, sockets, in_use=port).endswith(f"serves port {port} of {VIP}")


@pytest.mark.parametrize(
    ("check", "sockets"),
    [
        ("pidof smbd", "smbd 445, smbd 139"),
        ("smbclient -N -L localhost", "smbd 445"),
        ("systemctl is-active smb", "? 445"),
        ("pidof nginx", f"nginx 80, smbd {VIP} 445"),
        ("pidof ganesha.nfsd", "ganesha.nfsd :: 12049"),
        ("systemctl is-active nfs-server", "? 2049, rpcbind 111"),
        ("killall -0 nfsd", "? 2049"),
        ("showmount -e", "? 2049"),
    ],
)
def test_a_file_server_that_serves_the_vip(check: str, sockets: str) -> None:
    """The NFS server of the kernel has a socket without an owner."""
    sign = find_socket_sign(check, sockets)
    assert sign is not None
    assert sign.kind is Kind.FILE_SERVER


@pytest.mark.parametrize(
    ("check", "sockets", "in_use"),
    [
        ("pidof mosquitto", "mosquitto 1883", 0),
        ("pidof mosquitto", "mosquitto :: 11883", 0),
        ("pidof nginx", f"nginx 80, mosquitto {VIP} 8883", 0),
        ("pidof nginx", "nginx 80, nats-server 4222", 4222),
        ("systemctl is-active rabbitmq-server", "beam.smp 5672, beam.smp 15672", 0),
        ("rabbitmq-diagnostics -q ping", "beam.smp 5671", 0),
        ("systemctl is-active emqx", "? 1883", 0),
        ("systemctl is-active kafka", "java 9092", 0),
    ],
)
def test_a_broker_that_serves_the_vip(check: str, sockets: str, in_use: int) -> None:
    sign = find_socket_sign(check, sockets, in_use=in_use)
    assert sign is not None
    assert sign.kind is Kind.BROKER


@pytest.mark.parametrize(
    "sockets", [f"nginx {VIP} 1883, mosquitto 127.0.0.1 1884", "nginx 5672", "nginx 1883, java 9092"]
)
def test_a_proxy_in_front_of_brokers_is_no_sign(sockets: str) -> None:
    assert socket_sign("pidof nginx", sockets, in_use=1883) == ""


@pytest.mark.parametrize("check", ["", "/usr/bin/compiled-check"])
@pytest.mark.parametrize("others", ["sshd 22", "master 25, node_exporter 9100", "unbound 127.0.0.1 53", "shop 7000"])
@pytest.mark.parametrize("store", ["mariadbd 3306", "postgres :: 5433", "? 6379", "smbd 445", "mosquitto 1883"])
def test_a_store_counts_without_clients_if_the_test_would_try_its_port(check: str, others: str, store: str) -> None:
    assert socket_sign(check, f"{others}, {store}").endswith(f"serves port {store.split()[-1]} of {VIP}")


def test_named_ports_decide_whether_the_test_tries_a_store() -> None:
    assert find_socket_sign("", "shop 7000, mariadbd 3306", named=(7000,)) is None
    assert find_socket_sign("", "dnsmasq 53, mariadbd 3306", named=(53, 3306)) is not None


def test_a_backup_does_not_guess_because_its_service_may_bind_the_vip_only_later() -> None:
    assert find_socket_sign("", f"named {VIP} 53, mariadbd 3306") is None
    assert find_socket_sign("", "named 192.0.2.2 53, mariadbd 3306", own="192.0.2.2") is None


@pytest.mark.parametrize(
    ("check", "sockets", "names"),
    [
        ("", "shop 7000, shop 7001, nginx 80", ["shop"]),
        ("", "dnsmasq 53, mariadbd 3306", ["mariadbd"]),
        ("", "haproxy 3306, unbound 53, sshd 22", []),
        ("systemctl is-active haproxy", "? 80", []),
        ("systemctl is-active shop", "? 7000", ["the service on port 7000"]),
        ("", "? 7001, ? 7000", ["the service on ports 7000 and 7001"]),
    ],
)
def test_the_programs_whose_data_a_test_does_not_cover(check: str, sockets: str, names: list[str]) -> None:
    config = load(source('vrrp_script check {\nscript "/check"\n}\n' + web(more="track_script {\ncheck\n}"))).config
    listeners, read = [listener(text) for text in sockets.split(", ")], {"/check": check}.get
    targets = ServiceSockets(config, listeners, read).targets(config.vrrp_instances[0])
    assert programs_with_untested_data(guess_ports(config, listeners, read)["web"], targets) == names


def test_a_store_that_run_unit_starts_is_the_service() -> None:
    config = load(source(web(more="run_unit nfs-server"))).config
    assert find_signs(config, [listener("? 2049")], lambda path: None)["web"].kind is Kind.FILE_SERVER


@pytest.mark.parametrize(("sockets", "in_use"), [("? 3306", 0), ("? 3306", 3306), (f"? {VIP} 5432", 0)])
def test_a_hidden_program_is_the_tracked_proxy(sockets: str, in_use: int) -> None:
    """With hardened.conf, the daemon sees the owner of no socket."""
    assert socket_sign("systemctl is-active haproxy", sockets, in_use=in_use) == ""


@pytest.mark.parametrize(
    ("pool", "check", "in_use"), [(POOL, "pidof mariadbd", 0), (POOL, "", 3306), (MARKED_POOL, "", 0)]
)
def test_a_pool_behind_ipvs_is_no_sign_even_with_a_server_on_the_director(pool: str, check: str, in_use: int) -> None:
    assert socket_sign(check, "mariadbd 3306", more=pool, in_use=in_use) == ""


def test_a_client_at_the_vip_shows_that_it_is_more_than_a_local_cache() -> None:
    sign = socket_sign("pidof nginx", "nginx 80, redis-server 6379", in_use=6379)
    assert sign == f"redis-server serves port 6379 of {VIP}"


@pytest.mark.parametrize(
    "line",
    [
        "redis-cli -a secret replicaof no one",
        'CLI="/usr/bin/redis-cli"\n$CLI SLAVEOF 192.0.2.2 6379 >> $LOG',
        "valkey-cli replicaof $PEER $PORT",
        "echo 'slaveof no one' | nc localhost 6379",
        "echo promoting; redis-cli slaveof no one",
        'echo "result: $(redis-cli slaveof no one)"',
        "redis.Redis().slaveof()",
        "run(['redis-cli', 'replicaof', 'no', 'one'])",
        "redis-cli -p 26379 sentinel failover shop",
        'su - postgres -c "/usr/lib/postgresql/15/bin/pg_ctl -D $DATA promote"',
        "$PG_CTL promote",
        "pg_ctlcluster 15 main \\\n promote",
        "psql -c 'SELECT pg_promote()'",
        "touch /var/lib/postgresql/15/main/trigger",
        "repmgr -f /etc/repmgr.conf standby promote",
        "patronictl switchover --force",
        'mysql -psecret -e "STOP SLAVE; RESET SLAVE ALL"',
        "mysql <<END\nstop replica;\nEND",
        "mariadb -e 'set global read_only=0'",
        "mysql -e 'SET @@global.super_read_only = ON'",
        "mysql -e \"CHANGE MASTER TO MASTER_HOST='a', MASTER_PASSWORD='secret'\"",
    ],
)
def test_a_script_that_changes_a_role(line: str) -> None:
    sign = script_sign(web(more='notify_master "/notify secret"'), {"/notify": f"#!/bin/sh\n{line}\n"})
    assert sign.startswith("notify_master /notify changes the role of a database with ")
    assert "secret" not in sign


@pytest.mark.parametrize(
    "line",
    [
        "drbdadm primary r0 && mount /dev/drbd0 /srv",
        "/sbin/drbdadm -- --force primary all",
        "drbdadm -c /etc/drbd.conf secondary $RESOURCE",
        "${DRBDADM} primary r0",
        "drbdsetup /dev/drbd0 primary",
        "run(['drbdadm', 'primary', 'r0'])",
        "/etc/ha.d/resource.d/drbddisk r0 start",
        "systemctl start drbd-promote@r0",
    ],
)
def test_a_script_that_changes_the_role_of_drbd(line: str) -> None:
    sign = script_sign(web(more="notify /notify"), {"/notify": f"#!/bin/sh\n{line}\n"})
    assert sign.startswith("notify /notify changes the role of a replicated disk with ")


@pytest.mark.parametrize(
    "line",
    [
        "drbdadm role r0 | grep -q Primary",
        '[ "$(drbdadm role r0)" = Primary ] || logger "run drbdadm primary r0"',
        "# redis-cli replicaof no one",
        "redis-cli del pages  # no pg_ctl promote here",
        "echo redistribute connected > /run/routes",
        'logger "somebody must run pg_ctl promote" || true',
        "redis-cli config get replicaof\nsleep 1",
        "mysql -e 'SHOW SLAVE STATUS; SELECT @@global.read_only'",
        "psql -c 'select pg_is_in_recovery()'",
        "systemctl start replica",
        "touch /run/failover",
        "sysctl -w net.ipv4.conf.eth0.promote_secondaries=1",
    ],
)
def test_a_script_that_only_mentions_a_role(line: str) -> None:
    assert script_sign(web(more="notify_master /notify"), {"/notify": f"#!/bin/sh\n{line}\n"}) == ""


@pytest.mark.parametrize(
    ("conf", "beginning"),
    [
        (web(more="notify_backup /etc/promote"), "notify_backup /etc/promote"),
        (web(more="notify /etc/wrapper"), "notify /etc/wrapper"),
        (web(more='notify_master "/usr/bin/redis-cli slaveof no one"'), "notify_master /usr/bin/redis-cli"),
        (web() + "vrrp_sync_group all {\ngroup {\nweb\n}\nnotify_master /etc/promote\n}\n", "notify_master /etc/"),
        ("global_defs {\nnotify_fifo /run/f\nnotify_fifo_script /etc/promote\n}\n" + web(), "notify_fifo_script"),
    ],
)
def test_each_kind_of_notify_script_counts(conf: str, beginning: str) -> None:
    files = {"/etc/promote": "#!/bin/sh\npg_ctl promote\n", "/etc/wrapper": "#!/bin/sh\n/etc/promote &\n"}
    assert script_sign(conf, files).startswith(beginning)


def test_the_sign_of_another_instance_does_not_count() -> None:
    other = web("192.0.2.11/24", 'notify_master "/usr/bin/pg_ctl promote"').replace("web", "db")
    config = load(source(web() + other.replace("virtual_router_id ", "virtual_router_id 1"))).config
    assert list(find_signs(config, (), lambda path: None)) == ["db"]


@pytest.mark.parametrize(
    "command", ["REDISCLI_AUTH=hunter2 redis-cli replicaof no one", "'/usr/bin/redis-cli -a hunter2 replicaof no one'"]
)
def test_a_sign_has_no_password_from_the_first_word(command: str) -> None:
    sign = script_sign(web(more=f'notify_master "{command}"'), {})
    assert sign == "notify_master changes the role of a database with REPLICAOF"
