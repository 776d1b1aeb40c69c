"""The configuration that the daemon uses: reads it again, changes it, and undoes the last reload."""

from __future__ import annotations

import asyncio
import gc
import os
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Final, Protocol, TypeVar

from pyvrrp.config.language.causes import summarize
from pyvrrp.config.loaded import Loaded
from pyvrrp.core.notes import Kind, Level
from pyvrrp.data_classes import frozen
from pyvrrp.errors import reason_of
from pyvrrp.kernel.process.child import in_child, is_silent
from pyvrrp.kernel.process.system import return_free_memory
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.net import Address
from pyvrrp.observe.codec import JSON
from pyvrrp.observe.control import BadRequestError
from pyvrrp.runtime.log import Log
from pyvrrp.supervision.configuration import Reread, log_lines, missing_right_lines, needs_restart, reload_refusal
from pyvrrp.supervision.device_names import with_device_names
from pyvrrp.supervision.events.history import History
from pyvrrp.supervision.jobs import Jobs
from pyvrrp.supervision.processes.workers import Workers
from pyvrrp.supervision.reload.drain_flags import DrainFlags
from pyvrrp.supervision.reload.files import FILES_TIMEOUT_SECONDS, reading_marker, refused_by_check
from pyvrrp.supervision.reload.overrides_file import Overrides
from pyvrrp.supervision.reload.saver import Saver
from pyvrrp.supervision.reload.undo import Undo, has_same_content
from pyvrrp.supervision.status import StatusReader
from pyvrrp.supervision.systemd import ServiceManager, reloading

if TYPE_CHECKING:
    from pyvrrp.kernel.config_files import Files
    from pyvrrp.model.globals import Places
    from pyvrrp.model.lvs import ServerChange, VirtualServer
    from pyvrrp.supervision.reload.server_overrides import Ended, Followed, PoolChanges

_READ_RETRY_SECONDS: Final = 5.0
"""Seconds between attempts to read the settings made with commands, if the disk failed at the start."""
_FILES: Final = "files"
"""The configuration files, among the parts of a reload."""
_READERS: Final = "readers"
"""The scripts that read FIFOs, among the parts of a reload."""
_MODULES: Final = ("hmac", "mmap")
"""Modules of Python that the VRRP worker imports at a reload, if the new configuration needs them."""
_NO_MEMORY: Final = "there is not enough memory for the configuration"
_READERS_TIMEOUT_SECONDS: Final = 5.0
"""Timeout for the workers to end the scripts that read FIFOs."""


@frozen
class Result:
    applied: bool
    """False if it was refused: the running configuration stays active."""
    problems: tuple[str, ...] = ()
    """Why it was refused, or what the kernel or a worker could not do."""


@frozen
class ReloadResult(Result):
    before: Config | None = None
    after: Config | None = None
    """The running configuration directly before and after the reload. Both are None if it was refused."""
    ended: Sequence[Ended] = ()
    """The changes of `pyvrrp server` that it has ended."""


_Result = TypeVar("_Result", bound=Result)


class RunningTest(Protocol):
    """A `pyvrrp failover --test` in progress."""

    name: str

    def apply(self, config: Config) -> Config:
        """The configuration with what the test has changed."""

    async def end(self, reason: str) -> object:
        """Interrupt it, and wait until the addresses are back. Returns its report."""


_BEGINS: Final = "reload begins"
"""The cause of the changes until the reload is complete."""


