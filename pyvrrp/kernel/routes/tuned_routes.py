"""Recognizes our IPv4 routes after a script has changed their options, such as `src` or `initcwnd`.

Such a tuned route looks like a similar route of another program. Only the order of the kernel's messages shows the
difference: a tuned route takes the place of ours, and the other one is added beside ours.

IPv6 needs none of this, because the kernel has only one route for each destination, metric and next hop.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pyvrrp.kernel.netlink import NLM_F_REPLACE, Message
from pyvrrp.kernel.routes.route_changes import Configured
from pyvrrp.kernel.routes.route_comparison import Stored, contains, decode
from pyvrrp.kernel.routes.route_messages import RTM_DELROUTE
from pyvrrp.model.routing import Route, Rule


class TunedRoutes:
    """The tuned versions of the routes that this process has added."""

    def __init__(self) -> None:
        self._versions: dict[object, tuple[Route | Rule, Stored]] = {}
        """By the identity of the configured route."""
        self._deleted: set[object] = set()
        """The identities of the routes that another program has deleted. It may add them again with other options."""

    def version_of(self, entry: Route | Rule) -> Stored | None:
        found = self._versions.get(entry.identity) if self._versions else None
        return found and found[1]

    def removals(self) -> dict[Message, str]:
        """Return the message that removes each tuned route, with a description of the route."""
        return {(RTM_DELROUTE, 0, version.body): entry.text for entry, version in self._versions.values()}

    def forget(self, entries: Iterable[Route | Rule]) -> None:
        """Note that this process has removed the entries, or has added them as they are configured."""
        for entry in entries if self._versions or self._deleted else ():
            self._versions.pop(entry.identity, None)
            self._deleted.discard(entry.identity)

    def candidates(self, route: Configured, messages: Iterable[Message]) -> list[Stored]:
        """Follow the changes of other programs in the route's slot. Returns the routes that may have replaced it."""
        key, found = route.entry.identity, list[Stored]()
        for kind, flags, body in messages:
            [changed] = decode(body, is_rule=False)
            tuned, is_replacement = self.version_of(route.entry), bool(flags & NLM_F_REPLACE)
            if route.has(changed) or (tuned is not None and tuned.matches(changed)):
                found.clear()
                if kind == RTM_DELROUTE or (is_replacement and route.has(changed)):
                    self._versions.pop(key, None)
                if kind == RTM_DELROUTE:
                    self._deleted.add(key)
                else:
                    self._deleted.discard(key)
            # A script can replace our route only while it exists, and can add it again only after a deletion.
            elif kind != RTM_DELROUTE and route.has_version(changed) and is_replacement != (key in self._deleted):
                self._deleted.discard(key)
                found.append(changed)
        return found

    def confirm(self, route: Configured, candidates: Iterable[Stored], stored: Sequence[Stored]) -> None:
        """Accept the first candidate that the kernel has, if our route is gone. `stored`: the routes in its slot."""
        tuned = self.version_of(route.entry)
        if contains(stored, route.parts) or (tuned is not None and contains(stored, [tuned])):
            return
        if version := next((candidate for candidate in candidates if contains(stored, [candidate])), None):
            self._versions[route.entry.identity] = route.entry, version
