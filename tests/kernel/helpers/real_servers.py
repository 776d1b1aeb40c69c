"""Shell scripts that run Debian's DNS, syslog, mail, FTP and database servers in the foreground.

Each runs on a machine of `services_bed`, in /run, and tells its clients its $NAME. A server
that sends no answers appends its name to the file $SERVED instead. $ADDRESS is its own address.
"""

_DNSMASQ = "dnsmasq --keep-in-foreground --conf-file=/dev/null --no-resolv --no-hosts --log-facility=-"
_EMPTY_SOA = "00" * 22

ROOT_SERVER = f"{_DNSMASQ} --local=/#/ --dns-rr=.,6,{_EMPTY_SOA}"
"""The upstream of the resolvers. It runs on the client's machine."""

DNSMASQ = f"""
{_DNSMASQ} --server=192.0.2.99 --cache-size=0 \\
    --host-record=$NAME.example.com,203.0.113.1 --cname=www.example.com,$NAME.example.com
"""

NSD = """
cat >zone <<END
@ SOA ns hostmaster 1 3600 3600 3600 3600
www CNAME $NAME
$NAME A 203.0.113.1
END
cat >nsd.conf <<END
server:
    ip-address: 192.0.2.10
    ip-address: $ADDRESS
    username: ""
    database: ""
    rrl-size: 1000
    zonesdir: /run
    pidfile: ""
    xfrdfile: ""
    xfrdir: /run
remote-control:
    control-enable: no
zone:
    name: example.com
    zonefile: /run/zone
END
nsd -d -c nsd.conf
"""

RSYSLOG = r"""
cat >rsyslog.conf <<END
module(load="imudp")
input(type="imudp" port="514")
template(name="name" type="string" string="$NAME\n")
:msg, contains, "hello" action(type="omfile" file="$SERVED" template="name")
END
rsyslogd -n -i NONE -f /run/rsyslog.conf
"""

# The packages are only unpacked, so these servers use accounts that each Debian system has.
POSTFIX = """
mkdir -p postfix queue/pid
install -d -o mail data
(cd queue; install -d -o mail private public incoming active deferred defer bounce)
cat >postfix/main.cf <<END
compatibility_level = 3.6
myhostname = $NAME.example.com
mydestination = example.com
mail_owner = mail
setgid_group = news
queue_directory = /run/queue
data_directory = /run/data
maillog_file = /dev/stdout
inet_protocols = ipv4
alias_maps =
local_recipient_maps =
local_transport = discard
default_transport = discard
smtpd_peername_lookup = no
END
cat >postfix/master.cf <<END
25       inet       n - n -   1 postscreen
smtpd    pass       - - n -   - smtpd
cleanup  unix       n - n -   0 cleanup
qmgr     unix       n - n 300 1 qmgr
rewrite  unix       - - n -   - trivial-rewrite
discard  unix       - - n -   - discard
anvil    unix       - - n -   1 anvil
proxymap unix       - - n -   - proxymap
postlog  unix-dgram n - n -   1 postlogd
END
# Postfix cannot log to a deleted file, such as the output that pytest captures.
/usr/lib/postfix/sbin/master -c /run/postfix -s | cat
"""

VSFTPD = """
mkdir -p ftp empty
echo $NAME >ftp/README
cat >vsftpd.conf <<END
listen=YES
ftpd_banner=$NAME
anonymous_enable=YES
ftp_username=daemon
anon_root=/run/ftp
secure_chroot_dir=/run/empty
seccomp_sandbox=NO
END
vsftpd /run/vsftpd.conf
"""

MARIADB = """
install -d -o daemon database
mariadbd --no-defaults --user=daemon --datadir=/run/database --socket=/run/database/socket \\
    --skip-grant-tables --skip-innodb --default-storage-engine=MEMORY --max-connect-errors=4294967295
"""
