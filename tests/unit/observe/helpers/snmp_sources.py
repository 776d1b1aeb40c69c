"""Sources of values for the SNMP tables."""

from __future__ import annotations

from dataclasses import replace

from pyvrrp.core.vrrp.snapshot import Cause, GroupSnapshot, InstanceSnapshot, Transition, VrrpSnapshot
from pyvrrp.exporters.snmp.mibs.source import Source
from pyvrrp.model.config import Config
from pyvrrp.model.globals import Observers
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.vrrp import VrrpInstance
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS


def change(instance: str, at: int, old: str, new: str, cause: Cause = Cause.STARTUP) -> Transition:
    return Transition(instance=instance, at=at, old=old, new=new, cause=cause, priority=100)


def source(*instances: InstanceSnapshot, services: tuple[VirtualServer, ...] = ()) -> Source:
    group = GroupSnapshot(name="G", state="MASTER", since=30, members=tuple(instance.name for instance in instances))
    status = replace(EXAMPLE_STATUS, vrrp=VrrpSnapshot(instances=instances, sync_groups=(group,)), lvs=None)
    configured = tuple(
        VrrpInstance(name=instance.name, interface="eth0", virtual_router_id=1) for instance in instances
    )
    config = Config(vrrp_instances=configured, virtual_servers=services)
    return Source(config, status, {}, Observers(enable_snmp_vrrp=True, enable_traps=True))
