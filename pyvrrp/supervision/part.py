"""What `services` needs of the parts of the daemon that run beside its workers."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyvrrp.model.config import Config


class Part:
    """A part that the configuration can need. It is made when the configuration first needs it."""

    @property
    def reports(self) -> dict[str, object]:
        """What it does, by field of `Status`."""
        return {}

    def configure(self, config: Config) -> None:
        """Use this configuration, also if it does not need this part any more."""
        raise NotImplementedError

    def status_changed(self) -> None:
        """Act on the new status of a worker."""

    async def close(self, *, continues: bool = False) -> None:
        """End at the stop of the daemon. `continues`: another program takes over."""
