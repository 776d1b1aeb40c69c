"""The healthy sites.

              192.0.2.0/24   client .254 (also the router)   server .21 and .22
    director a .2, director b .3 in both networks
              10.0.0.0/24    inner .21 and .22, whose gateway is 10.0.0.1

`server` and `inner` have a web server. All commands are shell scripts, in which $OWN is the director's first address.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from tests.releases import ROOT

VIP = "192.0.2.10"
CURL = "curl -fs --noproxy '*' -m 3"


@dataclass(frozen=True, kw_only=True)
class HealthySite:
    name: str
    init: str = ""
    """The options of `pyvrrp init`, besides the interface and the VIP."""
    conf: str = ""
    """Both files instead, with PRIORITY in place of that number."""
    files: Mapping[str, str] = field(default_factory=dict)
    """More files in /etc/keepalived of each director."""
    units: Mapping[str, str] = field(default_factory=dict)
    """The units for `run_unit`, with their commands."""
    others: Mapping[str, str] = field(default_factory=dict)
    """What the client and the servers run first, by their names."""
    directors: str = "true"
    """What each director runs before its daemon starts."""
    work: str = "true"
    """What the master runs then, so that it is in use."""
    request: str = f"{CURL} http://{VIP}/"
    """It succeeds on the client if that is served."""
    ports: str = "tcp/80"
    """What a firewall must open for the clients and the other director."""
    forwards: bool = False
    """Whether the site needs the chain FORWARD."""
    has_pool: bool = False
    programs: str = ""
    """What it needs besides nginx and curl."""


def instance(vips: str = f"{VIP}/24", more: str = "") -> str:
    return f"""vrrp_instance main {{
    interface eth0
    virtual_router_id 10
    priority PRIORITY
    version 3
    advert_int 0.5
    nopreempt
    keep_connections
    virtual_ipaddress {{
        {vips}
    }}
    {more}
}}
"""


def tracking(command: str, vips: str = f"{VIP}/24", more: str = "") -> str:
    """An instance with a tracked script."""
    security = "global_defs {\n    enable_script_security\n    script_user root\n}\n"
    script = f'vrrp_script works {{\n    script "{command}"\n    interval 2\n    timeout 30\n}}\n'
    return security + script + instance(vips, f"track_script {{\n        works\n    }}\n    {more}")


def from_guide(page: str, language: str) -> str:
    """The first block in this language, with the addresses of the table."""
    (block, *_) = re.findall(rf"```{language}\n(.*?)```", (ROOT / "docs" / page).read_text(), re.DOTALL)
    return block.replace("10.9.0.", "192.0.2.").replace("203.0.113.", "10.0.0.").replace("150", "PRIORITY")


def save(*settings: str) -> str:
    return f"sysctl -w {' '.join(settings)} >>/etc/sysctl.d/60-pyvrrp.conf"


def nginx(*addresses: str) -> str:
    listen = " ".join(f"listen {address};" for address in addresses)
    text = f"pid /run/nginx.pid; master_process off; events {{}} http {{ server {{ {listen} return 200; }} }}"
    logs = "mount -t tmpfs tmpfs /var/log; mkdir -p /var/log/nginx /var/lib/nginx"
    return f'{logs}; echo "{text}" >nginx.conf; nginx -e /dev/null -c /run/nginx.conf >/dev/null'


def haproxy(*sections: str) -> dict[str, str]:
    defaults = "global\n maxconn 50\ndefaults\n timeout connect 5s\n timeout client 1m\n timeout server 1m\n"
    return {"haproxy.cfg": defaults + "\n".join(sections) + "\n"}


def pool(network: str, port: int) -> str:
    return f"--server {network}.21:{port} --server {network}.22:{port}"


NONLOCAL_BIND = save("net.ipv4.ip_nonlocal_bind=1")
FORWARD = save("net.ipv4.ip_forward=1")
EXPIRE = f"modprobe ip_vs; {save('net.ipv4.vs.expire_nodest_conn=1')}"
HAPROXY = "haproxy -D -f /etc/keepalived/haproxy.cfg >/dev/null"
DNSMASQ = "dnsmasq --conf-file=/dev/null --no-resolv --user=root --address=/example.com/192.0.2.80"
DIG = f"dig +short +time=2 +tries=1 @{VIP} example.com | grep -x 192.0.2.80"
DIRECT_ROUTING = f"sysctl -w net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2; ip addr add {VIP} dev lo"
BOTH_SIDES = f"{VIP}/24\n        10.0.0.1/24 dev eth1"
THROUGH_THE_PAIR = f"{CURL} http://10.0.0.21/"
VMAC = save("net.ipv4.conf.all.arp_announce=2")

ZONE = """table inet firewalld {
    chain zone_internal {
        oifname { "eth0", "eth1" } accept
    }
    chain forward {
        type filter hook forward priority 10
        iifname { "eth0", "eth1" } jump zone_internal
        reject
    }
}
"""
"""As firewalld does, it forwards between the interfaces of one zone, which has no VMAC device."""
KAMAILIO = f"""children=1
tcp_children=1
auto_aliases=no
listen={VIP}:5060
loadmodule "sl.so"
request_route {{ sl_send_reply("200", "OK"); }}
"""
RTPENGINE = f"--interface {VIP} --listen-ng 127.0.0.1:2223 --port-min 30000 --port-max 40000 --num-threads 1"
CALLS = r"""import socket

