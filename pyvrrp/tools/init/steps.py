"""The notes and the next steps that ``pyvrrp init`` prints after it has written the files."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from shlex import join, quote
from textwrap import fill
from typing import Final

from pyvrrp.core.lvs.failed_servers import GONE
from pyvrrp.extensions.link.director_link import PORT
from pyvrrp.kernel.process.process_namespaces import runs_in_image
from pyvrrp.model.lvs import Protocol
from pyvrrp.net import Interface
from pyvrrp.runtime.options import Options as DaemonOptions
from pyvrrp.sentences import listing
from pyvrrp.site.programs import Kind
from pyvrrp.site.stores import MANUAL
from pyvrrp.tools.diagnosis.findings.finding import set_sysctls
from pyvrrp.tools.diagnosis.host.own_network import read_network
from pyvrrp.tools.init.pair import Pair
from pyvrrp.tools.init.pool import Pool
from pyvrrp.tools.init.service import LocalService, database_notes

CONFIG_FILE: Final = DaemonOptions().config_file
_COMPOSE_RUN: Final = "docker compose run --rm --entrypoint pyvrrp pyvrrp"
_IF_DOCTOR_FAILS: Final = (
    "If doctor finds a problem, the daemon does not start. Correct the problem, and repeat the last line."
)


def service_notes(pair: Pair) -> Iterator[str]:
    if pair.services:
        names = " and ".join(f"{service.name} runs" for service in pair.services)
        yield (
            f"A director has {listing(vip.ip for vip in pair.vips)} only while {names} there,"
            f" so nobody has {'them' if pair.more_vips else 'it'} if that fails on all."
            " With ip_nonlocal_bind, a service can bind the address before the director has it."
            f" The directors tell each other their state on TCP port {PORT}."
        )
    for service in pair.services:
        yield from service.warnings
    yield from database_notes(pair.services, preempt=pair.preempt)
    yield from _data_notes(pair.services)
    ports = dict.fromkeys(str(pool.port) for pool in pair.pools)
    if len(ports) > 1:
        yield (
            f"The ports {listing(ports)} of the VIP each have their own virtual server."
            " To join ports of the servers in one pool, give them the same --port."
            " In `pyvrrp drain` and `pyvrrp server`, an address without a port means all ports of that machine."
        )
    yield from dict.fromkeys(hint for pool in pair.pools for hint in pool.hints())
    yield from _web_notes([pool for pool in pair.pools if pool.profile.is_web])


def _data_notes(services: Sequence[LocalService]) -> Iterator[str]:
    """Say why the steps have no failover test. A database has its own notes."""
    kinds = {service.program.store for service in services}
    if Kind.FILE_SERVER in kinds:
        yield (
            "pyvrrp copies no files. Unless the directors share their storage, a failover loses the files that the"
            f" backup does not have yet. The steps below have no failover test, which could lose more: {MANUAL}."
        )
    if Kind.BROKER in kinds:
        yield (
            "pyvrrp copies no messages. Unless the brokers form a cluster, a failover loses the messages that wait on"
            f" the old master. The steps below neither restart nor test the broker, which could lose more: {MANUAL}."
        )
    if unknown := [service.name for service in services if not (service.program.store or service.program.role)]:
        yield (
            f"pyvrrp does not know whether clients store data in {listing(unknown)}. The steps below have no failover"
            f" test, because it could lose such data: {MANUAL}."
        )


def _web_notes(pools: Sequence[Pool]) -> Iterator[str]:
    """Say how the checks of these web pools can pass although the application is dead."""
    if not pools:
        return
    if pools[0].virtualhost is None:
        yield (
            "The checks name no site, so they ask each server for its default site. That site can answer while"
            " your application is dead, or refuse the check while the application works."
            " If your site has a name, run init again with --force and --virtualhost NAME."
        )
    if not any("SSL_GET" in pool.profile.checks for pool in pools):
        yield (
            "The checks use plain HTTP, and a redirect to HTTPS passes them even if the application is dead."
            " If your site has HTTPS, also write each server with port 443."
        )


def _paragraph(text: str, *commands: str) -> str:
    """A part of a step. Its text leaves room for the number. Commands are never wrapped."""
    wrapped = fill(text, 76, break_on_hyphens=False, break_long_words=False)
    return "".join(f"{line}\n" for line in (wrapped, *(f"  {command}" for command in commands)))


def next_steps(paths: Sequence[str], pair: Pair) -> Iterator[str]:
    """The text of each step from the files to a running service."""
    is_pair = len(paths) > 1
    is_in_image = runs_in_image()
    if not is_in_image:  # the next container may not have these paths
        files = "files" if is_pair else "file"
        yield _paragraph(f"Try the {files} without a network:", f"pyvrrp simulate {join(paths)}")
    if pair.pools:
        yield from _pool_steps(pair.pools, pair.vip)
    if copies := _copy_instructions(paths, pair):
        yield "".join(map(_paragraph, copies))
    where = "each director" if is_pair else "the director"
    yield _container_start_step(where, pair) if is_in_image else _start_step(where, pair)
    pyvrrp = "docker exec pyvrrp pyvrrp" if is_in_image else "pyvrrp"
    yield _paragraph("After a few seconds, look at the result:", f"{pyvrrp} show")
    if is_pair and not pair.may_store_data:
        yield _paragraph(
            "Test a real failover on the master. If you add notify scripts, the test runs them.",
            f"{pyvrrp} failover --test",
        )


def _copy_instructions(paths: Sequence[str], pair: Pair) -> list[str]:
    """Sentences that say which file belongs on which director."""
    own_path, *other_paths = paths
    sentences = []
    if os.path.realpath(own_path) != CONFIG_FILE:
        sentences.append(f"Copy {own_path} to {CONFIG_FILE} on this director.")
    if len(other_paths) == 1:
        ordinals = ["other"]
        stop_others = "If the daemon already runs on both, stop it on the other one"
    else:
        ordinals = ["second", "third", "fourth", "fifth"]
        stop_others = "If the daemon already runs on several directors, stop it on all but this one"
    for path, ordinal in zip(other_paths, ordinals, strict=False):
        sentences.append(f"Copy {path} to {CONFIG_FILE} on the {ordinal} director.")
    if sentences:  # cp and scp would overwrite the present file, and keep its mode
        sentences.append(
            "Keep the former file, and let only root read the new one: copy with `install -m 640 --backup=numbered`."
        )
    if pair.key is not None:  # a director with the key ignores one without it
        sentences.append(f"{stop_others} now, to avoid a split brain.")
    return sentences


def _pool_steps(pools: Sequence[Pool], vip: Interface) -> Iterator[str]:
    commands = pools[0].commands(vip)  # a real server needs the same setup for all ports
    check = ""
    if pools[0].method != "NAT":
        commands.pop()
        doctors = dict.fromkeys(pool.commands(vip)[-1] for pool in pools)
        check = _paragraph("Real servers do not need pyvrrp. If one has it, you can check its setup:", *doctors)
    yield _paragraph("On each real server, run as root:", *commands) + check
    own = read_network().own_addresses
    if any(server.address in own for pool in pools for server in pool.servers):
        return  # on such a director, expire_nodest_conn would break connections at a failover
    if any(pool.profile.has_data_connections and pool.has_tcp for pool in pools):
        return  # it would break FTP sessions: with NAT at a drain, and otherwise at each failed check
    purpose = "Let clients that are connecting to a dead server reach another one."
    if any(Protocol.UDP in pool.profile.protocols for pool in pools):
        purpose = "Let the clients of a dead server reach another one."
    # This machine may not be a director, and the address of the other director is unknown.
    yield _paragraph(
        f"{purpose} On each director, unless it is also a real server, run as root:",
        "modprobe ip_vs",  # at boot, our file in modules-load.d loads it before the sysctls are set
        set_sysctls((GONE, 1)),
    )


def _sysctl_commands(pair: Pair) -> list[str]:
    commands = []
    if pair.services:
        versions = sorted({vip.version for vip in pair.vips})
        settings = [(f"net/ipv{version}/ip_nonlocal_bind", 1) for version in versions]
        commands.append(set_sysctls(*settings))
    # For IPv6, doctor prints the command, because forwarding can remove this machine's default route.
    has_ipv4_nat = pair.vip.version == 4 and any(pool.method == "NAT" for pool in pair.pools)
    if has_ipv4_nat or pair.uplink is not None:
        commands.append(set_sysctls(("net/ipv4/ip_forward", 1)))
    return commands


def _container_start_step(where: str, pair: Pair) -> str:
    commands = _sysctl_commands(pair)
    if pair.pools:  # the container cannot load it
        commands.append("modprobe ip_vs && echo ip_vs > /etc/modules-load.d/pyvrrp.conf")
    # Compose would leave a running container with its former configuration.
    commands.append(f"{_COMPOSE_RUN} doctor --before-start && docker compose up --detach --force-recreate")
    text = f"Start the container. On {where}, run as root, in the directory of compose.yaml (see containers.md):"
    return _paragraph(text, *commands) + _paragraph(_IF_DOCTOR_FAILS)


def _start_step(where: str, pair: Pair) -> str:
    commands = _sysctl_commands(pair)
    names = [service.name for service in pair.services if not (service.is_in_container or service.restart_loses_data)]
    if names:
        # A service that could not bind the address has failed, and one that runs has its former configuration.
        commands += (f"systemctl {verb} {join(names)}" for verb in ("enable", "restart"))
    # A new master can take another cluster down, so nothing may start it after doctor has failed.
    doctor = "pyvrrp doctor --before-start"
    # If the daemon runs already, only the reload loads the file.
    commands.append(f"{doctor} && systemctl enable --now pyvrrp && pyvrrp reload")
    text = _paragraph(f"Start the daemon. On {where}, run as root:", *commands)
    text += _paragraph(_IF_DOCTOR_FAILS)
    if pair.services and not os.path.isdir("/run/systemd/system"):
        restarts = (f"service {quote(name)} restart" for name in names)
        text += _paragraph(
            "Without systemd, use these in place of the lines with systemctl."
            " Also run them at each boot, but without doctor:",
            *restarts,
            f"{doctor} && pyvrrpd",
        )
    return text
