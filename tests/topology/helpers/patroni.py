"""PostgreSQL under a real Patroni, on `Machines`. One etcd on a third machine holds the leader key."""

from __future__ import annotations

import json
from pathlib import Path
from shlex import quote

from tests.topology.helpers.databases import PostgreSQL

ETCD = "192.0.2.100:2379"
KEY_SECONDS = 20
"""The shortest life of the leader key that newer versions of Patroni accept."""


class Patroni(PostgreSQL):
    """As in Debian's template, the API listens only on the address of the node."""

    service = "patroni"
    _LOG = "/run/patroni.log"
    _SETTINGS = "/run/patroni.yml"

    def start_etcd(self) -> None:
        """This machine must have the address in ETCD."""
        urls = f"--listen-client-urls http://{ETCD} --advertise-client-urls http://{ETCD}"
        self.run(f"etcd --data-dir /var/lib/etcd {urls} > /run/etcd.log 2>&1 &")
        self._until_output(f"curl -s --noproxy '*' http://{ETCD}/health", "true", "/run/etcd.log")

    @property
    def address(self) -> str:
        return self.run("hostname -I").split()[0]

    def create(self, primary: str | None = None) -> None:
        """The first node becomes the leader, and the others find it in etcd."""
        self.run("install -d -o postgres /var/lib/postgresql /run/postgresql")
        self.write_settings()
        self.start()
        role = "primary" if primary is None else "replica"
        self._until_output(f"curl -fs --noproxy '*' http://{self.address}:8008/{role}", "running", self._LOG)
        if primary is None:
            self.sql("create table numbers (number bigint)")

    def write_settings(self, **of_api: str) -> None:
        self.run(f"echo {quote(json.dumps(self._settings(of_api)))} > {self._SETTINGS}")

    def _settings(self, of_api: dict[str, str]) -> dict[str, object]:
        api = f"{self.address}:8008"
        return {
            "scope": "shop",
            "name": self.name,
            "restapi": {"listen": api, "connect_address": api, **of_api},
            "etcd3": {"host": ETCD},
            "bootstrap": {"dcs": {"ttl": KEY_SECONDS, "loop_wait": 2, "retry_timeout": 9}, "initdb": ["no-sync"]},
            "postgresql": {
                "listen": f"0.0.0.0:{self.port}",
                "connect_address": f"{self.address}:{self.port}",
                "data_dir": self.DATA,
                "bin_dir": str(max(Path("/usr/lib/postgresql").glob("*/bin"))),
                "pgpass": "/var/lib/postgresql/pgpass",
                "pg_hba": ["local all all peer", "host all all all trust", "host replication all all trust"],
                "basebackup": {"checkpoint": "fast"},
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replica"}},
                "parameters": {
                    "unix_socket_directories": "/run/postgresql",
                    "dynamic_shared_memory_type": "mmap",
                    "shared_buffers": "16MB",
                },
            },
        }

    def start(self) -> None:
        # A killed server would leave its shared memory on the host.
        as_postgres = "unshare --ipc setpriv --reuid postgres --regid postgres --init-groups env -i PATH=/usr/bin"
        self.run(f"{as_postgres} patroni {self._SETTINGS} > {self._LOG} 2>&1 & echo $! > /run/patroni.pid")

    def stop(self) -> None:
        self.run("kill $(cat /run/patroni.pid)")
        self._until_removed(f"{self.DATA}/postmaster.pid")

    def hang(self) -> None:
        """Patroni no longer renews the leader key, but its PostgreSQL continues."""
        self.run("kill -STOP $(cat /run/patroni.pid)")