sdp = "v=0\r\no=- 1 1 IN IP4 192.0.2.254\r\ns=-\r\nc=IN IP4 192.0.2.254\r\nt=0 0\r\nm=audio 4000 RTP/AVP 0\r\n"
with socket.socket(type=socket.SOCK_DGRAM) as relay:
    relay.settimeout(30)
    for call in "123":
        words = ("call-id", call, "command", "offer", "from-tag", "caller", "sdp", sdp)
        relay.sendto(f"{call} d{''.join(f'{len(word)}:{word}' for word in words)}e".encode(), ("127.0.0.1", 2223))
        assert b"2:ok" in relay.recv(9999)
"""
GANESHA = f"""NFS_CORE_PARAM {{ Bind_addr = {VIP}; }}
NFSV4 {{ Graceless = true; }}
NFS_KRB5 {{ Active_krb5 = false; }}
EXPORT {{ Export_Id = 1; Path = /run/files; Pseudo = /files; Squash = None; Access_Type = RO; FSAL {{ Name = VFS; }} }}
"""
PATRONI = """scope: main
etcd3: {host: "192.0.2.21:2379"}
restapi: {listen: "0.0.0.0:8008", connect_address: "OWN:8008"}
name: OWN
bootstrap: {dcs: {ttl: 120}, initdb: [no-sync]}
postgresql:
  listen: OWN:5432
  connect_address: OWN:5432
  data_dir: /var/lib/postgresql/data
  pgpass: /var/lib/postgresql/pgpass
  pg_hba: [local all all trust, host all all all trust, host replication all all trust]
  basebackup: {checkpoint: fast}
  authentication: {superuser: {username: postgres}, replication: {username: copy}}
  parameters: {dynamic_shared_memory_type: mmap, shared_buffers: 16MB}
