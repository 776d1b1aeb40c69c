"""A real Samba server on `Machines`. It stores each number as a file, and rsync copies the files to another server."""

from __future__ import annotations

from shlex import quote

from tests.topology.helpers.databases import Database
from tests.waiting import until

_FILES = "/var/lib/files"
_DIRECTORIES = ("lock directory", "state directory", "cache directory", "private dir", "pid directory", "ncalrpc dir")
_SETTINGS = (
    "[global]",
    *(f"{name} = /run/samba" for name in _DIRECTORIES),
    "map to guest = bad user",
    "load printers = no",
    "[share]",
    f"path = {_FILES}",
    "guest ok = yes",
    "writeable = yes",
    "force user = root",
)
_RSYNC_SETTINGS = ("log file = /run/rsyncd.log", "[share]", f"path = {_FILES}", "uid = root", "read only = no")
_CLIENT = "smbclient --configfile /dev/null --no-pass //{}/share --command"
SAVE_EACH_LINE = "sh -c " + quote(
    f'while read -r name; do timeout 2 {_CLIENT} "put /etc/passwd $name" > /dev/null 2>&1 && echo $name || exit; done'
)
"""A client that saves a file for each line of its input, and prints the name if it succeeds. `{}` is the address."""


class Samba(Database):
    service = "samba"
    port = 445

    def create(self, primary: str | None = None) -> None:
        """Each server accepts files. Only `copy_to` copies them."""
        self.run(f"mkdir {_FILES} /run/samba")
        for path, lines in (("/run/smb.conf", _SETTINGS), ("/run/rsyncd.conf", _RSYNC_SETTINGS)):
            self.run(f"printf '%s\\n' {' '.join(map(quote, lines))} > {path}")
        self.run("rsync --daemon --config /run/rsyncd.conf < /dev/null")
        self.start()

    def start(self) -> None:
        self.run("smbd --daemon --configfile /run/smb.conf --log-basename /run/samba")
        until(self.is_primary, f"Samba on {self.name} answers", within=120)

    def stop(self) -> None:
        self.run("kill $(cat /run/samba/smbd.pid)")
        until(lambda: not self.is_primary(), f"Samba on {self.name} has stopped")

    def is_primary(self) -> bool:
        return self.ask(f"{_CLIENT.format('127.0.0.1')} pwd") is not None

    def write(self, address: str, number: int) -> bool:
        return self.ask(f"timeout 5 {_CLIENT.format(address)} 'put /etc/passwd {number}'") is not None

    def numbers(self, address: str) -> set[int]:
        lines = self.run(f"{_CLIENT.format(address)} ls").splitlines()
        return {
            int(words[0]) for words in map(str.split, lines) if words and words[0].isdigit() and "blocks" not in words
        }

    def copy_to(self, address: str) -> None:
        self.run(f"rsync --archive {_FILES}/ {address}::share/")
