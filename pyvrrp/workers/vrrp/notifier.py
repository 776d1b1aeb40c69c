"""Sends notifications in keepalived's order and words: to notify scripts and FIFOs, and as mail."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.core.failed_scripts import FailedScript
from pyvrrp.core.vrrp.snapshot import Cause, VrrpSnapshot
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import State, SyncGroup, VrrpInstance
from pyvrrp.workers.notifications import Notifications

if TYPE_CHECKING:
    from pyvrrp.workers.worker import Worker


INSTANCE: Final = "INSTANCE"
GROUP: Final = "GROUP"
MAILS: Final = {
    "MASTER": ("Entering MASTER state", "VRRP Instance is now owning VRRP VIPs"),
    "BACKUP": ("Entering BACKUP state", "VRRP Instance is no longer owning VRRP VIPs"),
    "FAULT": ("Entering FAULT state", "VRRP Instance is no longer owning VRRP VIPs"),
    "STOP": ("Stopping", "VRRP Instance stopping"),
    "DELETED": ("Deleted", "VRRP Deleted at reload"),
}
"""Subject and body of the mail, by state. Other states are not notified. `Notify` has a field notify_STATE for each."""
_STOP_GRACE_SECONDS: Final = 1.0
"""Seconds that the scripts about a stop have to finish, as in keepalived."""


class VrrpNotifier:
    def __init__(self, worker: Worker) -> None:
        self._notifications = Notifications("vrrp", worker)
        self._subjects: dict[tuple[str, str], VrrpInstance | SyncGroup] = {}
        """Instances and sync groups, by kind (INSTANCE, GROUP) and name."""
        self._group_of: dict[str, SyncGroup] = {}
        self._mailed: dict[tuple[str, str], str] = {}
        """The state in the last mail about an instance or a group."""
        self._config = Config()
        self.undecided: set[str] = set()
        """Instances that are BACKUP only because the worker died: their addresses are still here. Scripts that stop
        services are run when another director has taken over."""
        self._postponed: dict[tuple[str, str], Callable[[], None]] = {}
        """Their notifications, and those of their groups."""

    def configure(self, config: Config) -> None:
        """Use another configuration. Removed instances keep their settings, because their end is notified later."""
        removed = {(INSTANCE, instance.name): instance for instance in self._config.vrrp_instances}
        self._config = config
        self._subjects = {
            **removed,
            **{(INSTANCE, instance.name): instance for instance in config.vrrp_instances},
            **{(GROUP, group.name): group for group in config.vrrp_sync_groups},
        }
        self._group_of = {name: group for group in config.vrrp_sync_groups for name in group.members}
        self._notifications.configure(config.global_defs)
        self.keep_failed(self.failed_scripts)

    @property
    def failed_scripts(self) -> tuple[FailedScript, ...]:
        return self._notifications.failed_scripts

    def keep_failed(self, scripts: Iterable[FailedScript]) -> None:
        """Continue with those of these failures whose scripts are still configured."""
        blocks: list[VrrpInstance | SyncGroup] = [*self._config.vrrp_sync_groups, *self._config.vrrp_instances]
        found = {block.name: block.notify for block in blocks if block.notify is not None}
        self._notifications.keep_failed(
            scripts, lambda failure: getattr(found.get(failure.subject), failure.keyword, None)
        )

    def state_changed(
        self, kind: str, name: str, state: str, priority: int = 0, *, old_state: str = "", reason: str = ""
    ) -> None:
        """Notify that an instance or a sync group (`kind`) changed its state.

        Scripts find the old state and the reason in the variables VRRP_OLD_STATE and VRRP_CAUSE.
        """
        notify = partial(self._state_changed, kind, name, state, priority, old_state, reason)
        self._postponed.pop((kind, name), None)
        if state == State.BACKUP.name and self._is_undecided(kind, name):
            self._postponed[kind, name] = notify
            return
        if kind == INSTANCE:
            self.undecided.discard(name)
        notify()

    def gave_up(self, instances: Collection[str]) -> None:
        """These instances were MASTER in a crashed worker, and stay BACKUP."""
        self.undecided.difference_update(instances)
        groups = [(GROUP, self._group_of[name].name) for name in instances if name in self._group_of]
        for key in (*((INSTANCE, name) for name in instances), *groups):
            if key in self._postponed and not self._is_undecided(*key):
                self._postponed.pop(key)()

    def _is_undecided(self, kind: str, name: str) -> bool:
        subject = self._subjects.get((kind, name))
        return not self.undecided.isdisjoint(subject.members if isinstance(subject, SyncGroup) else (name,))

    def _state_changed(self, kind: str, name: str, state: str, priority: int, old_state: str, reason: str) -> None:
        subject = self._subjects.get((kind, name))
        if subject is None:
            return
        notify = subject.notify
        script: str | None = f"notify_{state.lower()}"
        if state == "DELETED" and not (notify is not None and notify.reports_deleted):
            # keepalived 2.2.7 reports FAULT here, unless that was the state, and does not run notify_fault.
            if old_state == "FAULT":
                return
            state, script = "FAULT", None
        if state not in MAILS:
            return
        if notify is not None:
            variables = {"VRRP_OLD_STATE": old_state, "VRRP_CAUSE": reason} if reason else None
            if (kind, state) == (GROUP, "BACKUP") and self._config.vrrp_instances[0].is_stopping:  # all or none
                variables = {"VRRP_CAUSE": Cause.STOP_DRAIN.value}
            source = f"{kind} {name}"
            self._notifications.state_changed(source)
            if script is not None:
                self._notifications.run(f"({name})", script, getattr(notify, script), (), variables, source=source)
            arguments = kind, name, state, str(priority)
            self._notifications.run(f"({name})", "notify", notify.notify, arguments, variables, source=source)
        self._notifications.write(f'{kind} "{name}" {state} {priority}')
        if self._config.global_defs.mails_states(subject):
            self._mail(kind, name, state)

    def lower_priority_received(self, name: str, priority: int) -> None:
        """Notify that a MASTER of this priority received an advertisement of lower priority."""
        instance = self._subjects.get((INSTANCE, name))
        if instance is None:
            return
        if instance.notify is not None:
            keyword = "notify_master_rx_lower_pri"
            command = instance.notify.notify_master_rx_lower_pri
            self._notifications.run(f"({name})", keyword, command, source=f"{INSTANCE} {name}")
        self._notifications.write(f'INSTANCE "{name}" MASTER_RX_LOWER_PRI {priority}')

    def priority_changed(self, name: str, state: str, priority: int) -> None:
        """Write the new effective priority to the FIFOs, if notify_priority_changes is set."""
        instance, group = self._subjects.get((INSTANCE, name)), self._group_of.get(name)
        if isinstance(instance, VrrpInstance) and self._config.reports_priority(instance, group):
            word = "MASTER_PRIORITY" if state == "MASTER" else "BACKUP_PRIORITY"
            self._notifications.write(f'INSTANCE "{name}" {word} {priority}')

    @property
    def wants_states(self) -> bool:
        fifos = self._config.global_defs.fifos
        return fifos is not None and fifos.fifo_write_vrrp_states_on_reload

    def write_states(self, snapshot: VrrpSnapshot) -> None:
        """Write all states to the FIFOs, after a reload. Like keepalived it leaves out instances that are MASTER."""
        for group in snapshot.sync_groups:
            self._notifications.write(f'GROUP "{group.name}" {group.state} 0')
        for instance in snapshot.instances:
            if instance.state != "MASTER":
                self._notifications.write(f'INSTANCE "{instance.name}" {instance.state} {instance.effective_priority}')

    async def finish(self) -> None:
        """Wait a moment for the scripts about the stop."""
        await self._notifications.finish(_STOP_GRACE_SECONDS)

    def _mail(self, kind: str, name: str, state: str) -> None:
        """Send a mail, unless the last one was about the same state."""
        if self._mailed.get((kind, name)) == state:
            return
        self._mailed[kind, name] = state
        mail = self._config.global_defs.mail
        if state == "FAULT" and mail is not None and mail.no_email_faults:
            return
        subject, body = MAILS[state]
        if kind == GROUP:
            doing = "stopping" if state == "STOP" else f"in {state} state"
            body = f"All VRRP group instances are now {doing}"
        self._notifications.mail(f"VRRP {kind.capitalize()} {name} - {subject}", body)
