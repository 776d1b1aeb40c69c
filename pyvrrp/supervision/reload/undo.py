"""What `pyvrrp reload --previous` returns to, and how a restart hands that to the next program."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from pyvrrp.config.loaded import Loaded
from pyvrrp.data_classes import frozen

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.model.lvs import ServerChange
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.server_overrides import PoolChanges


@frozen
class Undo:
    files: Loaded
    """What the last reload that changed something has replaced."""
    ended: Sequence[PoolChanges] = ()
    """The changes of `pyvrrp server` that this reload has ended."""

    def with_saved(self, changes: Iterable[ServerChange]) -> Undo:
        """Keep a later `pyvrrp server --save`, as far as it fits the earlier files."""
        from pyvrrp.supervision.reload.server_overrides import with_saved_lines

        return replace(self, files=with_saved_lines(self.files, changes, lambda change, error: None))

    def to_json(self) -> dict[str, JSON]:
        from pyvrrp.record.object_json import to_graph

        config, blocks = self.files.config, to_graph((self.files.block_pools, self.files.blocks))
        if not self.ended:
            return {"previous": to_graph(config), "previous_blocks": blocks}
        from pyvrrp.supervision.reload.server_overrides import follow, write_value

        return {
            "previous": to_graph(follow(self.ended, config, config).config),  # 0.16.0 reads only this key
            "previous_blocks": blocks,
            "previous_files": to_graph(config),
            "ended_changes": write_value(self.ended),
        }

    @classmethod
    def from_json(cls, handed: Mapping[str, JSON]) -> Undo | None:
        """Raises ValueError if this release cannot read it."""
        if (graph := handed.get("previous_files") or handed.get("previous")) is None:
            return None
        from pyvrrp.record.object_json import from_graph

        files = Loaded(from_graph(graph))
        if "previous_blocks" in handed:  # 0.16.0 does not send it
            block_pools, blocks = from_graph(handed["previous_blocks"])
            files = replace(files, block_pools=block_pools, blocks=blocks)
        if (ended := handed.get("ended_changes")) is None:
            return cls(files)
        from pyvrrp.supervision.reload.server_overrides import read_value

        return cls(files, read_value(ended))


def has_same_content(first: Loaded, second: Loaded) -> bool:
    """Whether both describe the same configuration, in whatever order `pyvrrp server --save` has written its lines."""
    has_same_lines = set(first.config.server_changes) == set(second.config.server_changes)
    return has_same_lines and _without_lines(first) == _without_lines(second)


def _without_lines(files: Loaded) -> Config:
    return replace(files.config, virtual_servers=files.unchanged_pools, server_changes=())
