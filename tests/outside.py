"""What other programs see of a daemon, as lines of text, and how pyvrrpd may differ from keepalived in these lines."""

from __future__ import annotations

import contextlib
import re
import tempfile
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.net import Host, inside
from tests.waiting import until

_RULES = "Rules for `no_accept` and virtual MAC devices"
_CONFLICT = "Another machine has an address of a master"
_SETTINGS = "Kernel settings after a stop (`arp_ignore` and others)"
_PEER = "A master gives up an IPv4 address with `peer` (2.2.7)"
_UNUSED_IPV6 = "An IPv4 instance has excluded IPv6 addresses, but none on its virtual MAC device"
KNOWN = {
    r"\w+ firewall: .* vmac_(map|set): type ": _RULES,
    r"\w+ firewall: table ip6 .*(neighbor-discovery|nd-neighbor-solicit|(in|out)_link_local)": _RULES,
    r"\w+ firewall: table ip6 .*vips_link_local( drop|: type )": _RULES,
    r"\w+ firewall: .*: (ip protocol igmp|icmpv6 type nd-router-solicit) .*@vmac_(map|set) drop": _RULES,
    r"\w+ firewall: .*mld2-listener-report.*@vmac_map drop": "IPv6 group reports on a virtual MAC device",
    r"pyvrrpd firewall: .*parent_link_local": "Neighbor solicitations for the parent's link-local address (2.2.7)",
    r"pyvrrpd packet: .*(ARP who has \S+ says 0.0.0.0|Neighbor Solicitation)": _CONFLICT,
    r"\w+ setting: ipv4/conf/vrrp.54/arp_ignore ": "ARP requests on the VMAC device of an IPv6 instance (2.2.7)",
    r"\w+ setting: ipv6/conf/vrrp[\d.]+/(accept_ra|autoconf) ": "Router advertisements on a VMAC device",
    r"\w+ stopped, setting: ipv4/conf/eth./arp_(filter|ignore) ": _SETTINGS,
    r"keepalived (stopped, )?(address|route): .* 10\.3\.0\.1\b": _PEER,
    r"\w+ script (tracked|check)\S*: file 2 ": "A tracked script fails",
    r"\w+ rule: 7: .* proto ": "A rule with `no_track`",
    r"\w+ (setting: \S+/vrrp.55/disable_ipv6|route: multicast ff00::/8 dev vrrp.55) ": _UNUSED_IPV6,
    r'\w+ firewall: table ip6 .* vmac_(map|set): elements = { "vrrp.54"': _UNUSED_IPV6,
    r"keepalived script \S+: file \d\d? socket": "What scripts inherit (2.2.7)",
    r"\w+ script \S+: Max realtime timeout": "What scripts inherit (2.2.7)",
    r"pyvrrpd script \S+: variable VRRP_(CAUSE|OLD_STATE)=": "Environment of an instance's notify scripts",
}
"""All remaining differences: a pattern for the lines of `differences`, and its row in docs/reference/differences.md."""

_PROBE = """#!/bin/sh
# Describes its own process in a file whose name is its arguments.
[ ! -e "$PROBES/$*" ] || exit 0
(
    grep -E '^(Umask|Uid|Gid|Groups|SigBlk|SigIgn|Cap|NoNewPrivs|Seccomp:|Cpus_allowed:)' /proc/$$/status
    cat /proc/$$/limits
    find /proc/$$/fd /proc/$$/cwd -type l -printf 'file %f %l\\n'
    awk '{print "nice", $19, "priority", $40, "policy", $41; print "leads group", $1 == $5, "session", $1 == $6}' \\
        /proc/$$/stat
    echo "oom_score_adj $(cat /proc/$$/oom_score_adj)"
    tr '\\0' '\\n' </proc/$$/environ | sed 's/^/variable /'
) >"$PROBES/.$$"
mv "$PROBES/.$$" "$PROBES/$*"
"""

_COMMANDS = {
    "address": "ip -oneline -details address",
    "link": "ip -oneline -details link",
    "route": "ip -oneline -details route show table all",
    "rule": "ip -4 -details rule",
    "IPv6 rule": "ip -6 -details rule",
    "group": "ip -oneline maddress",
    "port": "ss --no-header --listening --numeric --tcp --udp",
}


def kernel_state(host: Host) -> set[str]:
    """Addresses with their flags, links, routes, rules, multicast groups, open ports and kernel settings."""
    found = {
        f"{what}: {line}" for what, command in _COMMANDS.items() for line in host.run(*command.split()).splitlines()
    }
    with inside(host.namespace):
        for pattern in ("ipv4/conf/*/*", "ipv6/conf/*/*", "ipv4/vs/*", "ipv4/i*", "ipv4/ping*", "ipv6/mld*"):
            for path in Path("/proc/sys/net").glob(pattern):
                with contextlib.suppress(OSError):  # some can only be written
                    found.add(f"setting: {path.relative_to('/proc/sys/net')} {path.read_text()}")
    # The kernel gives ip6tnl0 a random permaddr in each namespace. It exists if an earlier test has used a tunnel.
    own = r"link-netns\S* \S+|(?<=LISTEN) +\d+|(?<=:: )permaddr \S+"
    return {" ".join(re.sub(own, "", line).split()) for line in found}


@contextlib.contextmanager
def probe_directory() -> Iterator[Path]:
    """A directory with the script `probe`, and one in it for the results of each daemon. All users can use them."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (directory / "probe").write_text(_PROBE)
        for program in (KEEPALIVED, OURS):
            (directory / program).mkdir()
            (directory / program).chmod(0o1777)
        for path in (directory, directory / "probe"):
            path.chmod(0o755)
        yield directory


def scripts(directory: Path, runs: Collection[str]) -> set[str]:
    """What the probe has found out about its process. `runs`: its arguments each time. Waits until all have run."""
    until(lambda: all((directory / run).exists() for run in runs), f"{directory.name} has run {runs}")
    found = set()
    for run in runs:
        text = (directory / run).read_text().replace(str(directory), "PROBES")
        text = re.sub(r":\[\d+\]|\S+\.log$", "", text, flags=re.MULTILINE)  # numbers of sockets, the daemon's log
        found |= {" ".join(f"script {run.split()[0]}: {line}".split()) for line in text.splitlines()}
    return found


def differences(keepalived: set[str], pyvrrpd: set[str]) -> list[str]:
    """The lines that only one daemon has, except for the KNOWN ones. Each begins with the name of the daemon."""
    lines = [f"keepalived {fact}" for fact in keepalived - pyvrrpd] + [
        f"pyvrrpd {fact}" for fact in pyvrrpd - keepalived
    ]
    unknown = [line for line in lines if not any(re.match(pattern, line) for pattern in KNOWN)]
    return sorted(unknown, key=lambda line: line.split()[1:])


def until_same(keepalived: Callable[[], set[str]], pyvrrpd: Callable[[], set[str]], what: str) -> None:
    """Wait until there are only KNOWN differences. The kernel needs a moment, for example to confirm an address."""

    def found() -> str:
        return "\n".join(differences(keepalived(), pyvrrpd()))

    until(lambda: not found(), f"the same {what}", describe=found)
