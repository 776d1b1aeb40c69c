"""Caches real servers, so that those with the same block and context are copied instead of read."""

from __future__ import annotations

from dataclasses import field
from typing import NamedTuple

from pyvrrp.config.language.statement import BlockPattern, RepeatedBlock, Statement
from pyvrrp.config.language.values import Values
from pyvrrp.config.lvs.forwarding import Method, is_server_address
from pyvrrp.data_classes import mutable
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.packed_servers import ServerPattern
from pyvrrp.model.real_server import RealServer
from pyvrrp.net import Address


class _Cached(NamedTuple):
    block: BlockPattern
    inherited: Values
    """The values of the virtual server."""
    method: Method
    kind: type[Address]
    """The class of its address."""
    server: ServerPattern


@mutable
class RepeatedServers:
    """The last real server of each pattern."""

    _cache: dict[int, _Cached] = field(default_factory=dict)
    """By the identity of the pattern."""

    def find(self, block: Statement, inherited: Values, method: Method, endpoint: Endpoint) -> ServerPattern | None:
        """The pattern of which the server at this endpoint is a copy; None if the block must be read."""
        if not isinstance(block, RepeatedBlock):
            return None
        known = self._cache.get(id(block.pattern))
        if (
            known is None
            or known.method != method
            or (known.inherited is not inherited and known.inherited != inherited)
            or known.kind is not type(endpoint.address)
            or not is_server_address(endpoint.address)
        ):
            return None
        return known.server

    def add(self, block: Statement, inherited: Values, method: Method, server: RealServer) -> None:
        """Cache a server that was read without problems, if it can serve as a pattern."""
        if not isinstance(block, RepeatedBlock) or server.tracked_checks:  # these depend on earlier blocks
            return
        try:
            pattern = ServerPattern(server)
        except ValueError:
            return
        kind = type(server.endpoint.address)
        self._cache[id(block.pattern)] = _Cached(block.pattern, inherited, method, kind, pattern)