"""
START_PATRONI = f"""install -d -o postgres /var/lib/postgresql /run/postgresql
sed "s/OWN/$OWN/" /etc/keepalived/patroni.yml >patroni.yml
PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH
unshare --ipc setpriv --reuid postgres --regid postgres --init-groups patroni patroni.yml >patroni.log 2>&1 &
{CURL} --retry 120 --retry-delay 1 --retry-all-errors http://127.0.0.1:8008/health
"""

# fmt: off
SITES = (
    # ---- The guides.
    HealthySite(name="readme", directors=nginx("80")),
    HealthySite(
        name="haproxy", init="--service haproxy", programs="haproxy",
        files=haproxy(f"listen web\n bind {VIP}:80\n server web1 192.0.2.21:80"),
        directors=f"{NONLOCAL_BIND}; {HAPROXY}",
    ),
    # Debian's default site stays on port 80, which the firewall closes.
    HealthySite(
        name="nginx", init="--service nginx", directors=f"{NONLOCAL_BIND}; {nginx('80', f'{VIP}:8080')}",
        request=f"{CURL} http://{VIP}:8080/", ports="tcp/8080",
    ),
    HealthySite(
        name="direct_routing", init=pool("192.0.2", 80), has_pool=True,
        others={"server": DIRECT_ROUTING}, directors=EXPIRE,
    ),
    HealthySite(
        name="nat_pool", init=f"{pool('10.0.0', 80)} --gateway 10.0.0.1/24", has_pool=True, forwards=True,
        directors=f"{FORWARD}; {EXPIRE}",
    ),
    HealthySite(
        name="dns_pool", init=pool("192.0.2", 53), has_pool=True, programs="dnsmasq dig",
        others={"server": f"{DIRECT_ROUTING}; {DNSMASQ} --local=/#/ --dns-rr=.,6,{'00' * 22}"}, directors=EXPIRE,
        request=DIG, ports="udp/53 tcp/53",
    ),
    # Both accept writes, as a dual master does. A replica is rightly refused.
    HealthySite(
        name="database", init="--service redis", programs="redis-server",
        directors="redis-server --daemonize yes --protected-mode no --dir /var/lib >/dev/null",
        request=f"timeout 3 redis-cli -h {VIP} set key value | grep OK", ports="tcp/6379",
    ),
    HealthySite(
        name="gateways", conf=from_guide("gateways.md", "conf"), forwards=True, programs="dbus-daemon",
        files={"rules.nft": from_guide("gateways.md", "nft")}, units={"radvd.service": "/bin/true"},
        others={"client": "ip route add default via 192.0.2.1"},
        directors=f"{save('net.ipv4.ip_forward=1', 'net.ipv6.conf.all.forwarding=1')};"
        f" nft -f /etc/keepalived/rules.nft; umask 077; echo hex:{'0123456789abcdef' * 4} >/etc/keepalived/vrrp.key",
        request=THROUGH_THE_PAIR, ports="",
    ),
    HealthySite(
        name="internet", init="--uplink eth1", forwards=True, programs="dnsmasq",
        files={"rules.nft": from_guide("internet-connection.md", "nft")},
        others={
            "client": f"ip route add default via {VIP}",
            "inner": f"{DNSMASQ} --leasefile-ro --no-ping --dhcp-range=10.0.0.99,10.0.0.99,1h",
        },
        directors=f"{FORWARD}; ip route del default; ip addr flush eth1; nft -f /etc/keepalived/rules.nft",
        request=THROUGH_THE_PAIR, ports="",
    ),
    HealthySite(
        name="run_unit", conf=instance(more="run_unit dnsmasq.service"), programs="dbus-daemon dnsmasq dig",
        units={"dnsmasq.service": f"{DNSMASQ} --bind-interfaces --listen-address={VIP}"},
        request=DIG, ports="udp/53 tcp/53",
    ),
    HealthySite(
        name="container", conf=tracking("/usr/bin/curl -fsS -o /dev/null --noproxy 127.0.0.1 http://127.0.0.1:8080/"),
        directors=f"{NONLOCAL_BIND}; cp /usr/sbin/nginx /var/lib/docker-proxy; alias nginx=/var/lib/docker-proxy\n"
        + nginx(f"{VIP}:80", "127.0.0.1:8080"),
    ),
    # ---- Other common sites.
    HealthySite(
        name="sip_with_calls", init="--service kamailio", programs="kamailio rtpengine sipsak",
        files={"kamailio.cfg": KAMAILIO, "calls.py": CALLS},
        directors=f"{NONLOCAL_BIND}; kamailio -f /etc/keepalived/kamailio.cfg -Y /run/kamailio -m 16 -M 4 >/dev/null;"
        f" rtpengine --config-file none --table -1 {RTPENGINE} >/dev/null",
        work="python3 /etc/keepalived/calls.py",
        request=f"sipsak --numeric --hostname 192.0.2.254 --timeout-factor 4 -s sip:{VIP}",
        ports="udp/5060 udp/30000:40000",
    ),
    # The helpers of NFS 3 have random ports. The firewall admits only NFS 4.
    HealthySite(
        name="nfs", conf=instance(), programs="ganesha.nfsd rpcbind nfs-ls", files={"ganesha.conf": GANESHA},
        directors=f"{NONLOCAL_BIND}; mkdir -p files/letters ganesha rpcbind /var/lib/nfs/ganesha; rpcbind;"
        " ganesha.nfsd -f /etc/keepalived/ganesha.conf -L /run/ganesha.log >/dev/null",
        request=f"timeout 5 nfs-ls 'nfs://{VIP}/files?version=4' | grep letters", ports="tcp/2049",
    ),
    HealthySite(
        name="haproxy_before_patroni", init="--service haproxy", programs="haproxy patroni etcd psql",
        files={"patroni.yml": PATRONI} | haproxy(
            "listen stats\n mode http\n bind :7000\n stats enable",
            "listen primary\n bind :5000\n option httpchk GET /primary\n default-server check port 8008 rise 1",
            " server a 192.0.2.2:5432\n server b 192.0.2.3:5432",
        ),
        others={"server": "etcd --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://192.0.2.21:2379"
                " --data-dir /run/etcd --unsafe-no-fsync >etcd.log 2>&1 &"},
        directors=START_PATRONI + HAPROXY,
        request=f"timeout 5 psql -h {VIP} -p 5000 -U postgres -c 'create temporary table t ()'",
        ports="tcp/5000 tcp/5432 tcp/8008",
    ),
    # As with PostUp in a file for wg-quick, only the unit switches forwarding on. The test has no tunnel.
    HealthySite(
        name="vpn_gateway", conf=instance(BOTH_SIDES, "run_unit vpn.service"), forwards=True, programs="dbus-daemon",
        units={"vpn.service": "/usr/sbin/sysctl -w net.ipv4.ip_forward=1"},
        others={"client": f"ip route add default via {VIP}"}, request=THROUGH_THE_PAIR, ports="udp/51820",
    ),
    HealthySite(
        name="proxy_on_two_networks", conf=tracking("/usr/bin/pgrep -x haproxy", BOTH_SIDES), programs="haproxy",
        files=haproxy(
            f"listen web\n bind {VIP}:80\n bind 10.0.0.1:80\n server web1 10.0.0.21:80",
            'listen stats\n mode http\n bind "$OWN:8443"\n stats enable',
        ),
        directors=f"{NONLOCAL_BIND}; {HAPROXY}",
    ),
    HealthySite(
        name="proxy_with_vmac", conf=tracking("/usr/bin/pgrep -x haproxy", f"{VIP}/32", "use_vmac"), programs="haproxy",
        files=haproxy("listen web\n bind :80\n server web1 10.0.0.21:80"), directors=f"{VMAC}; {HAPROXY}",
    ),
    HealthySite(
        name="proxy_in_a_zone", programs="haproxy",
        conf=tracking("/usr/bin/pgrep -x haproxy", f"{VIP}/32\n        10.0.0.1/32 dev eth1", "use_vmac"),
        files={"rules.nft": ZONE} | haproxy("listen web\n bind :80\n server web1 10.0.0.21:80"),
        directors=f"{VMAC}; {FORWARD}; nft -f /etc/keepalived/rules.nft; {HAPROXY}",
    ),
)
# fmt: on
