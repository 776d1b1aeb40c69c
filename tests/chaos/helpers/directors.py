"""Three directors on two segments, for random sequences.

After each burst of steps, every virtual address, route, rule and virtual MAC device must be on the master and nowhere
else, the best director must be master, and `pyvrrp show` must say what the kernel has. `model.py` knows the best.
"""

from __future__ import annotations

import contextlib
import os
import resource
import shutil
import signal
import tempfile
import time
from collections.abc import Iterable, Iterator
from itertools import count
from pathlib import Path
from random import Random

from examples.lab.tracebacks import find_tracebacks
from pyvrrp.observe.control import ControlError
from pyvrrp.observe.events import find_events
from tests.chaos.helpers.director import LIMIT, ChaosDirector
from tests.chaos.helpers.model import DIRECTORS, SEGMENTS, Model
from tests.chaos.helpers.sequences import System
from tests.topology.helpers.net import Host, Net
from tests.topology.helpers.silent_disk import OPENING, silent
from tests.waiting import stretched

CALM = 2
"""So many times in a row it must be so."""
UNUSABLE = 0x08 | 0x40
"""Flags of an IPv6 address that failed, or awaits, duplicate address detection."""
CHANGES = "reload|reload|signal|restart|midway|bounce"
"""How a director gets a changed file. `midway`: between the last reload of a program and the start of the next one."""
STEPS = f"""
3 kill D supervisor|vrrp|vrrp
1 crash D
2 suspend D supervisor|vrrp|everything
2 continue D
2 stop D
5 start D
3 restart D
2 set V interface eth0|eth1 {CHANGES}
1 set V family 4|6 {CHANGES}
1 set V mode preempt|nopreempt|delay {CHANGES}
2 set V addresses 1|2|3 {CHANGES}
1 set V route 0|1 {CHANGES}
1 set V rule 0|1 {CHANGES}
2 set V vmac 0|1 {CHANGES}
1 set V unicast 0|1 {CHANGES}
2 set V keep_connections 0|1|1 {CHANGES}
1 set V track nothing|script|weight|file|interface {CHANGES}
3 set V grouped 0|1 {CHANGES}
3 exchange V V vrid|vrid|number|device|interface {CHANGES}
3 priority D V 60|90|120|150|180|210 {CHANGES}
2 remove D V {CHANGES}
2 add D V {CHANGES}
2 rename D V a|b|c {CHANGES}
2 spoil D reload|signal|restart
3 failover D V
2 resume D V
4 link D eth0|eth1 down|renamed|deleted|unplugged|naked
5 link D eth0|eth1 up
1 cards D
3 cut D D eth0|eth1
3 heal
3 lose D V address|address|route|rule|device
2 gain D V
1 flush D eth0|eth1
2 script D fails|succeeds
2 file D 0|40|-40|300
3 silence D scripts|events
2 starve D supervisor|vrrp
2 provide D
"""
"""Weight and words of each step. D is a director, V a virtual router."""
_TABLE = [line.split(maxsplit=1) for line in STEPS.strip().splitlines()]


def make() -> Cluster:
    return Cluster()


