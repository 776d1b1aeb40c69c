"""Plays each recipe of docs/change-a-site.md, while a client keeps connections open and opens new ones."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, redirect_stdout
from io import StringIO
from pathlib import Path

import pytest

from pyvrrp.cli.reload import reload
from pyvrrp.observe.control import read_status
from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS
from tests.topology.helpers.drains import Pair, ended
from tests.topology.helpers.echo import Echo, works
from tests.topology.helpers.lab import CALM, VIP, Lab, instance, sync_group

pytestmark = [pytest.mark.root, pytest.mark.release]
PAGE = (Path(__file__).parents[3] / "docs/change-a-site.md").read_text()
SECOND_VIP, VIP6 = "192.0.2.101", "2001:db8::100"
PRIORITIES = {"d1": 150, "d2": 100}
Edit = Callable[[str], str]


def swap(old: str, new: str) -> Edit:
    """Replace the first match of a regular expression."""

    def edit(text: str) -> str:
        assert re.search(old, text), text
        return re.sub(old, new, text, count=1)

    return edit


def add(lines: str) -> Edit:
    return swap(r"(?=virtual_ipaddress \{)", f"{lines}\n")


def printed(pattern: str) -> str:
    """A command or a line of configuration on the page."""
    return str(re.findall(pattern, PAGE)[0])


def excluded(vip: str) -> Edit:
    return add(f"virtual_ipaddress_excluded {{\n{vip}\n}}")


class ChangingSite(Pair):
    """Each step ends with `verify`."""

    def __init__(self, lab: Lab, stack: ExitStack) -> None:
        super().__init__(lab, stack)
        self.echo = stack.enter_context(closing(Echo(lab, VIP)))
        self.files = {
            name: instance("main", priority=priority, version=2, interval=CALM, password="first")
            for name, priority in PRIORITIES.items()
        }
        self.master, self.takeovers = "d1", 1
        self.backups: set[str] = set()

    def files_of_init(self) -> dict[str, str]:
        """The echo servers are threads, so an idle process stands in for the one that the files track."""
        directory = self.lab.directory
        service = self._stack.enter_context(subprocess.Popen([shutil.copy("/bin/sleep", directory / "shop"), "1h"]))
        self._stack.callback(service.kill)
        command = printed("pyvrrp init a.conf.*").replace("haproxy", "shop").replace("192.0.2.10", VIP)
        self.lab.hosts["d1"].run("sh", "-c", f"cd {directory} && {BIN}/{command}")
        return {"d1": (directory / "a.conf").read_text(), "d2": (directory / "b.conf").read_text()}

    def begin(self, backup: str = OURS) -> None:
        self.lab.start("d1", OURS, self.files["d1"])
        self.lab.until_master("d1")
        self.connections = [self.echo.connect("d1") for _ in range(10)]
        self.echo.start_traffic()
        self.start_backup("d2", backup)

    def verify(self) -> None:
        """Each backup follows the master, nobody has taken over unasked, and the client has noticed nothing."""
        opened = self.echo.opened
        for name in self.backups:
            self._until_following(name)
        self.lab.until(lambda: self.echo.opened > opened + 1, what="a new connection has ended")
        logs = "".join(daemon.whole_log() for daemon in self.lab.daemons.values())
        assert len(re.findall(r"\((main|VI_1)\) Entering MASTER STATE", logs)) == self.takeovers
        assert self.lab.holders() == [self.master]
        assert all(works(connection) for connection in self.connections)
        assert self.echo.failures == []

    def _until_following(self, name: str) -> None:
        """keepalived has no status to ask. It would take over before the master has sent five advertisements."""
        is_ours = self.lab.daemons[name].program == OURS

        def adverts() -> int:
            instances = read_status(self.socket(name if is_ours else self.master), 60).instances
            return sum(each.stats.advert_rcvd if is_ours else each.stats.advert_sent for each in instances[:1])

        wanted = adverts() + (2 if is_ours else 5)
        self.lab.until(lambda: adverts() >= wanted, what=f"{name} accepts advertisements")

    def start_backup(self, name: str, program: str = OURS) -> None:
        self.lab.start(name, program, self.files[name])
        self.lab.until_backup(name)
        self.backups.add(name)
        self.verify()

    def stop_backup(self, name: str) -> None:
        self.lab.stop(name)
        self.backups.remove(name)

    def run(self, name: str, *words: str) -> str:
        status, output = ended(self.command(*words, on=name))
        assert status == 0, output
        return output

    def reload(self, edit: Edit, *names: str, warning: str = "") -> None:
        """Edit and reload one director after the other. The plan must have this warning, or none."""
        for name in names:
            self.files[name] = edit(self.files[name])
            self.lab.daemons[name].conf.write_text(self.files[name])
            with redirect_stdout(StringIO()) as stream:  # a process for each reload would cost much CPU time
                assert reload(socket=self.socket(name)) == 0
            output = stream.getvalue()
            assert warning in output if warning else "safe order" not in output, output
            self.verify()

    def change_with_stopped_backup(self, edit: Edit, edit_of_backup: Edit | None = None) -> None:
        self.stop_backup("d2")
        self.reload(edit, "d1", warning="safe order: stop the daemon on each backup, reload the master")
        self.files["d2"] = (edit_of_backup or edit)(self.files["d2"])
        self.start_backup("d2", self.lab.daemons["d2"].program)

    def renumber(self, name: str, address: str) -> None:
        script = printed("(?s)(sysctl -w.*?)```").replace("192.0.2.5/", f"{address}/")
        self.lab.hosts[name].run("sh", "-ec", script.replace("192.0.2.1/", f"{self.lab.address(name)}/"))

    def until_ready(self) -> None:
        master = self.lab.daemons[self.master]
        count = len(self.backups)
        self.lab.until(lambda: master.count_connected() == count, within=60, lasting=1, what="the backups connect")

    def try_a_failover(self) -> None:
        self.until_ready()
        assert "The test passed" in self.run(self.master, *printed("`pyvrrp (failover --test.*?)`").split())
        self.takeovers += 2
        self.lab.until_master(self.master)
        self.verify()

    def retire_master(self, successor: str) -> None:
        self.until_ready()
        drain = self.command(*printed("`pyvrrp (failover --drain.*?)`").split(), on=self.master)
        self.until_serving(successor)
        for connection in self.connections:
            with connection:
                assert works(connection)
        self.connections = [self.echo.connect(successor) for _ in range(10)]
        status, output = ended(drain)
        assert status == 0, output
        self.lab.stop(self.master)
        self.backups.remove(successor)
        self.master = successor
        self.takeovers += 1
        self.verify()


@pytest.fixture
def site(lab: Lab) -> Iterator[ChangingSite]:
    with ExitStack() as stack:
        yield ChangingSite(lab, stack)


def key_file(site: ChangingSite, name: str) -> Path:
    file = site.lab.directory / name
    file.touch(0o600)
    file.write_text(name * 5)
    return file


def unicast(own: int, peer: int) -> Edit:
    return add(f"unicast_src_ip 192.0.2.{own}\nunicast_peer {{\n192.0.2.{peer}\n}}")


def test_password_version_timing_and_keys(site: ChangingSite) -> None:
    site.begin()
    site.change_with_stopped_backup(swap("auth_pass first", "auth_pass second"))
    site.change_with_stopped_backup(swap("advert_int 1", "advert_int 2"))
    site.change_with_stopped_backup(swap(r"(?s)version 2(.*)authentication \{.*?\}", r"version 3\1"))
    site.reload(add("down_timer_adverts 15\nnopreempt\nkeep_connections\ndrain_timeout 60"), "d2", "d1")
    site.reload(swap("advert_int 2", "advert_int 0.2"), "d1", "d2")
    site.change_with_stopped_backup(add(f"auth_hmac {{\nkey 1 file:{key_file(site, 'vrrp.key')}\nactive_key 1\n}}"))

    site.reload(swap("(?=active_key)", f"key 2 file:{key_file(site, 'vrrp2.key')}\n"), "d1", "d2")
    site.reload(swap("active_key 1", "active_key 2"), "d1", "d2", warning="safe if all directors already have key 2")
    site.reload(swap("key 1 .*", ""), "d2", "d1", warning="safe if all directors already have active_key 2")
    site.until_ready()

    key_file(site, "vrrp2.key").write_text(32 * "x")
    assert "safe order: add a key with a new number" in site.run("d1", "reload", "--plan")


def test_files_of_init_more_vips_and_a_new_address(site: ChangingSite, lab: Lab) -> None:
    site.files = {name: text.replace("main", "VI_1") for name, text in site.files.items()}
    site.begin()
    files = site.files_of_init()
    site.change_with_stopped_backup(lambda _: files["d1"], lambda _: files["d2"])

    create_key = printed(r"\(umask .*").replace("/etc/keepalived", str(lab.directory))
    subprocess.run(["sh", "-ec", create_key], check=True)
    assert subprocess.run(["sh", "-ec", create_key], capture_output=True).returncode, "it replaces no key"
    second_key = printed("`(key 2 .*?)`").replace("/etc/keepalived", str(lab.directory))
    site.reload(swap("(?=active_key)", f"{second_key}\n"), "d1", "d2")
    site.reload(swap("active_key 1", "active_key 2"), "d1", "d2", warning="safe if all directors already have key 2")
    site.reload(swap("key 1 .*", ""), "d2", "d1", warning="safe if all directors already have active_key 2")
    site.until_ready()

    site.reload(swap(f"(?={VIP}/24)", f"{SECOND_VIP}/24\n"), "d1", "d2")
    assert lab.holders(SECOND_VIP) == ["d1"]
    site.reload(swap(f"{SECOND_VIP}/24", ""), "d2", "d1")
    assert lab.holders(SECOND_VIP) == []

    site.reload(excluded(f"{VIP6}/64"), "d1", "d2")
    site.echo.vip = VIP6
    site.connections.append(site.echo.connect("d1"))
    site.try_a_failover()

    second = instance("six", interval=CALM, vips=("fe80::101/64", "2001:db8::101/64"), more="nopreempt")
    site.reload(lambda text: text + second + sync_group("both", "main", "six"), "d1", "d2")
    lab.until_master("d1", "2001:db8::101")

    site.renumber("d1", "192.0.2.5")
    lab.until(lambda: lab.daemons["d2"].instance("main")["master_address"] == "192.0.2.5", what="d2 hears the address")
    site.verify()


@pytest.mark.keepalived
def test_more_vips_beside_keepalived(site: ChangingSite) -> None:
    site.begin(KEEPALIVED)
    site.reload(excluded("192.0.2.102/24"), "d1")
    site.change_with_stopped_backup(swap(f"(?={VIP}/24)", f"{SECOND_VIP}/24\n"))


@pytest.mark.parametrize("lab", [{"directors": 4}], indirect=True)
def test_renumber_add_retire_and_replace_a_director_with_unicast(site: ChangingSite, lab: Lab) -> None:
    site.files = site.files_of_init()
    site.begin()
    site.change_with_stopped_backup(unicast(1, 2), unicast(2, 1))

    # Renumber d2.
    new_address = swap(r"192\.0\.2\.2\n", "192.0.2.6\n")
    site.stop_backup("d2")
    site.renumber("d2", "192.0.2.6")
    site.files["d2"] = new_address(site.files["d2"])
    site.reload(new_address, "d1", warning="first stop the daemon there")
    site.start_backup("d2")

    # Add d3.
    copy = swap(r"priority \d+", "priority 10")(site.files["d2"])
    site.files["d3"] = swap(r"192.0.2.6(\nunicast_peer \{)", r"192.0.2.3\1\n192.0.2.6")(copy)
    site.reload(swap(r"unicast_peer \{", "unicast_peer {\n192.0.2.3"), "d1", "d2")
    site.start_backup("d3")

    # Retire d1.
    lab.make_late("d3", after="d1")
    site.retire_master("d2")
    site.reload(swap(r"192\.0\.2\.1\n", ""), "d2", "d3", warning="first stop the daemon there")

    # Replace d2 with d4.
    site.retire_master("d3")
    lab.set_cable("d2", up=False)
    site.renumber("d4", "192.0.2.6")
    site.files["d4"] = site.files["d2"]
    lab.hosts["d3"].run(*printed("`(ip neighbor .*) ADDRESS`").split(), "192.0.2.6")
    site.start_backup("d4")
    site.try_a_failover()
