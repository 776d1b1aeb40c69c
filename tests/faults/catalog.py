"""The faults, in the order of the table in README.md. d1 is master, and d2 is ready to take over."""

from __future__ import annotations

import random
import signal
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from tests.faults.stage import Needs, Stage
from tests.topology.helpers.lab import VIP
from tests.topology.helpers.silent_disk import EXECUTION, OPENING

ROUTE = "203.0.113.0/24"
BFD = """bfd_instance S {
    neighbor_ip OTHER
    source_ip ADDRESS
    min_rx 200
    min_tx 200
    multiplier 5
}
"""
CHECK = """vrrp_script check {
    script "DIRECTORY/script check.ADDRESS"
    interval 1
    timeout 2
    fall 1
    rise 1
}
"""
FAR_CHECK = CHECK.replace("script check.ADDRESS", "far/ADDRESS x")
MAIL = """global_defs {
    notification_email {
        admin@example.com
    }
    notification_email_from director@example.com
    smtp_server 192.0.2.9
    smtp_alert
}
"""
HOST_NAME = "global_defs {\n    smtp_server mail.example.com\n}\n"


NOTHING = Needs()
BALANCED = Needs(balanced=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    name: str
    """On the command line."""
    text: str
    """In the table."""
    act: Callable[[Stage], object]
    """Cause the fault, wait, and repair it if it is one that ends."""
    needs: Needs = NOTHING
    is_whole: Callable[[Stage], bool] = lambda _: True
    """What must be as before, besides the address and the client's connections."""
    ends_alone: bool = False
    """Only one director is left, so that no takeover can follow."""
    in_guest: bool = False
    """Needs the user-mode-linux kernel."""


def lasting(
    seconds: float, begin: Callable[[Stage], object], end: Callable[[Stage], object]
) -> Callable[[Stage], None]:
    def act(stage: Stage) -> None:
        begin(stage)
        stage.wait(seconds)
        end(stage)

    return act


def both(*acts: Callable[[Stage], object]) -> Callable[[Stage], None]:
    def act(stage: Stage) -> None:
        for each in acts:
            each(stage)

    return act


def bad_cable(seconds: float, **quality: float | str) -> Callable[[Stage], None]:
    return lasting(seconds, lambda s: s.disturb("d1", **quality), lambda s: s.disturb("d1"))


def _owner(stage: Stage) -> str:
    return next(iter(stage.watch.owners()), "d1")


def _has(text: str, *argv: str) -> Callable[[Stage], bool]:
    """Whether the command's output on the master has the text."""
    return lambda stage: text in stage.run(_owner(stage), *argv)


def away(seconds: float) -> Callable[[Stage], None]:
    """The master's cable is out for a while."""
    return lasting(seconds, lambda s: s.cable("d1", up=False), lambda s: s.cable("d1", up=True))


def off(seconds: float) -> Callable[[Stage], None]:
    """The master loses power, and is switched on again."""
    return lasting(seconds, lambda s: s.power_off("d1"), lambda s: s.power_on("d1"))


def flap(stage: Stage) -> None:
    for _ in range(10):
        away(0.7)(stage)
        stage.wait(0.7)


def overrun(stage: Stage) -> None:
    """The VRRP process misses the message about its address among thousands of others."""
    stage.suspend("d1", "vrrp")
    stage.flood("d1")
    stage.run("d1", "ip", "addr", "del", f"{VIP}/24", "dev", "eth0")
    stage.flood("d1")
    stage.resume("d1")


def restart_network(stage: Stage) -> None:
    """As the network services of most distributions do it."""
    stage.run("d1", "ip", "addr", "flush", "dev", "eth0")
    stage.run("d1", "ip", "link", "set", "eth0", "down")
    stage.wait(1)
    stage.run("d1", "ip", "addr", "add", "192.0.2.1/24", "dev", "eth0")
    stage.run("d1", "ip", "link", "set", "eth0", "up")


def lose_own_address(stage: Stage) -> None:
    """As when a DHCP lease ends. The kernel removes the virtual address too, which is a secondary one."""
    stage.run("d1", "ip", "addr", "del", "192.0.2.1/24", "dev", "eth0")
    stage.wait(5)
    stage.run("d1", "ip", "addr", "add", "192.0.2.1/24", "dev", "eth0")


def rename(stage: Stage) -> None:
    for old, new in (("eth0", "lan0"), ("lan0", "eth0")):
        stage.run("d1", "ip", "link", "set", old, "down")
        stage.run("d1", "ip", "link", "set", old, "name", new)
        stage.run("d1", "ip", "link", "set", new, "up")
        stage.wait(3)


def many_reloads(stage: Stage) -> None:
    for _ in range(100):
        stage.reload("d1")
        stage.wait(0.02)


def on_both(how: Callable[[Stage, str], object]) -> Callable[[Stage], None]:
    def act(stage: Stage) -> None:
        for name in ("d1", "d2"):
            how(stage, name)

    return act


def kill_vrrp(stage: Stage) -> None:
    stage.kill("d1", "vrrp")


def hang_syslog(stage: Stage) -> None:
    stage.syslog_hangs = True


def block(name: str, *lines: str) -> str:
    return "\n        ".join((f"{name} {{", *lines)) + "\n    }\n    "


def fault(name: str, text: str, act: Callable[[Stage], object], needs: Needs = NOTHING, **more: Any) -> Fault:
    return Fault(name=name, text=text, act=act, needs=needs, **more)


def guest(name: str, text: str, act: Callable[[Stage], object], needs: Needs = BALANCED) -> Fault:
    return Fault(name=name, text=text, act=act, needs=needs, in_guest=True)


SCRIPT = "check.192.0.2.1"
"""That of the master."""

FAULTS = (
    # Processes
    fault("kill-daemon", "`kill -9` of the master's main process", lambda s: s.kill("d1", "daemon"), ends_alone=True),
    fault("kill-vrrp", "`kill -9` of the master's VRRP process", kill_vrrp),
    fault("kill-backup", "`kill -9` of the backup's VRRP process", lambda s: s.kill("d2", "vrrp")),
    fault("kill-both", "`kill -9` of both VRRP processes", on_both(lambda s, name: s.kill(name, "vrrp"))),
    fault("kill-all", "`kill -9` of all processes of the master, which is started again after 2 s",
          lambda s: s.restart("d1", 2)),
    fault("kill-bfd", "`kill -9` of the master's BFD process, whose session it tracks", lambda s: s.kill("d1", "bfd"),
          Needs(others=BFD, master=block("track_bfd", "S"))),
    fault("stop-daemon", "`kill -STOP` of the master's main process", lambda s: s.suspend("d1", "daemon")),
    fault("stop-vrrp", "`kill -STOP` of the master's VRRP process", lambda s: s.suspend("d1", "vrrp")),
    fault("stop-backup", "`kill -STOP` of the backup's VRRP process", lambda s: s.suspend("d2", "vrrp")),
    fault("stop-bfd", "`kill -STOP` of the master's BFD process, whose session it tracks",
          lambda s: s.suspend("d1", "bfd"), Needs(others=BFD, master=block("track_bfd", "S"))),
    fault("stop-all", "all processes of the master are suspended for 10 s",
          lasting(10, lambda s: s.suspend("d1"), lambda s: s.resume("d1"))),
    # Interfaces and machines
    fault("power", "the master loses power for 10 s", off(10)),
    fault("carrier", "the master's cable is out for 5 s", away(5)),
    fault("flapping", "the master's cable is out ten times for 0.7 s", flap),
    fault("link", "`ip link set eth0 down` on the master, up after 5 s",
          lasting(5, lambda s: s.run("d1", "ip", "link", "set", "eth0", "down"),
                  lambda s: s.run("d1", "ip", "link", "set", "eth0", "up"))),
    fault("mac", "the MAC address of the master's interface changes",
          lambda s: s.run("d1", "ip", "link", "set", "eth0", "address", "02:00:00:00:00:99")),
    fault("rename", "the master's interface has another name for 3 s", rename),
    fault("network-restart", "the master's network service is restarted", restart_network),
    fault("own-address", "the master's own address is missing for 5 s", lose_own_address),
    fault("device", "the master's interface is deleted, and created again after 5 s",
          lasting(5, lambda s: s.unplug("d1"), lambda s: s.plug("d1"))),
    guest("bond", "one of the two cables of the master's bond is out for 5 s",
          lasting(5, lambda s: s.cable("d1", up=False, device="member0"),
                  lambda s: s.cable("d1", up=True, device="member0")), Needs(bonded=True)),
    # What other programs remove
    fault("vip", "another program removes the virtual address",
          lambda s: s.run("d1", "ip", "addr", "del", f"{VIP}/24", "dev", "eth0")),
    fault("second-vip", "another program adds the virtual address on the backup",
          lambda s: s.run("d2", "ip", "addr", "add", f"{VIP}/24", "dev", "eth0")),
    fault("route", "another program removes a virtual route", lambda s: s.run("d1", "ip", "route", "del", ROUTE),
          Needs(instance=block("virtual_routes", f"{ROUTE} via 192.0.2.9")), is_whole=_has(ROUTE, "ip", "route")),
    fault("rule", "another program removes a virtual rule", lambda s: s.run("d1", "ip", "rule", "del", "pref", "1000"),
          Needs(instance=block("virtual_rules", f"from {ROUTE} table 100 preference 1000")),
          is_whole=_has(ROUTE, "ip", "rule")),
    fault("nftables", "another program removes all nftables rules; `use_vmac`",
          lambda s: s.run("d1", "nft", "flush", "ruleset"), Needs(instance="use_vmac"),
          is_whole=_has("table", "nft", "list", "tables")),
    fault("overrun", "the address is removed while 6,000 other changes overrun netlink", overrun),
    guest("ipvs", "another program clears the IPVS table", lambda s: s.run("d1", "ipvsadm", "-C")),
    guest("kill-checkers", "`kill -9` of the master's health check process", lambda s: s.kill("d1", "checkers")),
    guest("stop-checkers", "`kill -STOP` of the master's health check process, then a real server fails",
          both(lambda s: s.suspend("d1", "checkers"), Stage.fail_server)),
    # Resources
    fault("full", "`/run`, `/tmp` and `/var/lib` are full on both; reload; the master loses power for 10 s",
          both(on_both(Stage.fill), on_both(Stage.reload), lambda s: s.wait(2), off(10))),
    fault("read-only", "the same file systems are read-only; reload; the master loses power for 10 s",
          both(on_both(Stage.read_only), on_both(Stage.reload), lambda s: s.wait(2), off(10))),
    fault("start-full", "the master is killed, and started again with full file systems",
          lambda s: s.restart("d1", 2, "full")),
    fault("start-read-only", "the master is killed, and started again with read-only file systems",
          lambda s: s.restart("d1", 2, "read-only")),
    fault("programs", "the daemon's program files are missing on both; the master loses power for 10 s",
          both(on_both(Stage.lose_programs), off(10))),
    fault("reloads", "a hundred reloads within two seconds", many_reloads),
    fault("half-file", "reload while only half of the configuration file is written", lambda s: s.reload_half("d1")),
    fault("files", "no free file descriptor on both; the master loses power for 10 s",
          both(on_both(Stage.exhaust_descriptors), off(10))),
    fault("memory", "no free memory on both; the master loses power for 10 s",
          both(on_both(Stage.exhaust_memory), off(10))),
    guest("busy", "four busy processes on the only processor, for 15 s", lambda s: s.occupy(15)),
    guest("clock-forward", "the clock is set forward by an hour", lambda s: s.step_clock(3600)),
    guest("clock-back", "the clock is set back by an hour", lambda s: s.step_clock(-3600)),
    # What hangs
    fault("check-script", "the master's tracked script hangs for 10 s",
          lasting(10, lambda s: s.hang(SCRIPT), lambda s: s.unhang(SCRIPT)),
          Needs(others=CHECK, instance=block("track_script", "check"))),
    fault("notify-script", "notify scripts hang; the master's cable is out for 5 s",
          both(lambda s: s.hang("notify"), away(5)), Needs(instance='notify "DIRECTORY/script notify"')),
    fault("script-disk", "the disk with the master's tracked script does not answer for 20 s",
          lasting(20, lambda s: s.silence("far/192.0.2.1", EXECUTION), Stage.answer),
          Needs(others=FAR_CHECK, instance=block("track_script", "check"))),
    fault("dump-disk", "the disk for dump files does not answer for 20 s; SIGUSR1 to the master",
          lasting(20, both(lambda s: s.silence(f"/proc/{s.daemons['d1'].pid}/root/tmp", OPENING),
                           lambda s: s.signal("d1", signal.SIGUSR1, "daemon")), Stage.answer)),
    fault("stop-and-reload", "`kill -STOP` of the master's VRRP process, then a reload with a first notify script",
          both(lambda s: s.suspend("d1", "vrrp"), lambda s: s.wait(1),
               lambda s: s.reload("d1", instance="notify_master /bin/true"))),
    fault("syslog", "syslog hangs; the master's cable is out for 5 s", both(hang_syslog, away(5)), Needs(syslog=True)),
    fault("mail", "the mail server hangs; the master's cable is out for 5 s", away(5), Needs(others=MAIL)),
    fault("resolver", "the name server hangs; reload with the name of a mail server",
          both(on_both(lambda s, name: s.reload(name, HOST_NAME)), lambda s: s.wait(5)), Needs(resolver="192.0.2.9")),
    # Network
    fault("loss-10", "10 % of the master's packets are lost for 20 s", bad_cable(20, loss=0.1)),
    fault("loss-30", "30 % of the master's packets are lost for 20 s", bad_cable(20, loss=0.3)),
    fault("loss-50", "50 % of the master's packets are lost for 20 s", bad_cable(20, loss=0.5)),
    fault("delay", "the master's packets take 0.1 s, for 20 s", bad_cable(20, delay=0.1)),
    fault("duplicates", "half of the master's packets arrive twice, for 20 s", bad_cable(20, duplicate=0.5)),
    fault("reordering", "half of the master's packets are overtaken, for 20 s", bad_cable(20, reorder=0.5)),
    fault("deaf", "the master receives nothing for 10 s", bad_cable(10, loss=1, directions="in")),
    fault("mute", "nothing that the master sends arrives for 10 s", bad_cable(10, loss=1, directions="out")),
    fault("intruder", "another machine has the virtual address by mistake for 3 s", lambda s: s.intrude(3)),
    fault("cut-off", "the master is cut off from backup and client for 10 s", lambda s: s.cut_off("d1", 10)),
    guest("pool", "the master is cut off from its real servers for 60 s; `track_virtual_servers`",
          lambda s: s.lose_servers("d1", 60), Needs(reference=True)),
    guest("pool-retries", "the same with `retry 3`",
          lambda s: s.lose_servers("d1", 60), Needs(reference=True, retries=3)),
    # Two faults at once
    fault("memory-and-kill", "no free memory for 10 s, and `kill -9` of the master's VRRP process",
          lasting(10, both(lambda s: s.exhaust_memory("d1"), kill_vrrp), lambda s: s.relieve("d1"))),
    fault("files-and-kill", "no free file descriptor for 10 s, and `kill -9` of the master's VRRP process",
          lasting(10, both(lambda s: s.exhaust_descriptors("d1"), kill_vrrp), lambda s: s.relieve("d1"))),
    fault("stop-and-flapping", "`kill -STOP` of the master's main process, and its cable is out ten times for 0.7 s",
          both(lambda s: s.suspend("d1", "daemon"), flap)),
    fault("stop-and-kill", "`kill -STOP` of the master's main process, and `kill -9` of its VRRP process",
          both(lambda s: s.suspend("d1", "daemon"), kill_vrrp)),
    fault("full-and-kill", "full file systems, and `kill -9` of the master's VRRP process",
          both(lambda s: s.fill("d1"), kill_vrrp)),
    fault("programs-and-kill", "the master's program files are missing for 10 s, and `kill -9` of its VRRP process",
          lasting(10, both(lambda s: s.lose_programs("d1"), kill_vrrp), lambda s: s.find_programs("d1"))),
    fault("kill-and-power", "`kill -9` of the backup's VRRP process, and the master loses power for 10 s",
          both(lambda s: s.kill("d2", "vrrp"), off(10))),
    fault("stop-and-carrier", "`kill -STOP` of the master's VRRP process, and its cable is out for 10 s",
          both(lambda s: s.suspend("d1", "vrrp"), away(10))),
)  # fmt: skip
BY_NAME = {known.name: known for known in FAULTS}

SUDDEN = (
    "kill-vrrp", "kill-backup", "stop-vrrp", "stop-backup", "stop-daemon", "vip", "mac", "overrun", "reloads",
)  # fmt: skip
"""Faults that need no time, so that another one can come before their effects are over."""


def pair(one: Fault, other: Fault) -> Fault:
    """Two faults at the same time. The first one must be sudden."""
    return Fault(
        name=f"{one.name}+{other.name}",
        text=f"{one.text}, and {other.text}",
        act=both(one.act, other.act),
        needs=other.needs,
        is_whole=other.is_whole,
    )


def random_pairs(count: int, seed: int) -> list[Fault]:
    others = [known for known in FAULTS if not known.in_guest and not known.ends_alone]
    every = [pair(BY_NAME[name], other) for name in SUDDEN for other in others if other.name != name]
    return random.Random(seed).sample(every, min(count, len(every)))
