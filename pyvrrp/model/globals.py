"""Groups of rare settings in global_defs. The fields have the names of their keywords.

If the argument of a keyword is optional, the metadata of the field has the value for a keyword without one (`bare`).
"""

from __future__ import annotations

from dataclasses import field

from pyvrrp.data_classes import frozen
from pyvrrp.model.scripts import Command
from pyvrrp.net import Address
from pyvrrp.time_units import SECOND, Micros


@frozen(kw_only=True)
class Mail:
    """Settings for mail."""

    notification_email: tuple[str, ...] = ()
    """Recipients."""
    notification_email_from: str | None = None
    """Sender; None: a name made of the user and the host."""
    smtp_server: tuple[str, ...] = ()
    """Host, and an optional port."""
    smtp_helo_name: str | None = None
    smtp_connect_timeout: int = 30
    """Timeout for each step, in seconds."""
    smtp_alert: bool | None = None
    """Default for instances and servers; None: not set."""
    smtp_alert_vrrp: bool | None = None
    smtp_alert_checker: bool | None = None
    no_email_faults: bool = False
    no_checker_emails: bool = False


@frozen(kw_only=True)
class ProcessNames:
    """Names of the processes."""

    process_names: bool = False
    process_name: str | None = None
    vrrp_process_name: str | None = None
    checker_process_name: str | None = None
    bfd_process_name: str | None = None


@frozen(kw_only=True)
class Scheduling:
    """Scheduling and memory of the processes. Each setting exists for the vrrp, checkers and bfd workers."""

    max_auto_priority: int = field(default=0, metadata={"bare": 99})
    """Maximum real-time priority that a worker gets if its timers are late. 0: none; -1: none, and no log lines."""
    min_auto_priority_delay: Micros = SECOND
    """Delay of a timer after which the worker gets a higher priority."""
    vrrp_priority: int = 0
    """Nice value, -20 to 19."""
    checker_priority: int = 0
    bfd_priority: int = 0
    vrrp_no_swap: bool = False
    """Lock the memory of the worker."""
    checker_no_swap: bool = False
    bfd_no_swap: bool = False
    vrrp_rt_priority: int = 0
    """Real-time priority (SCHED_RR), 1 to 99; 0: ordinary scheduling."""
    checker_rt_priority: int = 0
    bfd_rt_priority: int = 0
    vrrp_cpu_affinity: tuple[str, ...] = ()
    """CPU affinity: the CPUs on which the worker runs; empty: all."""
    checker_cpu_affinity: tuple[str, ...] = ()
    bfd_cpu_affinity: tuple[str, ...] = ()
    vrrp_rlimit_rttime: Micros = 10_000
    """CPU time that a real-time worker may use without blocking (RLIMIT_RTTIME)."""
    checker_rlimit_rttime: Micros = 10_000
    bfd_rlimit_rttime: Micros = 10_000


@frozen(kw_only=True)
class Firewall:
    """Settings of the firewall tables for no_accept and nftables_ipvs."""

    vrrp_iptables: tuple[str, ...] = field(default=(), metadata={"bare": ("INPUT", "OUTPUT")})
    """Names of chains. An nftables table is used instead."""
    vrrp_ipsets: tuple[str, ...] | None = field(default=None, metadata={"bare": ()})
    """Names of sets for iptables. They have no effect."""
    nftables: str | None = field(default=None, metadata={"bare": "keepalived"})
    """Name of the table for no_accept."""
    nftables_priority: int = -1
    nftables_ifindex: bool = False
    nftables_counters: bool = False
    nftables_ipvs: str | None = field(default=None, metadata={"bare": "keepalived_ipvs"})
    """Name of the table that sets firewall marks for virtual_server_groups; None: marks are not used."""
    nftables_ipvs_priority: int = -1
    nftables_ipvs_start_fwmark: int = 1000
    """The first firewall mark."""
    namespace_with_ipsets: bool = False


@frozen(kw_only=True)
class Fifos:
    """FIFOs to which events are written. Each has the words ``PATH [USER [GROUP]]``."""

    notify_fifo: tuple[str, ...] = ()
    notify_fifo_script: Command | None = None
    vrrp_notify_fifo: tuple[str, ...] = ()
    vrrp_notify_fifo_script: Command | None = None
    lvs_notify_fifo: tuple[str, ...] = ()
    lvs_notify_fifo_script: Command | None = None
    vrrp_notify_priority_changes: bool = False
    fifo_write_vrrp_states_on_reload: bool = False

    @property
    def paths(self) -> set[str]:
        return {words[0] for words in (self.notify_fifo, self.vrrp_notify_fifo, self.lvs_notify_fifo) if words}


