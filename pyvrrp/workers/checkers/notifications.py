"""Reports changes of real and virtual servers: scripts, FIFO lines and mail, in keepalived's words."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING, Final

from pyvrrp.core.failed_scripts import FailedScript
from pyvrrp.core.lvs.messages import ReportChecker, ReportFirstFailure, ReportRealServer, ReportVirtualServer
from pyvrrp.core.lvs.real_server import display_name
from pyvrrp.model.checkers import BY_KEYWORD, mail_text
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceKey, VirtualServer
from pyvrrp.model.real_server import RealServer
from pyvrrp.workers.notifications import Notifications

if TYPE_CHECKING:
    from pyvrrp.workers.worker import Worker

_STOP_GRACE_SECONDS: Final = 1.0
"""Seconds that the last scripts get before a stop, as in keepalived."""


class LvsNotifications:
    def __init__(self, worker: Worker) -> None:
        self._notifications = Notifications("checkers", worker)
        self._config = Config()
        self._services: dict[ServiceKey, VirtualServer] = {}
        self._removed: dict[ServiceKey, VirtualServer] = {}
        """The virtual servers before the last reload. The end of removed servers is reported after it."""
        self._servers: dict[ServiceKey, dict[Endpoint, RealServer]] = {}
        """The options of the real servers, for virtual servers with a report."""

    def configure(self, config: Config) -> None:
        self._removed = {service.key: service for service in self._config.virtual_servers}
        self._config, self._servers = config, {}
        self._services = self._removed | {service.key: service for service in config.virtual_servers}
        self._notifications.configure(config.global_defs)
        self.keep_failed(self.failed_scripts)

    @property
    def failed_scripts(self) -> tuple[FailedScript, ...]:
        return self._notifications.failed_scripts

    def keep_failed(self, scripts: Collection[FailedScript]) -> None:
        """Continue with those of these failures whose scripts are still configured."""
        names = {script.subject.rpartition(" of ")[2] for script in scripts}
        found: dict[str, VirtualServer | RealServer] = {}
        if names:
            for service in self._config.virtual_servers:
                if (name := str(service.key)) in names:
                    found[name] = service
                    found |= {_subject(server.endpoint, service.key): server for server in service.real_servers}
        self._notifications.keep_failed(
            scripts, lambda failure: getattr(found.get(failure.subject), failure.keyword, None)
        )

    def _options(self, service: ServiceKey, endpoint: Endpoint) -> RealServer | None:
        """The options of a real server: those of one that may differ in its endpoint."""
        if service not in self._servers:
            both = (services[service] for services in (self._removed, self._services) if service in services)
            self._servers[service] = dict(place for version in both for place in version.real_servers.places())
        return self._servers[service].get(endpoint)

    def real_server(self, report: ReportRealServer, otherwise: str = "Removing") -> None:
        """Report that a real server went up or down. `otherwise`: text of the mail if no checker was the cause."""
        server = self._options(report.service, report.endpoint)
        if server is None:
            return
        self._notify(server, report.endpoint, report.service, report.alive)
        mail = self._config.global_defs.mail
        if report.why and (mail is None or not mail.no_checker_emails):
            return  # there is a mail about its checker
        self._mail_server(server, report, report.alive, report.why or otherwise)

    def first_failure(self, report: ReportFirstFailure) -> None:
        """Report that the first check of an alpha server failed, without a mail: the server was down before."""
        if (server := self._options(report.service, report.endpoint)) is not None:
            self._notify(server, report.endpoint, report.service, alive=False)

    def checker(self, report: ReportChecker) -> None:
        """Send the mail about a checker whose result has changed."""
        server = self._options(report.service, report.endpoint)
        mail = self._config.global_defs.mail
        if server is None or mail is None or mail.no_checker_emails:
            return
        self._mail_server(server, report, report.up, checker_text(report.kind, report.up))

    def virtual_server(self, report: ReportVirtualServer) -> None:
        """Report that a virtual server gained or lost its quorum."""
        service = self._services.get(report.service)
        if service is None:
            return
        keyword = "quorum_up" if report.quorum_up else "quorum_down"
        source = f"{report.service} {report.service.family}"  # a firewall mark has the same name for IPv4 and IPv6
        self._notifications.state_changed(source)
        self._notifications.run(str(report.service), keyword, getattr(service, keyword), source=source)
        self._notifications.write(f"VS {report.service} {_state(report.quorum_up)}")
        if self._config.global_defs.mails_quorum(service):
            subject = f"Virtualserver {report.service} - {_state(report.quorum_up)}"
            self._notifications.mail(subject, report.why or "Shutting down")

    def begin(self, alive: Iterable[tuple[ServiceKey, Endpoint]]) -> None:
        """With rs_init_notifies, report the real servers that are up at the start, before any check."""
        rules = self._config.global_defs.scripts
        if rules is None or not rules.rs_init_notifies:
            return
        for service, endpoint in alive:
            if (server := self._options(service, endpoint)) is not None:
                self._notify(server, endpoint, service, alive=True)

    def stop(self, alive: Iterable[tuple[ServiceKey, Endpoint]]) -> None:
        """With omega, report at the stop that all servers go down."""
        for key, endpoint in alive:
            if self._services[key].omega:
                self.real_server(ReportRealServer(key, endpoint, False), "Shutting down")
        for service in self._config.virtual_servers:
            if service.omega:
                self.virtual_server(ReportVirtualServer(service.key, False))

    async def settle(self) -> None:
        await self._notifications.finish(_STOP_GRACE_SECONDS)

    def _notify(self, server: RealServer, endpoint: Endpoint, service: ServiceKey, alive: bool) -> None:
        """Run the script of a real server, and write the line for the FIFOs."""
        keyword = "notify_up" if alive else "notify_down"
        name, source = display_name(endpoint, service), _subject(endpoint, service)
        self._notifications.state_changed(source)
        self._notifications.run(source, keyword, getattr(server, keyword))
        self._notifications.write(f"RS {name} {service} {_state(alive)}")

    def _mail_server(
        self, server: RealServer, report: ReportRealServer | ReportChecker, alive: bool, text: str
    ) -> None:
        if self._config.global_defs.mails_checks(server):
            name = display_name(report.endpoint, report.service)
            self._notifications.mail(f"Realserver {name} of virtual server {report.service} - {_state(alive)}", text)


def checker_text(kind: str, up: bool) -> str:
    """The text of keepalived's mail about a checker."""
    return mail_text(BY_KEYWORD.get(kind), up)


def _subject(endpoint: Endpoint, service: ServiceKey) -> str:
    return f"{display_name(endpoint, service)} of {service}"


def _state(up: bool) -> str:
    return "UP" if up else "DOWN"
