"""A `loan` is a lifetime. `LinuxAddresses` itself remembered the addresses that had one."""

from collections.abc import Sequence
from typing import Final

from pyvrrp.kernel.addresses import LinuxAddresses, Refused, encode_add
from pyvrrp.kernel.rtnetlink import FOREVER
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.net import Address
from pyvrrp.released.adapters import method_of, old_form_of, renamed_parameters

LONGEST_LOAN: Final = 600
"""Seconds. An address that already exists with a longer lifetime belongs to another program, such as a DHCP client."""
_AT_ONCE: Final = 16

_add, _renew = LinuxAddresses.add, LinuxAddresses.renew
renamed_parameters(encode_add, loan="lifetime")


def _lent(self: LinuxAddresses) -> dict[VirtualAddress, bool]:
    """The addresses that were added with a loan, and whether each is still due in this round of renewals."""
    known = vars(self).get("_lent", {})
    lent = vars(self)["_lent"] = {
        address: is_due for address, is_due in known.items() if (address.dev, address.interface) in self._expiring
    }
    return lent


@old_form_of(LinuxAddresses.add, when=lambda loan=FOREVER, **_: loan != FOREVER)
def _add_on_loan(self: LinuxAddresses, addresses: Sequence[VirtualAddress], loan: int = FOREVER) -> Refused:
    refused = _add(self, addresses, loan)
    _lent(self).update(dict.fromkeys(addresses, False))
    return refused


@old_form_of(LinuxAddresses.renew, when=lambda loan, **_: isinstance(loan, int))
def _renew_loans(self: LinuxAddresses, loan: int) -> bool:
    """Renew the loans of a few addresses. Returns whether others are left in this round."""
    lent = _lent(self)
    due = [address for address, is_due in lent.items() if is_due] or list(lent)
    lent.update(dict.fromkeys(due, True) | dict.fromkeys(due[-_AT_ONCE:], False))
    _renew(self, dict.fromkeys(due[-_AT_ONCE:], loan))
    return len(due) > _AT_ONCE


@method_of(LinuxAddresses)
def forget(self: LinuxAddresses, dev: str, address: Address) -> None:
    """Do not renew this address, if it has `no_track`: another program has removed it."""
    lent = _lent(self)
    for virtual in list(lent):
        if not virtual.track and (virtual.dev, virtual.address) == (dev, address):
            del lent[virtual]
