from pyvrrp.config.agreement import says_drained, says_weightless


def why_unused(description: str) -> str | None:
    """Return why the settings of a real server give it no new clients, or None if they do."""
    if says_drained(description):
        return "drained"
    return "with weight 0" if says_weightless(description) else None
