"""Imports `authenticators` only for the few instances that sign their advertisements, because it imports OpenSSL."""

from __future__ import annotations

from pyvrrp.core.vrrp.receiver import Authenticator, Clock
from pyvrrp.core.vrrp.rules import DEFAULT_RULES, ElectionRules
from pyvrrp.model.vrrp import AuthType, VrrpInstance


def authenticator_for(
    config: VrrpInstance,
    clock: Clock,
    previous: Authenticator | None = None,
    rules: ElectionRules = DEFAULT_RULES,
) -> Authenticator | None:
    """The authentication of an instance. `previous`: that before a reload."""
    with_ah = config.authentication is not None and config.authentication.type is AuthType.AH
    if config.auth_hmac is None and not with_ah:
        return None
    from pyvrrp.core.vrrp.authenticators import make_authenticator

    return make_authenticator(config, clock, previous, rules)