class Cluster(System):
    """The system: see `sequences.System`."""

    def __init__(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="chaos-"))
        self.model = Model()
        self.net = Net()
        self.cuts: set[tuple[str, str, str]] = set()
        for segment in range(len(SEGMENTS)):
            self.net.add_bridge(f"br{segment}")
        self.directors = {name: ChaosDirector(name, self) for name in DIRECTORS}
        for director in self.directors.values():
            director.set_number(0)

    def close(self) -> None:
        for director in self.directors.values():
            director.silence.close()
            director.host.kill_all()
            if director.daemon is not None:
                director.daemon.process.wait()
        self.net.close()
        shutil.rmtree(self.directory)

    # Random steps.

    def prepare(self, random: Random) -> Iterator[str]:
        for name in self.model.routers:
            for line in STEPS.splitlines():
                if " set V " in line and random.random() < 0.4:
                    words = fill(line.split()[1:-1], random, [name])
                    yield " ".join([*words, "file"])
        yield from (f"start {name}" for name in DIRECTORS)

    def choose(self, random: Random) -> str:
        [[_, words]] = random.choices(_TABLE, [int(weight) for weight, _ in _TABLE])
        return " ".join(fill(words.split(), random, list(self.model.routers)))

    # Steps.

    def play(self, *words: str) -> None:
        getattr(self, f"do_{words[0]}")(*words[1:])

    def do_start(self, name: str) -> None:
        self.directors[name].start()

    def do_stop(self, name: str) -> None:
        self.directors[name].stop()

    def do_restart(self, name: str) -> None:
        self.directors[name].apply("restart")

    def do_kill(self, name: str, role: str) -> None:
        director = self.directors[name]
        director.may_end |= role == "supervisor"
        director.signal(role, signal.SIGKILL)

    def do_crash(self, name: str) -> None:
        """All processes die at the same moment: nothing is removed from the kernel."""
        director = self.directors[name]
        if director.runs:
            director.may_end = director.model.has_leftovers = True
            director.host.kill_all()

    def do_suspend(self, name: str, role: str) -> None:
        """With `everything`, as a virtual machine that is moved or saved."""
        director = self.directors[name]
        if role == "everything":
            director.suspended.update(director.host.signal_all(signal.SIGSTOP))
        elif (pid := director.signal(role, signal.SIGSTOP)) is not None:
            director.suspended.add(pid)

    def do_continue(self, name: str) -> None:
        director = self.directors[name]
        for pid in director.suspended.intersection(director.host.processes()):
            os.kill(pid, signal.SIGCONT)
        director.suspended.clear()

    def do_set(self, router: str, setting: str, value: str, how: str) -> None:
        self.model.set(router, setting, value)
        self.apply(how)

    def do_exchange(self, one: str, other: str, setting: str, how: str) -> None:
        first, second = self.model.routers[one], self.model.routers[other]
        values = getattr(first, setting), getattr(second, setting)
        setattr(second, setting, values[0])
        setattr(first, setting, values[1])
        for director in self.model.directors.values():
            director.is_unsure |= setting == "vrid"  # `failover` holds for a virtual router, or for its name
        self.apply(how)

    def do_priority(self, name: str, router: str, priority: str, how: str) -> None:
        self.model.directors[name].priorities[self.model.leader(router)] = int(priority)
        self.apply(how, name)

    def do_remove(self, name: str, router: str, how: str) -> None:
        """Remove the instance from the file of one director. It always keeps another one."""
        here = self.model.directors[name]
        if len(here.removed | {router}) < len(self.model.routers):
            here.removed.add(router)
            here.held.discard(router)
            self.apply(how, name)

    def do_add(self, name: str, router: str, how: str) -> None:
        self.model.directors[name].removed.discard(router)
        self.apply(how, name)

    def do_rename(self, name: str, router: str, suffix: str, how: str) -> None:
        self.model.directors[name].names[router] = router + suffix
        self.apply(how, name)

    def apply(self, how: str, *names: str) -> None:
        for name in names or DIRECTORS:
            self.directors[name].apply(how)

    def do_spoil(self, name: str, how: str) -> None:
        """The file is read while only half of it is written. A daemon could not start with it."""
        director = self.directors[name]
        if not director.listens:
            return
        text = director.text()
        path = self.directory / f"{name}.conf"
        path.write_text(text[: len(text) * 2 // 3])
        director.background(director.hang_up if how == "signal" else lambda: director.command(how))
        time.sleep(0.5)
        path.write_text(text)

    def do_failover(self, name: str, router: str) -> None:
        director, group = self.directors[name], self.model.group(router)
        if router not in director.model.removed:
            director.background(lambda: director.failover(self.model.command_name(name, router), group))

    def do_resume(self, name: str, router: str) -> None:
        director, group = self.directors[name], self.model.group(router)
        if router not in director.model.removed:
            director.background(lambda: director.resume(self.model.command_name(name, router), group))

    def do_link(self, name: str, device: str, state: str) -> None:
        self.directors[name].link(device, state)

    def do_cards(self, name: str) -> None:
        self.directors[name].exchange_cards()

    def do_cut(self, sender: str, receiver: str, device: str) -> None:
        """Nothing that the one sends reaches the other."""
        if sender != receiver:
            self.cuts.add((sender, receiver, device))
            self._filter()

    def do_heal(self) -> None:
        self.cuts.clear()
        self._filter()

    def _filter(self) -> None:
        rules = "".join(f'iifname "{one}-{on}" oifname "{two}-{on}" drop; ' for one, two, on in sorted(self.cuts))
        chain = f"chain forward {{ type filter hook forward priority 0; {rules}}}"
        self.net.switch.run("nft", f"table bridge cuts; delete table bridge cuts; table bridge cuts {{ {chain}; }}")

    def do_lose(self, name: str, router: str, what: str) -> None:
        """Another program removes something that the master has."""
        one, host = self.model.routers[router], self.directors[name].host
        family = "-6" if one.family == 6 else "-4"
        words = {
            "address": f"address delete {one.vips[0]}/{one.prefix} dev {one.place}",
            "route": f"route delete {one.route_text}",
            "rule": f"rule delete {one.rule_text}",
            "device": f"link delete {one.vmac_name}",
        }[what]
        host.run("ip", family, *words.split(), check=False)

    def do_gain(self, name: str, router: str) -> None:
        """Another program adds the virtual address."""
        one, director = self.model.routers[router], self.directors[name]
        if director.runs and router not in director.model.removed:
            director.host.run("ip", "address", "add", f"{one.vips[0]}/{one.prefix}", "dev", one.place, check=False)

    def do_flush(self, name: str, device: str) -> None:
        """Another program sets the addresses of an interface, and removes all others."""
        director = self.directors[name]
        if director.model.links[device] == "up":
            director.host.run_ip(f"address flush dev {device} scope global")
            director.add_own_addresses(device)

    def do_script(self, name: str, result: str) -> None:
        self.directors[name].set_script(result)

    def do_file(self, name: str, number: str) -> None:
        self.directors[name].set_number(int(number))

    def do_silence(self, name: str, what: str) -> None:
        """A disk does not answer: that with the tracked script and file, or that with the events of the daemon."""
        director = self.directors[name]
        with contextlib.suppress(ControlError):  # there are no events yet
            place = director.far if what == "scripts" else Path(find_events(netns=director.host.namespace))
            director.silence.enter_context(silent(place, OPENING))
            director.model.silent.add(what)
            director.model.is_unsure = True  # what commands have set is not saved

    def do_starve(self, name: str, role: str) -> None:
        """The process gets no new file descriptors. It could not start without them."""
        director = self.directors[name]
        if not director.listens or director.suspended or director.starved or director.daemon is None:
            return
        with contextlib.suppress(AssertionError, ControlError, ProcessLookupError):  # it may end at this moment
            if director.daemon.part("vrrp") and (pid := director.pid(role)) is not None:
                before = director.starved[pid] = resource.prlimit(pid, resource.RLIMIT_NOFILE)
                free = next(number for number in count() if not os.path.lexists(f"/proc/{pid}/fd/{number}"))
                resource.prlimit(pid, resource.RLIMIT_NOFILE, (free, before[1]))

    def do_provide(self, name: str) -> None:
        """The director gets back what `silence` and `starve` have taken."""
        director = self.directors[name]
        director.silence.close()
        director.model.silent.clear()
        for pid in director.starved.keys() & set(director.host.processes()):
            with contextlib.suppress(ProcessLookupError):
                resource.prlimit(pid, resource.RLIMIT_NOFILE, director.starved[pid])
        if director.starved:
            director.starved.clear()
            director.apply("reload")  # it may have missed a change of its file

    # Judgement.

    def judge(self) -> list[str]:
        is_known = not self.cuts and not any(
            member.suspended or member.starved or member.model.has_leftovers or self.model.needs_file(member.name)
            for member in self.directors.values()
        )
        for name in () if is_known else DIRECTORS:  # commands may wait for what steps have taken away
            self.do_continue(name)
            self.do_provide(name)
        for director in self.directors.values():
            for job in director.jobs:
                job.join(2 * LIMIT)
            director.jobs.clear()
            if not (director.runs or director.may_end) and director.daemon is not None:
                status = director.daemon.process.poll()
                return [f"{director.name}: the daemon has ended by itself with status {status}"]
        if is_known and not any(member.is_outdated for member in self.directors.values()) and (found := self.settle()):
            return [f"before the repair: {item}" for item in found]
        self.repair()
        return self.settle() or [
            f"{director.name}: {line}"
            for director in self.directors.values()
            if director.daemon is not None
            for line in find_tracebacks(director.daemon.whole_log())
        ]

    def repair(self) -> None:
        """Undo everything except changes of the configuration."""
        self.do_heal()
        for name, director in self.directors.items():
            self.do_provide(name)
            for device in SEGMENTS:
                director.link(device, "up")
            director.set_script("succeeds")
            director.set_number(0)
            director.start()
            if director.is_outdated:
                director.apply("reload")
        for name, director in self.directors.items():
            self.ask_what_is_held(director)
            for router in list(director.model.held):
                director.resume(self.model.command_name(name, router), self.model.group(router))

    def ask_what_is_held(self, director: ChaosDirector) -> None:
        """After a command without an answer, only the daemon knows whether it is in effect."""
        if not director.model.is_unsure or director.daemon is None or not director.runs:
            return
        names = {
            self.model.directors[director.name].names[router_name]: router_name for router_name in self.model.routers
        }
        with contextlib.suppress(AssertionError, ControlError):  # it may end at this moment
            found = director.daemon.part("vrrp")["instances"]
            held = {names[shown["name"]] for shown in found if shown["failover"] != "off" and shown["name"] in names}
            director.model.held = held

    def settle(self) -> list[str]:
        """Wait until everything is as the model says. Returns what is not."""
        began, good = time.monotonic(), 0
        while True:
            for director in self.directors.values():  # a daemon that was suspended may still read an old command
                self.ask_what_is_held(director)
            found = self.problems()
            good = 0 if found else good + 1
            if good == CALM:
                for director in self.directors.values():
                    director.model.is_unsure &= not director.runs
                return []
            took = time.monotonic() - began
            if found and took > LIMIT and took > stretched(LIMIT):
                return found
            time.sleep(0.5)

    def problems(self) -> list[str]:
        for name, director in self.directors.items():
            self.model.directors[name].runs = director.runs
        kernels = {name: seen(director.host) for name, director in self.directors.items()}
        found = list(self.model.problems(kernels))
        for name, director in self.directors.items() if not found else ():
            if director.daemon is not None and director.runs:
                try:
                    status = director.daemon.show()
                except (AssertionError, ControlError) as error:  # it may end at this moment
                    found.append(f"{name}: no status: {str(error)[:200]}")
                else:
                    found += self.model.wrong_claims(name, status, kernels[name])
        return found

    def describe(self) -> str:
        lines = [f"{len(self.cuts)} cuts: {self.cuts}"]
        for director in self.directors.values():
            lines += [f"--- {director.name}: {director.model}", director.text()]
            lines += [director.host.run("ip", *words.split()) for words in ("-o address", "route", "rule", "-6 rule")]
            lines += [director.daemon.describe()] if director.daemon is not None else []
        return "\n".join(lines)


def fill(words: Iterable[str], random: Random, routers: list[str]) -> Iterator[str]:
    """Choose a value for each word that stands for several."""
    for word in words:
        yield random.choice({"D": list(DIRECTORS), "V": routers}.get(word) or word.split("|"))


def seen(host: Host) -> set[str]:
    """What the kernel has, as the model names it: addresses, routes, rules and devices."""
    names = {link["index"]: link.get("ifname") for link in host.netlink.get_links()}
    found = {f"device {name}" for name in names.values()}
    for address in host.netlink.get_addr():
        if not address.get("flags") & UNUSABLE:
            found.add(f"address {address.get('address')} on {names.get(address['index'])}")
    for family in (2, 10):
        for route in host.netlink.get_routes(family=family, table=254):
            found.add(f"route {route.get('dst')}/{route['dst_len']}")
        for rule in host.netlink.get_rules(family=family):
            found.add(f"rule {rule.get('src')}/{rule['src_len']}")
    return found
