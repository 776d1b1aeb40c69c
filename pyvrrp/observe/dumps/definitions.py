"""The first section of each .data file: the global definitions."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Final

from pyvrrp.kernel.user_scripts.users import default_sender
from pyvrrp.model.config import Config, FlushOnStop, GlobalDefs
from pyvrrp.model.globals import (
    Buffers,
    Fifos,
    Firewall,
    IpvsGlobals,
    IpvsTimeouts,
    Mail,
    Observers,
    Places,
    Scheduling,
    VrrpGlobals,
)
from pyvrrp.model.scripts import ScriptRules
from pyvrrp.observe.dumps.text import enabled, indented, named_values, script, true, user, yes
from pyvrrp.time_units import SECOND, seconds

_FLUSH: Final = {FlushOnStop.NO: "disabled", FlushOnStop.SERVICES: "VS", FlushOnStop.ALL: "full"}
_NAMES: Final = {"": "Parent", "vrrp_": "VRRP", "checker_": "LVS", "bfd_": "BFD"}
"""The titles of the processes for process_name and the similar keywords."""
_FIFOS: Final = {"notify_fifo": "Global", "vrrp_notify_fifo": "VRRP", "lvs_notify_fifo": "LVS"}
_BUFFERS: Final = (
    "vrrp_netlink_cmd",
    "vrrp_netlink_monitor",
    "process_monitor",
    "lvs_netlink_cmd",
    "lvs_netlink_monitor",
)
_SNMP_SOCKET: Final = "default (unix:/var/agentx/master)"


def definitions(config: Config) -> list[str]:
    """The section's lines, in keepalived's order."""
    defs = config.global_defs
    return ["------< Global definitions >------", *indented(line for part in _PARTS for line in part(defs))]


def _identity(defs: GlobalDefs) -> Iterator[str]:
    yield f"Network namespace = {defs.net_namespace or '(default)'}"
    namespace = None if defs.ipvs is None else defs.ipvs.net_namespace_ipvs
    yield f"Network namespace ipvs = {'(main namespace)' if namespace is None else namespace or '(default)'}"
    if defs.instance is not None:
        yield f"Instance name = {defs.instance}"
    for prefix, title in _NAMES.items():
        if (name := getattr(defs.process_names, f"{prefix}process_name", None)) is not None:
            yield f"{title} process name = {name}"
    yield f"Router ID = {defs.router_id or os.uname().nodename}"


def _mail(defs: GlobalDefs) -> Iterator[str]:
    mail = defs.mail or Mail()
    if mail.smtp_server:
        host, *port = mail.smtp_server
        yield from (f"Smtp server = {host}", f"Smtp server port = {port[0] if port else 25}")
        yield f"Smtp HELO name = {mail.smtp_helo_name or os.uname().nodename}"
        yield f"Smtp server connection timeout = {mail.smtp_connect_timeout}"
    if mail.notification_email:
        yield f"Email notification from = {mail.notification_email_from or default_sender()}"
        yield from ("Email notification to:", *indented(mail.notification_email, 2))
    for suffix in ("", "_vrrp", "_checker"):
        setting = getattr(mail, f"smtp_alert{suffix}")
        word = {None: "unset", True: "on", False: "off"}[setting]
        yield f"Default smtp_alert{suffix} = {word}"


def _reload(defs: GlobalDefs) -> Iterator[str]:
    places = defs.places or Places()
    log = places.reload_check_config
    yield "No test config before reload" if log is None else f"Test config before reload, log to {log}"
    if places.reload_time_file is not None:
        yield f"Reload time file = {places.reload_time_file}{' (repeat)' if places.reload_repeat else ''}"
    if places.reload_file is not None:
        yield f"Reload_file = {places.reload_file}"
    if places.config_save_dir is not None:
        yield f"config save directory = {places.config_save_dir}"
    if places.data_use_instance:
        yield "Use instance name in data dumps"
    rules = defs.scripts or ScriptRules()
    for word in ("startup", "shutdown"):
        if (command := getattr(rules, f"{word}_script")) is not None:
            timeout = getattr(rules, f"{word}_script_timeout") // SECOND
            yield f"{word.capitalize()} script = {script(rules, command)}, timeout {timeout}"


def _interfaces(defs: GlobalDefs) -> Iterator[str]:
    vrrp = defs.vrrp or VrrpGlobals()
    yield f"Dynamic interfaces = {true(defs.dynamic_interfaces)}"
    if defs.dynamic_interfaces:
        yield f"Allow interface changes = {true(vrrp.allow_if_changes)}"
    if (defs.mail or Mail()).no_email_faults:
        yield "Send emails for fault transitions = off"
    yield f"Default interface = {vrrp.default_interface or 'eth0'}"
    yield f"Disable local IGMP = {yes(vrrp.disable_local_igmp)}"


def _ipvs(defs: GlobalDefs) -> Iterator[str]:
    ipvs = defs.ipvs or IpvsGlobals()
    limits = ipvs.lvs_timeouts or IpvsTimeouts()
    for title, value in (("TCP", limits.tcp), ("TCP FIN", limits.tcpfin), ("UDP", limits.udp)):
        if value:
            yield f"LVS {title} timeout = {value}"
    if (daemon := ipvs.lvs_sync_daemon) is not None:
        named = {
            "syncd vrrp instance =": daemon.instance,
            "syncd interface =": daemon.interface,
            "syncd syncid =": daemon.id,
            "syncd maxlen =": daemon.maxlen,
            "mcast group": daemon.group,
            "syncd mcast port =": daemon.port,
            "syncd mcast ttl =": daemon.ttl,
        }
        yield from (f"LVS {line}" for line in named_values(named))
    yield f"LVS flush = {true(defs.lvs_flush)}"
    yield f"LVS flush on stop = {_FLUSH[defs.lvs_flush_on_stop]}"


def _fifos(defs: GlobalDefs) -> Iterator[str]:
    fifos = defs.fifos or Fifos()
    for word, title in _FIFOS.items():
        if fifo := getattr(fifos, word):
            yield f"{title} notify fifo = {fifo[0]}"
        if (command := getattr(fifos, f"{word}_script")) is not None:
            yield f"{title} notify fifo script = {script(defs.scripts, command)}"
    yield f"FIFO write vrrp states on reload = {true(fifos.fifo_write_vrrp_states_on_reload)}"
    yield f"VRRP notify priority changes = {true(fifos.vrrp_notify_priority_changes)}"
    yield f"Gratuitous ARP interval = {seconds(defs.garp_interval):f}"
    yield f"Gratuitous NA interval = {seconds(defs.gna_interval):f}"


def _firewall(defs: GlobalDefs) -> Iterator[str]:
    firewall = defs.firewall or Firewall()
    if firewall.nftables is not None:
        yield f"nftables table name = {firewall.nftables}"
        yield f"nftables base chain priority = {firewall.nftables_priority}"
        force = "" if firewall.nftables_ifindex else "don't "
        yield f"nftables {force}force use ifindex for link local IPv6"
    if firewall.nftables_ipvs is not None:
        yield f"ipvs nftables table name = {firewall.nftables_ipvs}"
        yield f"ipvs nftables base chain priority = {firewall.nftables_ipvs_priority}"
        yield f"ipvs nftables start fwmark = {firewall.nftables_ipvs_start_fwmark}"
    yield f"nftables with{'' if firewall.nftables_counters else 'out'} counters"


def _scheduling(defs: GlobalDefs) -> Iterator[str]:
    scheduling = defs.scheduling or Scheduling()
    maximum = scheduling.max_auto_priority
    yield f"Max auto priority = {'Disabled' if maximum == -1 else maximum}"
    yield f"Min auto priority delay = {scheduling.min_auto_priority_delay} usecs"
    for title, word in (("VRRP", "vrrp"), ("Checker", "checker"), ("BFD", "bfd")):
        yield f"{title} process priority = {getattr(scheduling, f'{word}_priority')}"
        yield f"{title} don't swap = {true(getattr(scheduling, f'{word}_no_swap'))}"
        yield f"{title} realtime priority = {getattr(scheduling, f'{word}_rt_priority')}"
        if cpus := getattr(scheduling, f"{word}_cpu_affinity"):
            yield f"{title} CPU Affinity = {' '.join(cpus)}"
        yield f"{title} realtime limit = {getattr(scheduling, f'{word}_rlimit_rttime')}"


def _observers(defs: GlobalDefs) -> Iterator[str]:
    observers = defs.observers or Observers()
    yield f"SNMP vrrp {enabled(observers.enable_snmp_vrrp)}"
    yield f"SNMP checker {enabled(observers.enable_snmp_checker)}"
    yield f"SNMP RFCv2 {enabled(observers.vrrp_mib)}"
    yield f"SNMP RFCv3 {enabled(observers.vrrpv3_mib)}"
    yield f"SNMP traps {enabled(observers.enable_traps)}"
    yield f"SNMP socket = {observers.snmp_socket or _SNMP_SOCKET}"
    yield f"DBus {enabled(observers.enable_dbus)}"
    yield f"DBus service name = {observers.dbus_service_name or ''}"


def _others(defs: GlobalDefs) -> Iterator[str]:
    rules = defs.scripts or ScriptRules()
    yield f"Script security {enabled(rules.enable_script_security)}"
    if owner := user(rules):
        yield f"Default script uid:gid {owner}"
    buffers = defs.buffers or Buffers()
    for name in _BUFFERS:
        yield f"{name}_rcv_bufs = {getattr(buffers, f'{name}_rcv_bufs')}"
        yield f"{name}_rcv_bufs_force = {int(getattr(buffers, f'{name}_rcv_bufs_force'))}"
    yield f"rs_init_notifies = {int(rules.rs_init_notifies)}"
    yield f"no_checker_emails = {int((defs.mail or Mail()).no_checker_emails)}"
    if buffers.vrrp_rx_bufs_policy:
        policy = " ".join(buffers.vrrp_rx_bufs_policy)
        yield f"{'rx_bufs_size' if policy.isdecimal() else 'rx_bufs_policy'} = {policy}"
    yield f"rx_bufs_multiples = {buffers.vrrp_rx_bufs_multiplier}"
    if defs.vrrp_startup_delay:
        yield f"vrrp_startup_delay = {seconds(defs.vrrp_startup_delay):g}"
    if (defs.vrrp or VrrpGlobals()).log_unknown_vrids:
        yield "log_unknown_vrids"


_PARTS: Final = (_identity, _mail, _reload, _interfaces, _ipvs, _fifos, _firewall, _scheduling, _observers, _others)
