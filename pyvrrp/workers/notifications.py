"""Notify scripts, FIFOs and mail of a worker. Only the modules that the configuration needs are imported."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.core.failed_scripts import FailedScript
from pyvrrp.core.notes import Kind, Note
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import GlobalDefs

if TYPE_CHECKING:
    from pyvrrp.kernel.user_scripts.processes import Identity
    from pyvrrp.model.scripts import Command
    from pyvrrp.notify.fifo import Fifos
    from pyvrrp.notify.in_order import ScriptQueues
    from pyvrrp.notify.scripts import Notifier, Result
    from pyvrrp.workers.worker import Worker

FIFOS: Final = {"vrrp": ("notify_fifo", "vrrp_notify_fifo"), "checkers": ("notify_fifo", "lvs_notify_fifo")}
"""The keywords of the FIFOs to which each role writes."""
_MAX_FAILED: Final = 100
"""Maximum number of failed scripts in the status. The log has all."""


class Notifications:
    def __init__(self, role: str, worker: Worker) -> None:
        self._role = role
        self._worker = worker
        self._definitions = GlobalDefs()
        self._notifier: Notifier | None = None
        self._queues: ScriptQueues | None = None
        self._fifos: Fifos | None = None
        self._failed: dict[tuple[str, str, str], FailedScript] = {}
        """By subject, keyword and state."""

    @property
    def failed_scripts(self) -> tuple[FailedScript, ...]:
        return tuple(self._failed.values())

    def keep_failed(self, scripts: Iterable[FailedScript], find: Callable[[FailedScript], Command | None]) -> None:
        """Keep these failures, unless the configuration has another script now, which `find` returns."""
        self._failed = {
            (script.subject, script.keyword, script.state): script
            for script in scripts
            if (command := find(script)) is not None and command.words[:1] == (script.program,)
        }

    def _script_ended(self, result: Result) -> None:
        """Remember a failure until the script succeeds. The first failure and this success are events."""
        subject = result.owner.removeprefix("(").removesuffix(")")
        state = result.arguments[2] if result.keyword == "notify" else ""
        key = subject, result.keyword, state
        before = self._failed.pop(key, None)
        if before is None and (not result.failure or len(self._failed) >= _MAX_FAILED):
            return
        program, text = "".join(result.command.words[:1]), result.failure or "succeeded"
        script = FailedScript(
            subject=subject, keyword=result.keyword, state=state, program=program, result=text, at=monotonic()
        )
        if result.failure:
            self._failed[key] = script
        if before is None or before.result != text:
            self._worker.happened(Note(kind=Kind.SCRIPT, subject=subject, text=f"{script.title}: {program} {text}"))
            self._worker.state_changed()

    def configure(self, definitions: GlobalDefs) -> None:
        """Open the FIFOs of these global_defs and start their scripts. Close FIFOs that are no longer configured."""
        self._definitions = definitions
        wanted = definitions.fifos
        if self._fifos is None and (wanted is None or not any(getattr(wanted, word) for word in FIFOS[self._role])):
            return
        from pyvrrp.notify.fifo import FifoConfig, Fifos

        if self._fifos is None:
            # Scripts that read FIFOs end with this process: the next worker starts them again.
            start = partial(self._worker.start_command, mortal=True)
            self._fifos = Fifos(start, self._identify, self._worker.log, self._worker.report_fifo)
            self._worker.open_fifos = self._fifos
        configs: list[FifoConfig] = []
        for word in FIFOS[self._role]:
            words: tuple[str, ...] = () if wanted is None else getattr(wanted, word)
            if wanted is None or not words or any(words[0] == config.path for config in configs):
                continue
            user, group = (*words[1:3], None, None)[:2]
            script: Command | None = getattr(wanted, f"{word}_script")
            configs.append(FifoConfig(keyword=word, path=words[0], user=user, group=group, script=script))
        self._fifos.configure(configs)

    def run(
        self,
        subject: str,
        keyword: str,
        command: Command | None,
        arguments: Iterable[str] = (),
        variables: Mapping[str, str] | None = None,
        *,
        source: str | None = None,
    ) -> None:
        """Start a notify script, and do not wait for its end. `subject`: the instance or server, for the log.

        source: what the script is about, if `subject` is not unique. With notify_scripts_in_order, the scripts of each
        source run one after the other.
        """
        if command is None:
            return
        if self._notifier is None:
            from pyvrrp.notify.scripts import Notifier

            self._notifier = Notifier(
                lambda command, variables: self._worker.start_command(command, variables=variables),
                self._worker.log,
                self._script_ended,
            )
        rules = self._definitions.scripts
        if rules is None or not rules.notify_scripts_in_order:
            self._notifier.run(subject, keyword, command, tuple(arguments), variables)
            return
        if self._queues is None:
            from pyvrrp.notify.in_order import ScriptQueues

            self._queues = ScriptQueues(self._notifier, self._worker.log)
        self._queues.limit = rules.notify_scripts_in_order
        self._queues.run(source or subject, subject, keyword, command, tuple(arguments), variables)

    def state_changed(self, source: str) -> None:
        """Skip the scripts about earlier states of this source that have not started yet."""
        if self._queues is not None:
            self._queues.skip_waiting(source)

    def write(self, line: str) -> None:
        if self._fifos is not None:
            self._fifos.write(line)

    def mail(self, subject: str, body: str) -> None:
        """Send a mail, if the configuration has a mail server and recipients."""
        mail = self._definitions.mail
        if mail is not None and mail.smtp_server and mail.notification_email:
            self._worker.mail(subject, body)

    async def finish(self, seconds: float) -> None:
        """Wait for running scripts, for `seconds` at most, and then close the FIFOs."""
        if self._notifier is not None:
            await self._notifier.settle(seconds)
            if self._queues is not None:
                self._queues.start_waiting()
        if self._fifos is not None:
            self._fifos.close()

    def _identify(self, user: str | None, group: str | None) -> Identity | None:
        from pyvrrp.kernel.user_scripts.processes import identify

        return identify(user, group, self._definitions.scripts)
