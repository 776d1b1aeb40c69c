"""One of two simulated directors reloads a changed file. If both then have a VIP, `reload --plan` must have warned.

The keywords come from the schema, so a new one is tested without an entry here.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from ipaddress import ip_address
from itertools import permutations, product

import pytest

from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.model.config import Config
from pyvrrp.observe.others import OtherDirector
from pyvrrp.reload_plan.changes import compare
from pyvrrp.reload_plan.plan import SAFE_ORDER, with_effects
from pyvrrp.time_units import SECOND
from pyvrrp.tools.simulate.steps import Reload
from pyvrrp.tools.simulate.topology import Topology
from pyvrrp.tools.simulate.world import World
from tests.unit.config.helpers import keyword_samples
from tests.unit.config.helpers.files import loaded
from tests.unit.config.helpers.keyword_table import known
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS

NUMBERS = {"master": 2, "backup": 3}
"""In the files, `ME` is the number of this director, and `PEER` that of the other one."""


def block(name: str, *lines: str) -> str:
    """The comment marks the place for one more line."""
    return "\n".join((f"{name} {{", *lines, f"# {name.split(maxsplit=1)[0]}.", "}\n"))


def instance(*lines: str, name: str = "V", vrid: int = 5, vips: tuple[str, ...] = ("10.0.0.1",)) -> str:
    first = ("interface eth0", f"virtual_router_id {vrid}", "priority 10PEER", block("virtual_ipaddress", *vips))
    return block(f"vrrp_instance {name}", *first, *lines)


def signed(*lines: str, keys: str = "1", active: int = 1) -> str:
    return block("auth_hmac", *(f"key {key} {32 * key}" for key in keys), f"active_key {active}", *lines)


def unicast(options: str = "") -> str:
    return block("unicast_peer", f"10.0.0.PEER {options}")


SITES = {
    "version 2": instance(),
    "password": instance(block("authentication", "auth_type PASS", "auth_pass first")),
    "signed": instance("version 3", signed()),
    "unicast": instance("version 3", unicast()),
    "checked unicast": instance(unicast("min_ttl 255"), "check_unicast_src"),
    "IPv6": instance(vips=("fe80::1",)),
    "IPv6 unicast": instance(block("unicast_peer", "fe80::PEER"), signed(), vips=("fe80::1",)),
}
BLOCKS = ("global_defs", "vrrp_instance", "vrrp_instance/authentication", "vrrp_instance/auth_hmac")
KEYWORDS = {place: row for place, row in known().items() if place[0] in BLOCKS}
MORE_VALUES = {
    "priority": ["255"],
    "advert_int": ["0.2"],
    "down_timer_adverts": ["1"],
    "old_unicast_checksum": [""],
    "mcast_dst_ip": ["ff02::99"],
    "unicast_src_ip": ["fe80::8"],
    "mode": ["receive-only"],
}
SPLITTING = {
    *("interface", "virtual_router_id", "version", "advert_int", "mcast_dst_ip", "v3_checksum_as_v2"),
    *("mcast_src_ip", "unicast_src_ip", "unicast_peer", "unicast_ttl"),
    *("authentication", "auth_type", "auth_pass", "auth_hmac", "active_key", "mode"),
    *("vrrp_version", "vrrp_mcast_group4", "vrrp_mcast_group6"),
    *("strict_mode", "vrrp_strict"),  # they turn the password off
    "unicast_fault_no_peer",  # its sample has a source address
}
"""The simulation must find a split brain for these keywords, and for no others."""


@cache
def config(text: str, director: str) -> Config:
    number = NUMBERS[director]
    return loaded(text.replace("ME", str(number)).replace("PEER", str(5 - number))).config


def network(changed: str) -> Topology:
    """Each interface is in a network of its own. The director that reloads has a second address."""
    topology = Topology()
    for (name, number), segment in product(NUMBERS.items(), (0, 7)):
        hosts = (number, 8) if name == changed else (number,)
        prefixes = (f"10.0.{segment}.", f"fe80::{segment}:")
        addresses = tuple(ip_address(f"{prefix}{host}") for prefix in prefixes for host in hosts)
        port = name, f"eth{segment}"
        topology.segments[port] = port[1]
        topology.facts[port] = InterfaceFacts(2 + segment, True, bytes((2, 0, 0, 0, segment, number)), addresses)
    return topology


def has_two_masters(world: World) -> bool:
    first, second = ({vip.address for vip in director.held} for director in world.directors.values())
    states = [{name for name, seen in each.views.items() if seen.is_master} for each in world.directors.values()]
    return bool(first & second or states[0] & states[1])


def play(old: str, new: str, changed: str, other: str = "", *, is_connected: bool = True) -> tuple[bool, str]:
    """Return whether the reload causes a split brain, and the warning of the plan. `other`: the peer's file."""
    configs = {name: config(old if name == changed else other or old, name) for name in NUMBERS}
    after = config(new, changed)
    world = World(configs, topology=network(changed), reload=lambda *_: after)
    world.run(settling_time(configs[changed]))
    if has_two_masters(world):
        return False, ""  # the old files did not work together either
    router = world.directors[changed].router
    assert router is not None
    addresses = (f"{prefix}{5 - NUMBERS[changed]}" for prefix in ("10.0.0.", "fe80::"))
    others = tuple(OtherDirector(address=address, is_there=is_connected, since=0) for address in addresses)
    status = replace(EXAMPLE_STATUS, vrrp=router.snapshot(), other_directors=others)
    effects = [change.effect or "" for change in with_effects(compare(configs[changed], after)[0], status)]
    warning = "\n".join(effect for effect in effects if SAFE_ORDER in effect)
    world.take(Reload(changed, "new"))
    end = world.now + max(settling_time(configs[changed]), settling_time(after))
    for at in range(world.now + SECOND // 10, end, SECOND):
        world.run(at)
        if has_two_masters(world):
            return True, warning
    return False, warning


def settling_time(of: Config) -> int:
    takeover = max((each.longest_takeover for each in of.vrrp_instances), default=0)
    return takeover + of.global_defs.vrrp_startup_delay + 2 * SECOND


def edits(path: str, word: str) -> Iterator[tuple[str, str]]:
    """Old and new files: each site gets the keyword. If a difference in it matters, each also loses it."""
    sample = keyword_samples.text(path, KEYWORDS[path, word])
    if word != "unicast_peer":
        sample = sample.replace("unicast_peer {\n10.0.0.7\n}\n", "")
    lines = [sample, *(f"{word} {value}" for value in MORE_VALUES.get(word, ()))]
    for site, line in product(SITES.values(), lines):
        old = block("global_defs") + (keyword_samples.OTHERS if word.startswith("track_") else "") + site
        new = old.replace(f"# {path.rpartition('/')[2]}.", line)
        before, after = config(old, "master"), config(new, "master")
        if before.vrrp_instances != after.vrrp_instances or (before != after and site == SITES["version 2"]):
            yield old, new
            if word in SPLITTING:
                yield new, old


@pytest.mark.slow
@pytest.mark.parametrize(("path", "word"), list(KEYWORDS))
def test_the_plan_warns_of_each_keyword_that_causes_a_split_brain(path: str, word: str) -> None:
    has_split = False
    for (old, new), changed in product(edits(path, word), NUMBERS):
        is_split, warning = play(old, new, changed)
        has_split |= is_split
        assert warning or not is_split, f"no warning on the {changed}:\n{old}\n{new}"
        if not is_split and word not in (*SPLITTING, "old_unicast_checksum"):  # it depends on the other file
            assert not warning or "if " in warning, f"a false alarm on the {changed}:\n{old}\n{new}"
    assert has_split == (word in SPLITTING)


BOTH = ("10.0.0.1", "10.0.0.9")
EXCLUDED = block("virtual_ipaddress_excluded", "2001:db8::9")
MODES = [instance(), *(instance(signed(f"mode {mode}")) for mode in ("receive-only", "permissive", "enforce"))]
KEYS = [instance(signed(keys=keys, active=active)) for keys, active in (("1", 1), ("12", 1), ("12", 2), ("2", 2))]
UNSAFE = {
    "another VIP": (instance(), instance(vips=BOTH[1:])),
    "another name and id": (instance(), instance(name="W", vrid=6)),
    "another name and password, on a VMAC": (SITES["password"], instance("use_vmac", name="W")),
    "a VIP moves to a new instance": (instance(vips=BOTH), instance() + instance(name="W", vrid=6, vips=BOTH[1:])),
    "an excluded VIP moves": (instance(EXCLUDED), instance() + instance(name="W", vips=("fe80::1", "2001:db8::9"))),
    "another value of a key": (KEYS[0], KEYS[0].replace(32 * "1", 32 * "x")),
    "another peer": (instance(unicast()), instance(block("unicast_peer", "10.0.0.7"))),
    "max_ttl": (instance(unicast()), instance(unicast("max_ttl 9"))),
}
SAFE = {
    "one more key": (KEYS[0], KEYS[1]),
    "signatures are only received": (MODES[0], MODES[1]),
    "one more VIP": (instance(), instance(vips=BOTH)),
    "one VIP less": (instance(vips=BOTH), instance()),
    "an excluded VIP": (instance(), instance(EXCLUDED)),
    "a new instance": (instance(), instance() + instance(name="W", vrid=6, vips=BOTH[1:])),
    "another name": (instance(), instance(name="W")),
    "advert_int in version 3": (instance("version 3"), instance("version 3", "advert_int 9")),
    "down_timer_adverts": (instance(), instance("down_timer_adverts 15")),
    "a checksum of version 3 in version 2": (instance(), instance("v3_checksum_as_v2")),
    "one more peer": (instance(unicast()), instance(unicast("\n10.0.0.7"))),
    "the present unicast source": (instance(unicast()), instance(unicast(), "unicast_src_ip 10.0.0.ME")),
    "another multicast source": (instance(), instance("mcast_src_ip 10.0.0.8")),
    "the same link-local VIP in another network": (
        SITES["IPv6"],
        SITES["IPv6"] + instance(name="W", vrid=6, vips=("fe80::1",)).replace("eth0", "eth7"),
    ),
}


@pytest.mark.parametrize("name", UNSAFE)
def test_the_plan_warns_of_an_edit_that_adds_no_keyword(name: str) -> None:
    splits, warnings = zip(*(play(*UNSAFE[name], changed) for changed in NUMBERS), strict=True)
    assert any(splits)
    assert all(warnings)


@pytest.mark.parametrize("name", SAFE)
def test_a_safe_change_gets_no_warning(name: str) -> None:
    for changed in ["master"] if "link-local" in name else NUMBERS:  # `has_two_masters` ignores the network of a VIP
        assert play(*SAFE[name], changed) == (False, "")


@pytest.mark.slow
@pytest.mark.parametrize("steps", [MODES, KEYS], ids=["modes", "keys"])
def test_a_gradual_change_of_signatures(steps: list[str]) -> None:
    """The other director may be at any step."""
    for (old, new), other, changed in product(permutations(range(4), 2), range(4), NUMBERS):
        is_split, warning = play(steps[old], steps[new], changed, steps[other])
        assert warning or not is_split, (old, new, other, changed)
        if abs(new - old) == 1 and other in (old, new):
            assert not is_split
            assert not warning or warning.startswith("this step is safe if all directors")


@pytest.mark.parametrize(
    ("old", "new", "other"),
    [
        (
            instance(unicast()),
            instance(unicast(), "check_unicast_src"),
            instance(unicast(), "unicast_src_ip 10.0.7.ME"),
        ),
        (instance(), *2 * [instance("priority 255", "owner_ignore_adverts")]),
        tuple(
            instance("version 3", unicast(), line)
            for line in ("", "old_unicast_checksum", "old_unicast_checksum never")
        ),
    ],
    ids=["an unlisted source", "a second address owner", "the old checksum"],
)
def test_the_plan_warns_of_a_split_brain_that_depends_on_the_other_file(old: str, new: str, other: str) -> None:
    is_split, warning = play(old, new, "backup", other)
    assert is_split
    assert warning


@pytest.mark.parametrize("changed", NUMBERS)
def test_an_unknown_director_may_run_an_old_keepalived(changed: str) -> None:
    def warning(old: str, new: str) -> str:
        return play(old, new, changed, is_connected=False)[1]

    for old, new in permutations((instance(), instance(vips=BOTH), instance(vips=2 * BOTH)), 2):
        assert warning(old, new).startswith("if another director runs keepalived before 2.3.3, more than one is MASTER")
    assert not warning(instance(vips=BOTH), instance(vips=BOTH[::-1]))
    assert not warning(instance(), instance(EXCLUDED))
    assert not warning(instance(signed()), instance(signed(), vips=BOTH))
