"""Advice on the sysctls with which IPVS moves the clients of a failed real server to another one."""

from __future__ import annotations

from collections.abc import Iterator

from pyvrrp.core.lvs.failed_servers import WITHOUT_WEIGHT, staying_clients
from pyvrrp.errors import ConfigProblem
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.finding import set_sysctls


def dead_servers(case: Case) -> Iterator[ConfigProblem]:
    """Virtual servers whose clients stay with a real server that has failed."""
    sysctls, effect = case.host.sysctls, "their packets are lost, although another server works"
    if not case.host.devices:
        return
    for server in case.config.virtual_servers:
        for message, setting in staying_clients(server):
            line = case.line(server, "persistence_timeout" if setting == WITHOUT_WEIGHT else "protocol")
            if line is case.line(server):
                continue  # it is UDP only because the protocol is missing, which is an error
            if setting is None:
                yield case.problem(line, message, effect, "delete inhibit_on_failure")
            elif not sysctls.get(setting):
                load = "modprobe ip_vs && " if sysctls.get(setting) is None else ""
                yield case.problem(line, message, effect, f"{load}{set_sysctls((setting, 1))}")
