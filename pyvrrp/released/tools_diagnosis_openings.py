from collections.abc import Iterable

from pyvrrp.tools.diagnosis.firewall import Chain, Firewall


def has_unreadable_rules(rules: Firewall, chains: Iterable[Chain]) -> bool:
    """Whether the tables of these chains accept packets by conditions that are not understood."""
    tables = {(chain.tool, chain.family, chain.table) for chain in chains}
    return any(rule.is_unreadable for c in rules.chains if (c.tool, c.family, c.table) in tables for rule in c.rules)
