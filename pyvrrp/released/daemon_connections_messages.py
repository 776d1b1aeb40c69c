from typing import Any

from pyvrrp.daemon.connections.messages import Link, Messages
from pyvrrp.released.adapters import old_form_of, renamed_members

renamed_members(Link, say="publish")
renamed_members(Messages, say="publish")


@old_form_of(Messages.join, when=lambda link, **_: not hasattr(link, "publish"))
def _join_old_link(self: Messages, link: Any) -> None:
    """`Link` is a protocol, so a link need not be derived from it."""
    link.publish = link.say
    Messages.join(self, link)
