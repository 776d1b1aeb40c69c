"""Real web servers for www.example.com on the ports 80 and 443. The page of the site is the name of its machine.

The scripts run in /run/web, which has `site.crt`, `site.key` and the application's code, `app.py`.
"""

from __future__ import annotations

from dataclasses import dataclass

SITE = "www.example.com"

_APPLICATION = """
import os, socketserver

class Page(socketserver.StreamRequestHandler):
    def handle(self):
        while self.rfile.readline().strip():
            pass
        page = os.environ["NAME"] + "\\n"
        self.wfile.write(f"HTTP/1.0 200 OK\\r\\nContent-Length: {len(page)}\\r\\n\\r\\n{page}".encode())

socketserver.TCPServer.allow_reuse_address = True
socketserver.TCPServer(("127.0.0.1", 9000), Page).serve_forever()
"""


@dataclass(frozen=True, kw_only=True)
class WebServer:
    program: str
    files: dict[str, str]
    proxy: str
    """Starts the server in front of the application, if there is one."""
    application: str = "python3 -IS app.py"
    code: str = _APPLICATION
    ports_of_application: tuple[int, ...] = (443,)
    """The other port only redirects."""
    broken_status: int
    """What clients get from a release that cannot import a module."""


NGINX = WebServer(
    program="usr/sbin/nginx",
    files={
        "nginx.conf": f"""
daemon off; master_process off; pid /run/web/nginx.pid; events {{}}
http {{
    access_log off; ssl_certificate site.crt; ssl_certificate_key site.key;
    client_header_timeout 15m;  # open connections wait for a failover
    server {{ listen 80 default_server; listen 443 ssl default_server; return 200 "Welcome\\n"; }}
    server {{ listen 80; listen 443 ssl; server_name {SITE}; location / {{ proxy_pass http://127.0.0.1:9000; }} }}
    server {{ listen 8082; if (-e /run/web/stopping) {{ return 503; }} location = /ping {{ return 200; }} }}
}}
"""
    },
    proxy="mkdir -p /var/lib/nginx; nginx -e /run/web/errors -c /run/web/nginx.conf",
    ports_of_application=(80, 443),
    broken_status=502,
)
"""Its default site answers without the application."""

_APACHE_MODULES = "".join(
    f"LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so\n"
    for name in ("mpm_event", "authz_core", "alias", "ssl", "proxy", "proxy_http")
)
APACHE = WebServer(
    program="usr/sbin/apache2",
    files={
        "default.html": "Welcome\n",
        "apache.conf": f"""{_APACHE_MODULES}
ServerName localhost
PidFile apache.pid
ErrorLog errors
User nobody
Group nogroup
StartServers 1
ThreadsPerChild 10
MaxRequestWorkers 10
MinSpareThreads 1
Listen 80
Listen 443
<VirtualHost *:80>
    Redirect / https://{SITE}/
</VirtualHost>
<VirtualHost *:443>
    ServerName other.example.com
    SSLEngine on
    SSLCertificateFile other.crt
    SSLCertificateKeyFile other.key
    AliasMatch .* /run/web/default.html
</VirtualHost>
<VirtualHost *:443>
    ServerName {SITE}
    SSLEngine on
    SSLCertificateFile site.crt
    SSLCertificateKeyFile site.key
    ProxyPass / http://127.0.0.1:9000/ retry=0
</VirtualHost>
""",
    },
    proxy="apache2 -DFOREGROUND -d /run/web -f apache.conf",
    broken_status=503,
)
"""Its first TLS host answers without the application. The second one refuses a request without SNI."""

CADDY = WebServer(
    program="usr/bin/caddy",
    files={
        "Caddyfile": f"""{{
    admin off
    auto_https disable_certs
    log {{
        output file /run/web/errors
    }}
}}
{SITE} {{
    tls site.crt site.key
    reverse_proxy 127.0.0.1:9000
}}
"""
    },
    proxy="HOME=/run/web caddy run",
    broken_status=502,
)
"""It ends a TLS handshake without SNI."""

_GUNICORN = "DJANGO_SETTINGS_MODULE=settings gunicorn --log-level warning 'django.core.wsgi:get_wsgi_application()'"
DJANGO = WebServer(
    program="usr/bin/gunicorn",
    files={"settings.py": f"SECRET_KEY = 'test'\nROOT_URLCONF = 'app'\nALLOWED_HOSTS = ['{SITE}']\n"},
    proxy="",
    application=f"{_GUNICORN} --bind :80 & {_GUNICORN} --bind :443 --certfile site.crt --keyfile site.key",
    code="""
import os
from django.http import HttpResponse
from django.urls import path

urlpatterns = [path("", lambda request: HttpResponse(os.environ["NAME"] + "\\n"))]
""",
    ports_of_application=(80, 443),
    broken_status=500,
)
"""It answers 400 to any other host name."""
