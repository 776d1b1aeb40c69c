"""Names the likely cure of a failed HTTP_GET or SSL_GET.

The advice rests on the one answer that the check has got, so it costs no request. It names all keywords that the
request lacks: a server that needs one of them often refuses the request again without the others.
"""

from __future__ import annotations

import re
from typing import Final

from pyvrrp.model.checkers import HttpCheck, HttpVersion, SslCheck, Url
from pyvrrp.wire.http import Response

_REDIRECTS: Final = (301, 302, 303, 307, 308)
_UNKNOWN_SITE: Final = (400, 403, 404)
"""What servers answer if they have no site for the Host header. These codes have other causes too."""
_MISDIRECTED: Final = 421
_OLD_PROTOCOL: Final = (426, 505)
_NEEDS_LOGIN: Final = 401
_BAD_REQUEST: Final = 400
_NEEDS_TLS: Final = re.compile(rb"HTTP request (was sent )?to (an )?HTTPS|plain HTTP to an SSL")
"""The error pages of nginx, Go and Apache for a request without TLS."""
_NEEDS_CERTIFICATE: Final = b"No required SSL certificate"
"""The error page of nginx."""
_ERROR_PAGE_MAX: Final = 8192
"""Only this many bytes of a response are searched for those texts."""
_TLS_PORTS: Final = (443, 6443, 8443)
_TLS_ALERT: Final = b"\x15\x03"
"""The first bytes of a TLS record with an alert."""

_UNKNOWN_NAME_ALERTS: Final = ("ALERT_UNRECOGNIZED_NAME", "ALERT_INTERNAL_ERROR")
_NOT_TLS_ERRORS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")
"""The names that the versions of OpenSSL have for an answer without TLS."""

_USE_TCP_CHECK: Final = "use TCP_CHECK or MISC_CHECK"
_ADD_CERTIFICATE: Final = "write certificate and key into the SSL block"


def for_response(checker: HttpCheck, url: Url, response: Response) -> str:
    """The advice for a response that has failed the check; empty if there is none."""
    if not response.data:
        return for_closed_connection(checker, url)
    if response.is_http2:
        return f"the server speaks only HTTP/2: {_USE_TCP_CHECK}"
    if not isinstance(checker, SslCheck) and _needs_tls(response):
        return f"the server speaks TLS on this port: {_use_ssl_get(url)}"
    if url.accepts(response.status):
        return ""
    return _for_status(checker, url, response)


def for_closed_connection(checker: HttpCheck, url: Url) -> str:
    """The advice for a server that has accepted the connection, and closed it without an answer."""
    cures = []
    if not isinstance(checker, SslCheck) and checker.connect.target.port in _TLS_PORTS:
        return f"the server probably speaks TLS on this port: {_use_ssl_get(url)}"
    if _lacks_name(checker, url):
        cures.append(f"if the server needs the name of the site, {_add_name(checker)}")
    if isinstance(checker, SslCheck):  # a gRPC server closes the connection of a client that does not offer HTTP/2
        cures.append(f"if the server speaks only HTTP/2, {_USE_TCP_CHECK}")
    return "; ".join(cures)


def for_tls_error(checker: SslCheck, url: Url, name: str) -> str:
    """The advice for an error that has this name in OpenSSL; empty if there is none."""
    if name in _NOT_TLS_ERRORS:
        return "the server does not speak TLS on this port: use HTTP_GET"
    if name.endswith("ALERT_CERTIFICATE_REQUIRED"):
        return f"the server needs a client certificate: {_ADD_CERTIFICATE}"
    lacks_name = _lacks_name(checker, url)
    if name.endswith(_UNKNOWN_NAME_ALERTS):
        if lacks_name:
            return f"the server probably needs the name of the site: {_add_name(checker)}"
        return "the server may have no certificate for the name in virtualhost or sni_name"
    if name.endswith("ALERT_HANDSHAKE_FAILURE"):
        cures = [f"if the server needs the name of the site, {_add_name(checker)}"] if lacks_name else []
        if checker.tls is None or checker.tls.certificate is None:
            cures.append(f"if the server needs a client certificate, {_ADD_CERTIFICATE}")
        return "; ".join(cures)
    if name == "CERTIFICATE_VERIFY_FAILED" and lacks_name:
        return f"if the certificate is for the name of the site, {_add_name(checker)}"
    return ""


def _for_status(checker: HttpCheck, url: Url, response: Response) -> str:
    status, lacks_name = response.status, _lacks_name(checker, url)
    if status == _BAD_REQUEST and _NEEDS_CERTIFICATE in response.data[:_ERROR_PAGE_MAX]:
        return f"the server needs a client certificate: {_ADD_CERTIFICATE}"
    if status in _OLD_PROTOCOL:
        if checker.version is HttpVersion.HTTP_1_1:
            return f"the server does not accept HTTP/1.1: {_USE_TCP_CHECK}"
        cure = "the server does not accept HTTP/1.0: write http_protocol 1.1"
        return f"{cure}; if it needs the name of the site too, {_add_name(checker)}" if lacks_name else cure
    if status == _MISDIRECTED and (lacks_name or _has_two_names(url)):
        return f"the server needs the name of the site: {_add_name(checker)}"
    if status in _UNKNOWN_SITE and lacks_name:
        return f"if the server needs the name of the site, {_add_name(checker)}"
    if status in _REDIRECTS:
        cure = f"check a path without a redirect, or accept the redirect with status_code {status}"
        return f"if the server needs the name of the site, {_add_name(checker)}; or {cure}" if lacks_name else cure
    if status == _NEEDS_LOGIN:
        return f"check a path without a login, or accept this answer with status_code {status}"
    return ""


def _needs_tls(response: Response) -> bool:
    if response.status == _BAD_REQUEST:
        return _NEEDS_TLS.search(response.data, 0, _ERROR_PAGE_MAX) is not None
    return response.data.startswith(_TLS_ALERT)


def _use_ssl_get(url: Url) -> str:
    return f"use SSL_GET with {'virtualhost and enable_sni' if url.host is None else 'enable_sni'}"


def _lacks_name(checker: HttpCheck, url: Url) -> bool:
    """Whether the name of the site is missing in the Host header, or in the TLS handshake."""
    if url.host is None:
        return True
    return isinstance(checker, SslCheck) and url.server_name is None and not checker.verify


def _has_two_names(url: Url) -> bool:
    """Whether the TLS handshake names another site than the Host header."""
    return url.server_name not in (None, url.host)


def _add_name(checker: HttpCheck) -> str:
    """It names the block, because enable_sni ignores the virtualhost of a real_server."""
    if isinstance(checker, SslCheck):
        return "write virtualhost and enable_sni into SSL_GET"
    return "write virtualhost into HTTP_GET"