@frozen(kw_only=True)
class Observers:
    """Settings of SNMP and D-Bus."""

    snmp_socket: str | None = None
    enable_traps: bool = False
    enable_snmp_vrrp: bool = False
    enable_snmp_rfc: bool = False
    enable_snmp_rfcv2: bool = False
    enable_snmp_rfcv3: bool = False
    enable_snmp_checker: bool = False
    snmp_vs_stats_update_interval: Micros = 5 * SECOND
    snmp_rs_stats_update_interval: Micros | None = None
    """None: the same as for virtual servers."""
    enable_dbus: bool = False
    dbus_service_name: str | None = None
    dbus_no_interface_name: str | None = None

    @property
    def vrrp_mib(self) -> bool:
        """Is VRRP-MIB (RFC 2787) served?"""
        return self.enable_snmp_rfc or self.enable_snmp_rfcv2

    @property
    def vrrpv3_mib(self) -> bool:
        """Is VRRPv3-MIB (RFC 6527) served?"""
        return self.enable_snmp_rfc or self.enable_snmp_rfcv3


@frozen(kw_only=True)
class Buffers:
    """Sizes of socket buffers, in bytes. 0 is the default of the kernel."""

    vrrp_netlink_cmd_rcv_bufs: int = 0
    vrrp_netlink_cmd_rcv_bufs_force: bool = False
    vrrp_netlink_monitor_rcv_bufs: int = 0
    vrrp_netlink_monitor_rcv_bufs_force: bool = False
    lvs_netlink_cmd_rcv_bufs: int = 0
    lvs_netlink_cmd_rcv_bufs_force: bool = False
    lvs_netlink_monitor_rcv_bufs: int = 0
    lvs_netlink_monitor_rcv_bufs_force: bool = False
    process_monitor_rcv_bufs: int = 0
    process_monitor_rcv_bufs_force: bool = False
    vrrp_rx_bufs_policy: tuple[str, ...] = ()
    """MTU, ADVERT, or a number."""
    vrrp_rx_bufs_multiplier: int = 3


@frozen(kw_only=True)
class Places:
    """Settings for reloads, and for files that the daemon reads and writes."""

    reload_check_config: str | None = field(default=None, metadata={"bare": "/dev/null"})
    reload_time_file: str | None = None
    reload_repeat: bool = False
    reload_file: str | None = field(default=None, metadata={"bare": ""})
    """Empty: a file in the directory of the PID file."""
    include_check: tuple[str, ...] | None = field(default=None, metadata={"bare": ()})
    """Checks for included files; empty: all."""
    config_save_dir: str | None = None
    tmp_config_directory: str | None = None
    data_use_instance: bool = False
    json_version: int = 1
    iproute_usr_dir: str | None = None
    iproute_etc_dir: str | None = None
    state_dump_file: str | None = None
    stats_dump_file: str | None = None
    json_dump_file: str | None = None
    umask: str | None = None
    random_seed: int | None = None


@frozen(kw_only=True)
class VrrpGlobals:
    """Settings of VRRP that are not defaults for instances."""

    allow_if_changes: bool = False
    """The option allow_if_changes of dynamic_interfaces."""
    default_interface: str | None = None
    disable_local_igmp: bool = False
    linkbeat_use_polling: bool = False
    log_unknown_vrids: bool = False
    vrrp_delay_after_boot: Micros = 0
    v3_checksum_as_v2: bool = False
    """Only for SNMP: each instance has its own value."""


@frozen(kw_only=True)
class IpvsTimeouts:
    """Timeouts of IPVS connections (lvs_timeouts), in seconds. 0 does not change a timeout."""

    tcp: int = 0
    tcpfin: int = 0
    udp: int = 0


@frozen(kw_only=True)
class SyncDaemon:
    """Settings of the synchronization daemon of IPVS (lvs_sync_daemon), which sends connections to another director.

    None is the default of the kernel.
    """

    interface: str
    instance: str | None = None
    """The vrrp_instance whose state decides whether connections are sent or received; None: both, always."""
    id: int | None = None
    """Identifies the directors that belong together, 0 to 255; None: virtual_router_id of the instance, or 0."""
    maxlen: int | None = None
    """Maximum length of a message, in bytes."""
    port: int | None = None
    ttl: int | None = None
    group: Address | None = None
    """Multicast address, IPv4 or IPv6."""


@frozen(kw_only=True)
class IpvsGlobals:
    """Settings of IPVS for all virtual servers."""

    net_namespace_ipvs: str | None = field(default=None, metadata={"bare": ""})
    """Network namespace for IPVS; empty: the one of process 1."""
    lvs_timeouts: IpvsTimeouts | None = None
    lvs_sync_daemon: SyncDaemon | None = None
