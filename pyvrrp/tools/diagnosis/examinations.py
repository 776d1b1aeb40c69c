"""The quick examinations of a configuration file and this machine, for `pyvrrp check` and `pyvrrp doctor`.

An examination gets all facts, a `Case`, and yields what is wrong. To add one, write a function, and name it in
EXAMINATIONS here, or in those of `tools.diagnosis.doctor` if it needs more time or facts than `pyvrrp check` has.
The modules for virtual servers and scripts are imported only if the configuration has any.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import cache
from shutil import which
from typing import Final, TypeAlias

from pyvrrp.config.language.source import Source
from pyvrrp.config.loaded import Loaded
from pyvrrp.errors import ConfigProblem, KernelError, Severity
from pyvrrp.site.script_texts import read_script
from pyvrrp.supervision.configuration import check_machine, read_key_files
from pyvrrp.supervision.device_names import with_device_names
from pyvrrp.tools.diagnosis.case import Case, Programs
from pyvrrp.tools.diagnosis.configuration import addresses, definitions, failover
from pyvrrp.tools.diagnosis.configuration.down_timer import slow_takeovers
from pyvrrp.tools.diagnosis.configuration.drain_timeout import impossible_drains
from pyvrrp.tools.diagnosis.configuration.machine import foreign_addresses, ports
from pyvrrp.tools.diagnosis.configuration.master_only import master_only
from pyvrrp.tools.diagnosis.facts import Host
from pyvrrp.tools.diagnosis.findings.evidence import uncontradicted
from pyvrrp.tools.diagnosis.findings.finding import edit
from pyvrrp.tools.diagnosis.host.own_network import read_network
from pyvrrp.tools.diagnosis.neighbors.lost_adverts import unicast_interfaces
from pyvrrp.tools.outside_checks import check_outside

Examination: TypeAlias = Callable[[Case], Iterable[ConfigProblem]]


def _virtual_servers(case: Case) -> Iterator[ConfigProblem]:
    if case.config.virtual_servers:
        from pyvrrp.tools.diagnosis.pools import (
            expiry_sysctls,
            master_pools,
            pool_udp,
            routes,
            server_failures,
            virtual_servers,
        )

        yield from virtual_servers.cut_connections(case)
        yield from virtual_servers.announced_to_neighbors(case)
        yield from virtual_servers.missing_addresses(case)
        yield from virtual_servers.lost_quorums(case)
        yield from expiry_sysctls.dead_servers(case)
        yield from server_failures.refused_clients(case)
        yield from server_failures.checks_from_the_vip(case)
        yield from server_failures.useless_redispatch(case)
        yield from server_failures.slow_redispatch(case)
        yield from server_failures.slow_pool_tracking(case)
        yield from virtual_servers.useless_checks(case)
        yield from virtual_servers.calls_of_one_proxy(case)
        yield from pool_udp.ops_with_nat(case)
        yield from routes.direct_answers(case)
        yield from master_pools.master_pools(case)


def _tracked_gateways(case: Case) -> Iterator[ConfigProblem]:
    if any(instance.track_gateway for instance in case.instances):
        from pyvrrp.tools.diagnosis.neighbors.tracked_gateway import useless_keywords

        yield from useless_keywords(case)


def _scripts(case: Case) -> Iterator[ConfigProblem]:
    """The text of a script does not show which of its commands run. So `doctor` prints most warnings as notices."""
    if case.loaded.scripts:
        from pyvrrp.tools.diagnosis.configuration import scripts
        from pyvrrp.tools.diagnosis.services import unsafe_database_checks

        yield from scripts.other_names(case)
        examinations = (
            scripts.foreign_changes,
            scripts.private_interpreters,
            scripts.ambiguous_escapes,
            scripts.useless_scripts,
            scripts.long_sleeps,
            master_only,
        )
        for problem in diagnose(case, examinations):
            yield replace(problem, minor=True)
        yield from unsafe_database_checks.unsafe_checks(case)


EXAMINATIONS: Final[tuple[Examination, ...]] = (
    ports,
    foreign_addresses,
    addresses.static_addresses,
    addresses.missing_lengths,
    addresses.foreign_owners,
    addresses.own_as_virtual,
    addresses.wrong_interfaces,
    unicast_interfaces,
    addresses.other_subnets,
    addresses.impossible_hosts,
    definitions.idle_files,
    definitions.unused_trackers,
    definitions.unused_fifo_scripts,
    definitions.joined_lines,
    definitions.mail_addresses,
    failover.shared_segments,
    failover.unused_passwords,
    failover.useless_weights,
    failover.mutual_sessions,
    failover.gateways,
    failover.untracked_providers,
    failover.quick_takeovers,
    slow_takeovers,
    failover.units,
    failover.copied_connections,
    failover.cloud_settings,
    impossible_drains,
    _virtual_servers,
    _tracked_gateways,
    _scripts,
)


def read_case(path: str, source: Source, loaded: Loaded, *, entered: bool = False) -> Case:
    """Add the problems of a configuration on this machine: its interfaces, scripts, key files and hosts.

    `entered`: this process is in the network namespace that the configuration is for.
    """
    written, host = loaded.config, Host()
    if entered or written.global_defs.net_namespace is None:
        loaded = check_outside(check_machine(loaded))
        loaded = replace(loaded, config=with_device_names(loaded.config))
        with suppress(KernelError):  # otherwise, nothing is compared with this machine
            host = read_network()
    else:
        loaded = read_key_files(loaded)
    return Case(path, loaded, host, source, written, _programs() if loaded.scripts else Programs())


def diagnose(case: Case, examinations: Iterable[Examination]) -> Iterator[ConfigProblem]:
    for examine in examinations:
        yield from uncontradicted(case, examine(case))


def far_servers(case: Case) -> Iterator[ConfigProblem]:
    """Yields doctor's findings about the routes to real servers as notices, for `pyvrrp check`.

    That command may run on another machine than the director, with other routes. It prints no commands, and the hints
    of doctor are about its commands.
    """
    if not case.config.virtual_servers:
        return
    from pyvrrp.tools.diagnosis.pools.routes import routes

    for problem in routes(case):
        fix = problem.suggestion
        if problem.command != edit(case.file):
            place = f" for {problem.machine}" if problem.machine else ""
            fix = f"run `pyvrrp doctor` on the director: it prints the command{place}"
        yield replace(problem, severity=Severity.NOTICE, suggestion=fix)


def _programs() -> Programs:
    """The programs and scripts of this machine."""
    from pyvrrp.tools.installation.system_files import (
        KEEPALIVED_INIT,
        has_init_scripts,
        has_name_keepalived,
        leads_to_pyvrrp,
    )

    has_name = has_name_keepalived()
    named = {
        "process": has_name or leads_to_pyvrrp(which("keepalived") or ""),  # on RHEL, PATH can have the real program
        "unit": has_name,
        "init": leads_to_pyvrrp(KEEPALIVED_INIT),
    }
    # Only RHEL with chkconfig has both paths, and `pyvrrp install` writes none on RHEL without it.
    written = os.path.realpath(KEEPALIVED_INIT) if has_init_scripts() else None
    paths = (KEEPALIVED_INIT, "/etc/rc.d/init.d/keepalived")
    return Programs(
        find=which,
        read=cache(read_script),  # many checks can use one script
        unlike_keepalived=tuple(kind for kind, is_ours in named.items() if not is_ours),
        missing_init_scripts=tuple(
            path for path in paths if os.path.realpath(path) != written and not leads_to_pyvrrp(path)
        ),
    )
