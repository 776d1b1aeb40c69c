"""The clouds in which a MASTER can move its virtual addresses (`cloud`). CONTRIBUTING.md says how to add one."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from pyvrrp.data_classes import frozen


@frozen
class Cloud:
    """The cloud of an instance."""

    provider: str
    """A key of `PROVIDERS`."""
    token_file: str | None = None

    def __str__(self) -> str:
        """Write it as in the configuration."""
        return self.provider if self.token_file is None else f"{self.provider} {self.token_file}"


@frozen(kw_only=True)
class CloudProvider:
    """What the configuration and its check know of a provider."""

    title: str
    """Its name for people."""
    program: str
    """Module and class in `pyvrrp.extensions.cloud` that move the addresses."""
    needs_token: bool = False
    """The keyword names a file with a token."""
    public_only: bool = False
    """Only public addresses move."""
    ipv6_by_routes: bool = False
    """IPv6 addresses move only as destinations of routes."""


PROVIDERS: Final[Mapping[str, CloudProvider]] = {
    "aws": CloudProvider(title="AWS", program="aws.Aws", ipv6_by_routes=True),
    "google": CloudProvider(title="Google Cloud", program="google.Google", ipv6_by_routes=True),
    "hetzner": CloudProvider(title="Hetzner Cloud", program="hetzner.Hetzner", needs_token=True, public_only=True),
}
"""By the first argument of the keyword."""


def usages() -> list[str]:
    """How the keyword is written for each provider."""
    return [
        f"cloud {name} /PATH/OF/TOKEN" if provider.needs_token else f"cloud {name}"
        for name, provider in PROVIDERS.items()
    ]
