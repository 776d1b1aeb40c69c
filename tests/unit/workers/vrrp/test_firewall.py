"""The firewall rules of the worker, with a fake kernel that can refuse changes."""

from __future__ import annotations

import errno
from dataclasses import replace
from ipaddress import ip_interface

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.messages import AddAddresses, RemoveAddresses
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.model.globals import Firewall as FirewallDefs
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.workers.vrrp.firewall import VrrpFirewall
from tests.fakes.worker import FakeWorker

VIP = VirtualAddress(interface=ip_interface("192.0.2.100/24"), dev="eth0")


class FakeFirewall:
    def __init__(self) -> None:
        self.texts: list[str] = []
        self.refused: tuple[str, ...] = ()

    def apply(self, text: str) -> None:
        if any(word in text for word in self.refused):
            raise kernel_error(errno.ENOENT, "change the nftables rules")
        self.texts.append(text)

    def watch(self) -> int:
        return -1

    def read(self, table: str) -> bool:
        return True


def config(*, accept: bool = False) -> Config:
    instance = VrrpInstance(name="V", interface="eth0", virtual_router_id=5, virtual_ipaddress=(VIP,), accept=accept)
    return Config(vrrp_instances=(instance,))


def guard(firewall: FakeFirewall, worker: FakeWorker) -> VrrpFirewall:
    made = VrrpFirewall(lambda: firewall, worker)
    made.configure(config(), None)
    return made


def test_addresses_are_elements_of_a_set() -> None:
    firewall, worker = FakeFirewall(), FakeWorker()
    made = guard(firewall, worker)
    made.addresses_added([AddAddresses("V", (VIP,))])
    made.addresses_removed([RemoveAddresses("V", (VIP,))])
    assert "table ip keepalived {" in firewall.texts[0]
    assert firewall.texts[1:] == [
        "add element ip keepalived vips { 192.0.2.100 }\n",
        "delete element ip keepalived vips { 192.0.2.100 }\n",
    ]
    made.stop()
    assert firewall.texts[-1] == "add table ip keepalived\ndelete table ip keepalived\n"


def test_the_table_is_replaced_if_a_change_fails() -> None:
    firewall, worker = FakeFirewall(), FakeWorker()
    made = guard(firewall, worker)
    firewall.refused = ("element ip",)
    made.addresses_added([AddAddresses("V", (VIP,))])
    assert "elements = { 192.0.2.100 }" in firewall.texts[-1]
    assert worker.said == []


def test_a_reload_with_accept_removes_the_rules() -> None:
    firewall, worker = FakeFirewall(), FakeWorker()
    made = guard(firewall, worker)
    made.addresses_added([AddAddresses("V", (VIP,))])
    made.configure(config(accept=True), None)
    assert firewall.texts[-1] == "add table ip keepalived\ndelete table ip keepalived\n"


def test_a_reload_that_renames_an_instance_keeps_the_rules() -> None:
    firewall = FakeFirewall()
    made = guard(firewall, FakeWorker())
    made.addresses_added([AddAddresses("V", (VIP,))])
    before = list(firewall.texts)
    (instance,) = config().vrrp_instances
    made.configure(Config(vrrp_instances=(replace(instance, name="W"),)), None)
    assert firewall.texts == before


def test_missing_nftables_is_logged_once() -> None:
    worker = FakeWorker()

    def missing() -> FakeFirewall:
        raise kernel_error(errno.EOPNOTSUPP, "load libnftables.so.1", "install nftables")

    made = VrrpFirewall(missing, worker)
    made.configure(config(), None)
    made.addresses_added([AddAddresses("V", (VIP,))])
    made.stop()
    ((level, text),) = worker.said
    assert level is Level.ERROR
    assert "packets to addresses with no_accept are accepted" in text


def test_a_notice_about_keywords_of_iptables_is_logged_once() -> None:
    firewall, worker = FakeFirewall(), FakeWorker()
    made = VrrpFirewall(lambda: firewall, worker)
    with_iptables = replace(config(), global_defs=GlobalDefs(firewall=FirewallDefs(vrrp_iptables=("IN", "OUT"))))
    made.configure(with_iptables, None)
    made.configure(with_iptables, None)
    assert [level for level, _ in worker.said] == [Level.NOTICE]
