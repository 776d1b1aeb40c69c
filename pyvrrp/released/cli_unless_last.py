from pyvrrp.cli.unless_last import UNLESS_LAST
from pyvrrp.observe.control import RefusedError, earlier_release


def explain_old_daemon(error: RefusedError) -> RefusedError:
    """Return a clearer error if the daemon has refused the argument because it does not know it."""
    if f"has no argument {UNLESS_LAST!r}" not in str(error):
        return error
    return earlier_release("which has no --unless-last. Nothing was changed")