class RunningConfig:
    def __init__(
        self,
        loaded: Loaded,
        read: Reread,
        file: str,
        pid_file: str,
        directory: str,
        log: Log,
        *,
        jobs: Jobs,
        workers: Workers,
        status: StatusReader,
        history: History,
        service_manager: ServiceManager,
        configured: Callable[[bool], None],
        config_id: str | None = None,
    ) -> None:
        """`read` reads the configuration again. `file`: its path. `config_id`: what ``@ID`` lines are compared with;
        None: the host name. `pid_file`, `directory`: those of the daemon.

        `configured` is called when the workers use another configuration, with False if not all of it could be used.
        """
        self.log = log
        self.file = file
        self.config_id = config_id
        self.workers = workers
        workers.blocks = loaded.blocks
        self._jobs = jobs
        self._status = status
        self._history = history
        self._service_manager = service_manager
        self._configured = configured
        self.overrides = Overrides(directory)
        self.saver = Saver(self.overrides, log, status)
        self.in_turn = jobs.run
        """Runs a coroutine function while no reload and no other change is in progress."""
        self.test: RunningTest | None = None
        self.drain_flags = DrainFlags(loaded.config)
        self.deprecated_vips: frozenset[Address] = frozenset()
        """The IPv6 VIPs that drains have deprecated. Only the workers get this change: other directors would report it
        as a difference between the configurations."""
        self.from_files = loaded
        """The configuration as it was read from the files."""
        self.changed_pools: Sequence[PoolChanges] = ()
        """The changes of `pyvrrp server` that are not in the files."""
        self._loaded = loaded
        """`from_files` with those changes, and with those of SNMP."""
        self._undo: Undo | None = None
        self.lacks_overrides = False
        """Whether the disk failed at the start, so that the settings made with commands are not in effect yet."""
        self.active = loaded
        """The running configuration. It includes the settings that operators have made with commands."""
        self._begin()
        self._read = read
        self._pid_file = pid_file
        self._waiting: list[asyncio.Future[ReloadResult]] = []
        """Callers that wait for the result of the next reload."""
        self._served: list[asyncio.Future[ReloadResult]] = []
        """Callers that wait for the result of the reload in progress."""
        self._unanswered: str | None = None
        """Why the files of the reload in progress cannot be read."""
        self._task: asyncio.Task[None] | None = None
        self._was_requested = False
        """Whether somebody has asked for the next reload."""
        self._open_fifos: list[int] = []
        """Descriptors of the FIFOs, from the last requested reload."""

    @property
    def config(self) -> Config:
        return self.active.config

    @property
    def pools(self) -> tuple[VirtualServer, ...]:
        """The virtual servers without their drains."""
        return self._loaded.config.virtual_servers

    def _begin(self) -> None:
        """Apply the saved settings, before the workers start. `read_overrides` saves what that has changed."""
        self.saver.report()
        self.lacks_overrides = self.overrides.is_unread
        self._loaded, self.changed_pools, self._status.server_changes = self.from_files, (), ()
        if followed := self._follow(self._saved_pools(), self.from_files):
            self._loaded = replace(self.from_files, config=followed.config)
            self._log_ended(followed)
            self._set_changed_pools(followed.lasting)
        self.active = self._with_saved(self._loaded, None)

    def hand_over(self) -> dict[str, JSON]:
        """What the next program needs for `take_over`. It can be of another release."""
        undo = {"previous": None} if self._undo is None else self._undo.to_json()
        return {"settings": self.overrides.hand_over(), **undo}

    def take_over(self, handed: Mapping[str, JSON]) -> None:
        """Continue with the unsaved settings and the undo of the former program. Call it before the workers start."""
        if self.overrides.take_over(handed.get("settings")):
            self._begin()
        try:
            self._undo = Undo.from_json(handed)
        except ValueError as error:
            self.log(Level.WARNING, f"pyvrrp reload --previous has nothing to return to after this restart: {error}")

    def plan(self, new: Loaded, *, is_previous: bool = False) -> tuple[Config, Sequence[Ended]]:
        """What the workers would get after a reload that reads `new`, or after its undo, and what that would end."""
        followed = self._follow(self._changes_after_undo() if is_previous else self.changed_pools, new)
        if followed is None:
            return self.with_overrides(new).config, ()
        return self.with_overrides(replace(new, config=followed.config)).config, followed.ended

    def with_overrides(self, loaded: Loaded) -> Loaded:
        """What the workers would get: with the settings made with commands, and the names of running devices."""
        loaded = self._with_saved(loaded, self.config)
        return loaded if self.test is None else replace(loaded, config=self.test.apply(loaded.config))

    def _with_saved(self, loaded: Loaded, running: Config | None) -> Loaded:
        config = with_device_names(loaded.config, running)
        if self.overrides.values:
            from pyvrrp.supervision.reload.overrides import renamed_values, with_overrides

            values: Mapping[str, JSON] = self.overrides.values
            if loaded is not self._loaded:
                values = renamed_values(values, self._loaded.config, loaded.config)
            config = with_overrides(config, values, self.log)
        config = self.drain_flags.apply(config)
        return loaded if config is loaded.config else replace(loaded, config=config)

    def read_new(self, substitute: Files | None = None) -> tuple[Loaded, str | None]:
        """Read the files again. Also returns why a reload refuses them; None if it does not.

        `substitute` reads other files in their place, for a dry run.
        """
        try:
            return self._read_new(substitute)
        except MemoryError:  # it refers to what has been read, so nothing is free before its end
            pass
        gc.collect()
        return_free_memory()
        return Loaded(self._loaded.config), _NO_MEMORY

    def _read_new(self, substitute: Files | None) -> tuple[Loaded, str | None]:
        places = self.config.global_defs.places
        if substitute is not None and places is not None:
            places = _without_written_files(places)
        with reading_marker(places, self._pid_file):
            new = self._read(substitute)
        reason = reload_refusal(new, self.active) or self._cannot_change(new) or self._removed_by_errors(new)
        if reason is None and places is not None:
            reason = refused_by_check(places, new.problems, (text for _, text in log_lines(new.problems)))
        return new, reason

    def _cannot_change(self, new: Loaded) -> str | None:
        changed = needs_restart(self.config, new.config)
        return f"a reload cannot change {', '.join(changed)}: stop and start the daemon" if changed else None

    def _removed_by_errors(self, new: Loaded) -> str | None:
        if new.source is None:
            return None
        from pyvrrp.supervision.reload.dropped import reload_refusal_for_removals

        return reload_refusal_for_removals(self.from_files, new)

    # Reload

    def request_reload(self) -> None:
        """Reload the configuration because somebody asks for it, at once or after the present start, reload or change.

        As in keepalived, this restarts the scripts that read FIFOs.
        """
        self._was_requested = True
        self._schedule_reload()

    async def reload(self) -> ReloadResult:
        """The same, and wait until the workers use the new configuration."""
        self._was_requested = True
        return await self.reload_before_restart()

    async def reload_before_restart(self) -> ReloadResult:
        """Reload, and wait for the result. The scripts that read FIFOs continue, because the restart replaces them."""
        waiting: asyncio.Future[ReloadResult] = asyncio.get_running_loop().create_future()
        self._waiting.append(waiting)
        self._schedule_reload()
        return await waiting

    def _schedule_reload(self) -> None:
        self._jobs.run_when_idle(self._reload, once=True)  # one reload is enough for several signals

    def _reload(self) -> None:
        self.log(Level.INFO, "Reloading ...")
        self._history.note(Kind.RELOAD, "", _BEGINS)
        self._service_manager.notify(*reloading())
        self._served, self._waiting = self._waiting, []
        self._jobs.wait_for({_FILES}, partial(self._continue_reload, self._was_requested))
        self._was_requested = False
        self._task = asyncio.get_running_loop().create_task(self._try_files())

    async def _try_files(self) -> None:
        self._unanswered = await self.files_answer()
        self._jobs.done(_FILES)

    async def files_answer(self, substitute: Files | None = None) -> str | None:
        """Read all files for a reload in a child process first, because a disk or the user database may hang.

        Returns why a reload must be refused. None if this process and the workers can read them now.
        """
        try:
            await in_child(partial(self._read_files, substitute), FILES_TIMEOUT_SECONDS)
        except Exception as error:  # this process reports other reasons when it reads the files
            if is_silent(error):
                return f"the configuration cannot be read: {reason_of(error)}"
        return None

    def _read_files(self, substitute: Files | None) -> None:
        """Read the configuration, and import what a worker may need for it: Python's own modules are on a disk."""
        if self._read(substitute).config != self.from_files.config:
            for module in _MODULES:
                import_module(module)

    def _continue_reload(self, is_requested: bool) -> None:
        new, reason = (self._loaded, self._unanswered) if self._unanswered else self.read_new()
        if new is not self._loaded:
            for level, text in log_lines(summarize(new.problems)):
                self.log(level, text)
            for level, text in missing_right_lines(new.config):
                self.log(level, text)
        if reason is not None:
            self._reload_done(ReloadResult(False, (reason,)))
        elif is_requested and self.config.global_defs.fifos is not None:
            self._jobs.wait_for({_READERS}, partial(self._apply_reload, new))
            self._task = asyncio.get_running_loop().create_task(self._end_readers(new.config))
            self._task.add_done_callback(lambda task: self._jobs.done(_READERS))
        else:
            self._apply_reload(new)

    async def _end_readers(self, new: Config) -> None:
        """End the scripts that read FIFOs before any worker writes the events of the reload. New scripts get those.

        The kernel discards the lines in a FIFO that no process has open. So this process opens each one that `new`
        keeps, in case that the reload replaces a worker.
        """
        fifos = self.config.global_defs.fifos
        if fifos is None:
            return
        from pyvrrp.notify.fifo import hold_open

        with suppress(TimeoutError):
            async with asyncio.timeout(_READERS_TIMEOUT_SECONDS):
                await self.workers.end_readers()  # this can replace the files
        new_paths = set() if new.global_defs.fifos is None else new.global_defs.fifos.paths
        earlier = self._open_fifos
        self._open_fifos = await hold_open(fifos.paths & new_paths)
        for descriptor in earlier:
            os.close(descriptor)

    def _apply_reload(self, new: Loaded) -> None:
        self.write_init_files(new.config, at_start=False)
        before, files_before = self._loaded, self.from_files

        def applied(result: ReloadResult) -> None:
            if result.applied:
                if not has_same_content(files_before, new):
                    self._undo = Undo(files_before, [pool for pool, _ in result.ended])
                self._note_dropped(before, new)
            self._reload_done(result)

        self._use_files(replace(new, source=None), self.changed_pools, applied)

    def _note_dropped(self, before: Loaded, new: Loaded) -> None:
        """Tell the status which virtual servers are missing because of errors."""
        if new.source is not None or self._status.dropped:
            with suppress(MemoryError):  # the reload must end
                from pyvrrp.supervision.reload.dropped import dropped_after_reload

                self._status.dropped = dropped_after_reload(self._status.dropped, before, new)

    def write_init_files(self, config: Config, *, at_start: bool) -> None:
        if any(file.init_file for file in config.track_files):
            from pyvrrp.trackers.files import write_init_files

            write_init_files(config.track_files, self.log, at_start=at_start)

    def _follow_new_names(self, new: Config) -> None:
        """Let `pyvrrp failover` and `pyvrrp drain` stay in effect for what has another name now."""
        if not self.overrides.values:
            return
        from pyvrrp.supervision.reload.overrides import renamed_values

        before = dict(self.overrides.values)
        for command, after in renamed_values(before, self._loaded.config, new).items():
            if after != before[command] and isinstance(after, dict):
                self.saver.save(command, after)
                self.log(Level.INFO, f"pyvrrp {command} stays in effect for {', '.join(after)}")

    def _reload_done(self, result: ReloadResult) -> None:
        reasons, is_complete = "; ".join(result.problems), result.applied and not result.problems
        if not result.applied:
            text = f"refused: {reasons}; the running configuration stays active"
        else:
            text = f"done, but {reasons}" if reasons else "complete"
        self._report(text, Level.INFO if is_complete else Level.ERROR)
        self._service_manager.notify("READY=1")
        if result.applied:
            self._status.count_reload("incomplete" if reasons else "complete")
        else:
            self._status.count_reload("refused")
        try:
            self.overrides.notice_deleted_files()
            self.saver.report()
            self.workers.prepare_cleanup()
            self._configured(is_complete)
        finally:  # a lack of memory must not block the client or later reloads
            for waiting in self._served:
                if not waiting.done():  # the client may have disconnected
                    waiting.set_result(result)
            self._jobs.run_next()

    def _report(self, text: str, level: Level) -> None:
        """Log how a reload ended, and show it in the status."""
        self.log(level, f"Reload {text}")
        self._history.note(Kind.RELOAD, "", f"reload {text}")
        self._status.last_reload = f"{time.strftime('%Y-%m-%d %H:%M:%S')} {text}"

    def read_previous(self) -> tuple[Loaded, str | None]:
        """The configuration before the last reload that changed something, or why there is none."""
        if self._undo is None:
            return (
                self._loaded,
                "there is no reload to undo: none has changed anything since the start or the last undo",
            )
        return self._undo.files, None

    async def undo_reload(self) -> ReloadResult:
        """Return to the configuration before the last reload that changed something. It does not read the files."""
        return await self.in_turn(self._undo_reload)

    async def _undo_reload(self) -> ReloadResult:
        previous, reason = self.read_previous()
        if reason is not None:
            return ReloadResult(False, (reason,))
        self._history.note(Kind.RELOAD, "", _BEGINS)
        await self._end_readers(previous.config)
        result: ReloadResult = await self._wait_for(partial(self._use_files, previous, self._changes_after_undo()))
        if result.applied:
            self._undo = None
            self._note_dropped(previous, previous)
            self._report("undone by pyvrrp reload --previous", Level.NOTICE)
        return result

    def _changes_after_undo(self) -> Sequence[PoolChanges]:
        return [*(self._undo.ended if self._undo else ()), *self.changed_pools]

    # The changes of `pyvrrp server`

    def _saved_pools(self) -> Sequence[PoolChanges]:
        if (value := self.overrides.values.get("server")) is None:
            return ()
        from pyvrrp.supervision.reload.server_overrides import read_value

        return read_value(value)

    def _follow(self, pools: Sequence[PoolChanges], new: Loaded) -> Followed | None:
        """Apply these changes to the configuration of a file. None if there are none."""
        if not pools:
            return None
        from pyvrrp.supervision.reload.server_overrides import follow

        return follow(pools, self.from_files.config, new.config)

    def _log_ended(self, followed: Followed) -> None:
        for pool, reason in followed.ended:
            text = f"the changes of {pool.virtual_server} have ended for {', '.join(pool.changes)}"
            self.log(Level.NOTICE, f"pyvrrp server: {text}: {reason}")

    def _set_changed_pools(self, pools: Sequence[PoolChanges]) -> None:
        from pyvrrp.supervision.reload.server_overrides import snapshots

        self.changed_pools = pools
        self._status.server_changes = snapshots(pools, self.from_files.config)

    def _save_changed_pools(self, pools: Sequence[PoolChanges]) -> None:
        """Apply these changes to each configuration that is read from now on. They must fit `from_files`."""
        from pyvrrp.supervision.reload.server_overrides import write_value

        self._set_changed_pools(pools)
        if (value := write_value(pools)) != self.overrides.values.get("server"):
            self.saver.save("server", value)

    async def change_servers(
        self,
        virtuals: tuple[VirtualServer, ...],
        pools: Sequence[PoolChanges],
        files: Loaded,
        saved: Sequence[ServerChange],
    ) -> tuple[str, ...]:
        """Use these values for `pools`, `changed_pools` and `from_files`. `saved`: the new lines in the files.

        Call it `in_turn`. If the workers report problems, it undoes the change, and returns them.
        """
        before = self._loaded, self.changed_pools, self.from_files
        config = replace(self._loaded.config, virtual_servers=virtuals, server_changes=files.config.server_changes)
        result = await self._use_servers(replace(self._loaded, config=config), pools, files)
        if result.problems:
            await self._use_servers(*before)
        elif saved and self._undo is not None:
            self._undo = self._undo.with_saved(saved)
        return result.problems

    async def _use_servers(self, new: Loaded, pools: Sequence[PoolChanges], files: Loaded) -> Result:
        self.from_files = files
        self._save_changed_pools(pools)
        return await self._wait_for(partial(self._use, new))

    async def _wait_for(self, begin: Callable[[Callable[[_Result], None]], None]) -> _Result:
        """Begin a change of the workers during a turn, and wait for its result."""
        waiting: asyncio.Future[_Result] = asyncio.get_running_loop().create_future()
        begin(waiting.set_result)
        result = await waiting
        self._configured(True)
        return result

    def _use_files(self, new: Loaded, pools: Sequence[PoolChanges], done: Callable[[ReloadResult], None]) -> None:
        """Use the configuration of a file, with those of the changes that last."""
        before = self.config

        def used(result: Result) -> None:
            if not result.applied:
                done(ReloadResult(False, result.problems))
                return
            self.from_files = new
            if followed is not None:
                self._log_ended(followed)
                self._save_changed_pools(followed.lasting)
            done(ReloadResult(True, result.problems, before, self.config, followed.ended if followed else ()))

        try:
            followed = self._follow(pools, new)
        except MemoryError:
            done(ReloadResult(False, (_NO_MEMORY,)))
        else:
            self._use(new if followed is None else replace(new, config=followed.config), used)

    # Changes by commands and SNMP

    async def change(self, edit: Callable[[Config], Config]) -> Result:
        """Change the running configuration until the next reload, and wait until the workers use it."""
        waiting: asyncio.Future[Result] = asyncio.get_running_loop().create_future()
        self._jobs.run_when_idle(partial(self._change, edit, waiting))
        return await waiting

    async def reapply(self) -> Result:
        """Apply the saved commands, `test` and `drain_flags` again, and wait until the workers use the result."""
        return await self.change(lambda config: config)

    async def deprecate(self, vips: frozenset[Address]) -> Result:
        """Give these VIPs `preferred_lft 0`, and all others their configured value. Wait until the workers use that."""
        self.deprecated_vips = vips
        return await self.reapply()

    async def override(self, command: str, value: JSON) -> Result:
        """Save the value of a command, and change the running configuration.

        The module of the command applies the value to each configuration from now on. None removes it.
        """
        self.saver.save(command, value)
        return await self.reapply()

    def require_overrides(self) -> None:
        """Raise BadRequestError while the saved settings are unknown, for a command that depends on them."""
        if self.lacks_overrides:
            raise BadRequestError(
                f"{self.overrides.path} cannot be read yet, so the settings of earlier commands are unknown."
                " Nothing was changed. Try again when pyvrrp show no longer reports that"
            )

    def read_overrides(self) -> None:
        """Save what the start has changed. If the saved settings could not be read then, apply them later."""
        if not self.lacks_overrides:
            if "server" in self.overrides.values:  # the file may have ended changes while the daemon was stopped
                self._save_changed_pools(self.changed_pools)
            self.saver.retry()
        elif not self.overrides.is_unread or self.overrides.read():
            if self.overrides.problem is None:
                self.log(Level.INFO, f"{self.overrides.path} has been read: settings made with commands are in effect")
            self.saver.retry()
            self._jobs.run_when_idle(self._use_saved)
        else:
            asyncio.get_running_loop().call_later(_READ_RETRY_SECONDS, self.read_overrides)

    def _use_saved(self) -> None:
        self.lacks_overrides = False
        self._use_files(self.from_files, self._saved_pools(), partial(self._changed, None))

    def _change(self, edit: Callable[[Config], Config], waiting: asyncio.Future[Result]) -> None:
        self._use(replace(self._loaded, config=edit(self._loaded.config)), partial(self._changed, waiting))

    def _changed(self, waiting: asyncio.Future[Result] | None, result: Result) -> None:
        self._configured(True)
        if waiting is not None and not waiting.done():  # the client may have disconnected
            waiting.set_result(result)
        self._jobs.run_next()

    def _use(self, new: Loaded, done: Callable[[Result], None]) -> None:
        """Send the workers this configuration. Without enough memory for that, return to the running one."""
        before = self._loaded
        with suppress(MemoryError):
            self._configure(new, lambda problems: done(Result(True, problems)))
            return
        self._configure(before, lambda problems: done(Result(False, (_NO_MEMORY,))))

    def _configure(self, new: Loaded, done: Callable[[tuple[str, ...]], None]) -> None:
        self._follow_new_names(new.config)
        self._loaded = new
        self.workers.blocks = new.blocks
        self.active = self.with_overrides(new)
        self.workers.configure(_with_deprecated(self.config, self.deprecated_vips), done)


def _without_written_files(places: Places) -> Places:
    """The files of reload_file and reload_check_config describe the real configuration, and not a substitute."""
    check_log = None if places.reload_check_config is None else os.devnull
    return replace(places, reload_file=None, reload_check_config=check_log)


def _with_deprecated(config: Config, vips: frozenset[Address]) -> Config:
    if not vips:
        return config

    def edit(addresses: tuple[VirtualAddress, ...]) -> tuple[VirtualAddress, ...]:
        return tuple(replace(vip, preferred_lft=0) if vip.address in vips else vip for vip in addresses)

    instances = tuple(
        replace(
            instance,
            virtual_ipaddress=edit(instance.virtual_ipaddress),
            virtual_ipaddress_excluded=edit(instance.virtual_ipaddress_excluded),
        )
        for instance in config.vrrp_instances
    )
    return replace(config, vrrp_instances=instances)
