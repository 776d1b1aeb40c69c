"""Branch `global` of KEEPALIVED-MIB."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address, ip_address
from typing import Final

from pyvrrp.exporters.snmp.mibs.mib import Column, Table, address_type, gauge, integer, scalars, switch, text
from pyvrrp.exporters.snmp.mibs.source import KEEPALIVED, Source, per_entry
from pyvrrp.kernel.user_scripts.users import default_sender
from pyvrrp.model.config import FlushOnStop
from pyvrrp.model.globals import Mail, VrrpGlobals
from pyvrrp.net import Address

_GLOBAL: Final = (*KEEPALIVED, 1)
_MAIL: Final = (*_GLOBAL, 3)
_MAIL_ADDRESSES: Final = (*_MAIL, 5, 1)
_NO_MAIL: Final = Mail()
_SMTP_PORT: Final = 25
_FLUSH: Final = {FlushOnStop.ALL: 1, FlushOnStop.NO: 2, FlushOnStop.SERVICES: 3}
ROUTER_ID: Final = (*_GLOBAL, 2, 0)


def _mail(source: Source) -> Mail:
    return source.config.global_defs.mail or _NO_MAIL


def _server(source: Source) -> Address | None:
    """The mail server's address, if the configuration has an address and not a name."""
    server = _mail(source).smtp_server
    try:
        return ip_address(server[0]) if server else None
    except ValueError:
        return None


def _port(source: Source) -> int:
    server = _mail(source).smtp_server
    if not server:
        return 0
    return int(server[1]) if len(server) > 1 and server[1].isdecimal() else _SMTP_PORT


def _sender(source: Source) -> str | None:
    """The sender of mails, if there are recipients."""
    mail = _mail(source)
    return mail.notification_email_from or (default_sender() if mail.notification_email else None)


def _alert(number: int, name: str, keyword: str) -> Column:
    """on(1), off(2) or unset(3)."""

    def get(source: Source) -> int:
        value = getattr(_mail(source), keyword)
        if value is None:
            return 3
        return 1 if value else 2

    return integer(number, name, get)


GLOBAL: Final = (
    text(1, "version", lambda source: f"pyvrrpd {source.status.daemon.version}"),
    text(2, "routerId", lambda source: source.status.daemon.router_id),
    switch(4, "trapEnable", lambda source: source.observers.enable_traps),
    switch(5, "linkBeat", lambda source: not (source.config.global_defs.vrrp or VrrpGlobals()).linkbeat_use_polling),
    switch(6, "lvsFlush", lambda source: source.config.global_defs.lvs_flush),
    switch(7, "ipvs64BitStats", lambda source: True),
    text(8, "netNamespace", lambda source: source.config.global_defs.net_namespace or ""),
    switch(9, "dbus", lambda source: source.observers.enable_dbus),
    switch(10, "dynamicInterfaces", lambda source: source.config.global_defs.dynamic_interfaces),
    integer(11, "lvsFlushOnStop", lambda source: _FLUSH[source.config.global_defs.lvs_flush_on_stop]),
    switch(12, "v3ChecksumAsV2", lambda source: (source.config.global_defs.vrrp or VrrpGlobals()).v3_checksum_as_v2),
)
MAIL: Final = (
    integer(1, "smtpServerAddressType", lambda source: address_type(_server(source)) or 2),
    text(2, "smtpServerAddress", lambda source: _server(source) or IPv4Address(0)),
    gauge(3, "smtpServerTimeout", lambda source: _mail(source).smtp_connect_timeout if _port(source) else 0),
    text(4, "emailFrom", _sender),
    gauge(6, "smtpServerPort", _port),
    switch(7, "smtpEmailFaults", lambda source: not _mail(source).no_email_faults),
    _alert(8, "smtpEmailSmtpAlert", "smtp_alert"),
    _alert(9, "smtpEmailSmtpAlertVrrp", "smtp_alert_vrrp"),
    _alert(10, "smtpEmailSmtpAlertChecker", "smtp_alert_checker"),
)


def tables(source: Source) -> Iterator[Table]:
    yield scalars(_GLOBAL, GLOBAL, source)
    yield scalars(_MAIL, MAIL, source)
    addresses = per_entry((), _mail(source).notification_email)
    yield Table(_MAIL_ADDRESSES, (text(2, "emailAddress", lambda address: address),), addresses)
