"""Examine the clock, and programs that interfere with pyvrrpd."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from shlex import join, quote
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.process.selinux import PROGRAM_TYPE
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import CONNTRACKD, DAEMONS, LostProgram
from pyvrrp.tools.diagnosis.findings.finding import finding, write_file
from pyvrrp.tools.diagnosis.host.director import rivals
from pyvrrp.tools.distribution import install_python_package, this_distribution

_TOOLS: Final = re.compile(r"(?<![a-z])(ansible|puppet|salt|chef)(stack)?(?![a-z])", re.IGNORECASE)
_RIVAL_EFFECT: Final = "it changes the same addresses and services as pyvrrpd"


def others(case: Case) -> Iterator[ConfigProblem]:
    running = {process.name for process in case.host.processes}
    for process in rivals(case.host):
        if process.unit == "keepalived.service" and case.host.lost_program:
            continue  # `service` has the cause, and the right command
        command = f"systemctl disable --now {quote(process.unit)}" if process.unit else f"kill {process.pid}"
        hint = "stop it just before you start pyvrrpd, so that the addresses stay reachable"
        if process.unit == "keepalived.service" and case.host.has_name_keepalived:
            command = "systemctl daemon-reload && systemctl restart keepalived"
            hint = "the service then runs pyvrrpd, and the other director takes over meanwhile"
        yield _rival(case, process.name, process.unit, f"{process.name} is running (pid {process.pid})", command, hint)
    for unit in sorted(case.host.enabled_units - {f"{CONNTRACKD}.service"}):
        name = unit.removesuffix(".service")
        if name not in running:
            yield _rival(case, name, unit, f"{unit} starts at the next boot", f"systemctl disable {quote(unit)}")
    wanted = {(instance.interface, instance.virtual_router_id) for instance in case.instances}
    same = [daemon for daemon in case.host.daemons if daemon.routers & wanted]
    for daemon in same[1:]:
        message = f"a second pyvrrpd (pid {daemon.pid}, {daemon.config_file}) has the same virtual routers"
        yield finding("other-program", message, _RIVAL_EFFECT, f"kill {daemon.pid}")


def _rival(case: Case, name: str, unit: str, message: str, command: str, hint: str | None = None) -> ConfigProblem:
    if case.before_start and unit == "keepalived.service":  # systemd stops it when it starts ours
        return finding("other-program", message, "the service of pyvrrpd will replace it", severity=Severity.NOTICE)
    if name != "keepalived":  # it does not read our file, and a monitoring agent has the name heartbeat too
        effect = "if it has the same VIPs, it interferes with pyvrrpd"
        return finding("other-program", message, effect, command, hint=hint, is_guess=True)
    return finding("other-program", message, _RIVAL_EFFECT, command, hint=hint)


def service(case: Case) -> Iterator[ConfigProblem]:
    """The daemon should run, now and after a reboot, because its service is enabled or it has run before."""
    host = case.host
    if host.lost_program:
        yield _lost_program(host.lost_program)
        return
    if case.before_start:
        return
    for daemon in host.daemons:
        is_enabled = host.starts_at_boot if daemon.starts_at_boot is None else daemon.starts_at_boot
        if daemon.unit and not is_enabled and os.path.realpath(case.file) == os.path.realpath(daemon.config_file):
            message, effect = f"{daemon.unit} does not start at the next boot", "this machine then never takes over"
            hint = None if daemon.starts_at_boot is None else "its file needs [Install] with WantedBy=multi-user.target"
            yield finding("service", message, effect, f"systemctl enable {quote(daemon.unit)}", hint=hint)
    is_unknown = any(fact.what == DAEMONS for fact in host.unread)
    is_wanted = host.starts_at_boot or case.file in host.former_configurations
    if is_wanted and not (host.daemons or rivals(host) or is_unknown):
        command, log = "systemctl start pyvrrp", "journalctl -u pyvrrp"
        if not host.starts_at_boot and "pyvrrp.service" in host.unit_files:
            command = "systemctl enable --now pyvrrp"
        elif not host.starts_at_boot:
            command, log = f"pyvrrpd -f {quote(case.file)}", "the system log"
        hint = f"if it exits again, {log} has the reason"
        yield finding("service", "pyvrrpd does not run", "this machine never takes over", command, hint=hint)


def _lost_program(program: LostProgram) -> ConfigProblem:
    """Under the name keepalived, the service does not start pyvrrpd. A role may have written another ExecStart=."""
    repair = "pyvrrp install --yes && systemctl daemon-reload"
    if not program.exists:
        message = f"{program.path}, which keepalived.service starts, is missing"
        return finding("service", message, "the service cannot start", f"{repair} && systemctl enable --now keepalived")
    message = f"keepalived.service starts {program.path}, which is not pyvrrpd"
    return finding("service", message, "the service runs keepalived from its next start on", repair)


def automation(case: Case) -> Iterator[ConfigProblem]:
    """A role for keepalived starts keepalived.service. It is a notice, because a comment proves no such role."""
    if case.host.has_name_keepalived:
        return
    for file in dict.fromkeys((case.file, *(place.file for place in case.source.places))):
        if found := _TOOLS.search(case.host.first_comments(file)):
            tool = found[1].capitalize()
            message = f"a comment in {file} names {tool}, and pyvrrp does not have the name keepalived"
            effect = f"if {tool} manages this machine and starts the service keepalived, that stops pyvrrpd"
            command = "pyvrrp install --as-keepalived --yes && systemctl daemon-reload"
            hint = "then restart the service, on the backup first. Ignore this if no tool starts keepalived"
            yield finding("automation", message, effect, command, Severity.NOTICE, hint)
            return


def confinement(case: Case) -> Iterator[ConfigProblem]:
    """Find programs of the service that SELinux confines."""
    if programs := case.host.confined_programs:
        program, found = next(iter(programs.items()))
        message = f"SELinux is enforcing, and {program} has the type {found} instead of {PROGRAM_TYPE}"
        effect = "systemd starts it confined, so it cannot open its sockets"
        hint = "then restart the service if it runs. After a relabeling, repeat this unless pyvrrp is in /opt"
        yield finding("selinux", message, effect, join(["chcon", "-t", PROGRAM_TYPE, *programs]), hint=hint)


def network_services(case: Case) -> Iterator[ConfigProblem]:
    """systemd-networkd and NetworkManager remove addresses that they did not add."""
    used = {address.dev for instance in case.instances for address in instance.addresses}
    advised = (managed.former_advice for managed in case.host.networkd if managed.device in used)
    for file in filter(None, advised):
        message = f"{file} sets KeepConfiguration, as pyvrrp doctor once advised"
        effect = "this keeps no virtual address, but a former address of this machine beside the new one"
        yield finding("networkd", message, effect, f"rm {quote(file)}", Severity.NOTICE)
    config = case.loaded.config
    routes = config.static_routes or config.static_rules
    if case.host.foreign_routes_managed and (
        routes or any(i.virtual_routes or i.virtual_rules for i in case.instances)
    ):
        lines = ("[Network]", "ManageForeignRoutes=no", "ManageForeignRoutingPolicyRules=no")
        drop_in = write_file("/etc/systemd/networkd.conf.d/pyvrrp.conf", *lines)
        message = "systemd-networkd manages the routes of other programs"
        effect = "it removes the routes and rules of pyvrrpd when it configures an interface again"
        yield finding("networkd", message, effect, f"{drop_in} && systemctl restart systemd-networkd")
    for name in sorted(case.host.network_manager & used):
        lines = (f"[device-{name}]", f"match-device=interface-name:{name}", "ignore-carrier=yes")
        drop_in = write_file(f"/etc/NetworkManager/conf.d/pyvrrp-{name}.conf", *lines)
        message = f"NetworkManager configures {name} again after a link failure"
        effect = "it removes the virtual addresses for a moment"
        yield finding("network-manager", message, effect, f"{drop_in} && systemctl reload NetworkManager")


def clock(case: Case) -> Iterator[ConfigProblem]:
    """A hypervisor may keep the clock right. If it is wrong, `network` reports the refused advertisements."""
    if case.host.synchronised is not False:
        return
    signed = [
        instance for instance in case.instances if instance.auth_hmac is not None and not instance.auth_hmac.monotonic
    ]
    effect = "the logs of two directors cannot be compared"
    if signed:
        effect = f"{signed[0].name} refuses advertisements (auth_hmac) when the clocks of the directors differ"
    hint = f"if there is no NTP support, {this_distribution().advise('chrony')}; in a container, run this on its host"
    message = "the clock is not synchronized with a time server"
    yield finding("clock", message, effect, "timedatectl set-ntp true", hint=hint, is_guess=True)


def units(case: Case) -> Iterator[ConfigProblem]:
    """The units of run_unit, which only pyvrrpd may start."""
    config, host = case.loaded.config, case.host
    found = config.run_units
    if found and not host.has_dbus:
        message, effect = "the Python package dbus-fast is missing", "run_unit does nothing"
        yield finding("run-unit", message, effect, install_python_package("dbus-fast"))
    for unit in found:
        template = re.sub(r"@[^.]*\.", "@.", unit)
        idle = "it does not run on the master"
        if not host.unit_files:
            yield finding("run-unit", f"there is no systemd to run {unit}", idle)
        elif unit not in host.unit_files and template not in host.unit_files:
            yield finding("run-unit", f"there is no unit {unit}", idle, "systemctl list-unit-files")
        elif unit in host.boot_units:
            message, effect = f"{unit} starts at boot, on both directors", "both run it until pyvrrpd stops it"
            yield finding("run-unit", message, effect, f"systemctl disable {quote(unit)}")
