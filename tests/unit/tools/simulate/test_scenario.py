from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.durations import parse_duration
from pyvrrp.model.tracked import Tracker
from pyvrrp.time_units import MILLISECOND, MINUTE, SECOND
from pyvrrp.tools.simulate.scenario import ScenarioError, parse, parse_share
from pyvrrp.tools.simulate.steps import (
    Crash,
    Heal,
    Kill,
    Link,
    Partition,
    Quality,
    Reload,
    RemoveAddress,
    SetClockRate,
    Stall,
    Start,
    Step,
    Stop,
    TimedStep,
    Track,
)

DIRECTORS = {"a": "a", "b": "b", "c": "c", "d1": "a"}


@pytest.mark.parametrize(
    ("text", "micros"),
    [
        ("10", 10 * SECOND),
        ("1.5s", 1_500_000),
        ("200ms", 200 * MILLISECOND),
        ("7us", 7),
        ("1h30m", 90 * MINUTE),
        ("0", 0),
    ],
)
def test_durations(text: str, micros: int) -> None:
    assert parse_duration(text) == micros


@pytest.mark.parametrize("text", ["", "s", "10x", "-1s", "1s-"])
def test_invalid_durations(text: str) -> None:
    with pytest.raises(ValueError, match="is not a duration"):
        parse_duration(text)


@pytest.mark.parametrize("text", ["9" * 310, "99999d", "1" + "0" * 5000 + "h"])
def test_a_duration_has_a_limit(text: str) -> None:
    with pytest.raises(ValueError, match="100 years at most"):
        parse_duration(text)


def test_shares() -> None:
    assert (parse_share("20%"), parse_share("0.2"), parse_share("0"), parse_share("100%")) == (
        200_000,
        200_000,
        0,
        1_000_000,
    )
    for text in ("120%", "x", "-1"):
        with pytest.raises(ScenarioError, match="is not a share"):
            parse_share(text)


STEPS: dict[str, Step] = {
    "crash a": Crash("a"),
    "start d1": Start("a"),
    "stop b": Stop("b"),
    "kill b": Kill("b"),
    "stall b 2s": Stall("b", 2 * SECOND),
    "partition a | b c": Partition((frozenset("a"), frozenset("bc"))),
    "partition a on eth0": Partition((frozenset("a"),), "eth0"),
    "heal": Heal(),
    "link a eth0 down": Link("a", "eth0", False),
    "loss 20%": Quality("loss", 200_000),
    "loss 100% a -> b": Quality("loss", 1_000_000, ("a", "b")),
    "delay 5ms": Quality("delay", 5 * MILLISECOND),
    "jitter 1ms b -> a": Quality("jitter", MILLISECOND, ("b", "a")),
    "duplicate 1%": Quality("duplicate", 10_000),
    "reorder 0.5": Quality("reorder", 500_000),
    "clock a +200ppm": SetClockRate("a", 200),
    "clock a -5": SetClockRate("a", -5),
    "script a chk fails": Track("a", Tracker.SCRIPT, "chk", False),
    "process a nginx ok": Track("a", Tracker.PROCESS, "nginx", True),
    "file a load -20": Track("a", Tracker.FILE, "load", -20),
    "bfd a s down": Track("a", Tracker.BFD, "s", False),
    "remove a 192.0.2.1": RemoveAddress("a", ip_address("192.0.2.1")),
    "reload a new.conf": Reload("a", "new.conf"),
}


@pytest.mark.parametrize(("text", "step"), STEPS.items())
def test_steps(text: str, step: Step) -> None:
    assert parse(f"at 3s {text}  # why not", "x", DIRECTORS) == [TimedStep(3 * SECOND, step)]


@pytest.mark.parametrize("step", STEPS.values(), ids=str)
def test_steps_written_as_text_are_read_back(step: Step) -> None:
    assert parse(f"at 1 {step}", "x", DIRECTORS)[0].step == step


def test_relative_times_and_sorting() -> None:
    steps = parse("\nat 10s heal\nat +5s crash a\n# nothing\nat 2s stop b\nat +1s heal\n", "x", DIRECTORS)
    assert [timed.at // SECOND for timed in steps] == [2, 3, 10, 15]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("crash a", "f:2: write a step as `at TIME STEP"),
        ("at 1s", "f:2: write a step as"),
        ("at 1s explode a", "f:2: 'explode' is not a step; steps are crash, start"),
        ("at 1s crash x", "f:2: no director is called 'x'; there are a, b, c"),
        ("at 1s crash", "f:2: write `crash DIRECTOR`"),
        ("at 1s link a eth0 sideways", "f:2: write `link DIRECTOR INTERFACE up|down`"),
        ("at 1s partition a | a", "f:2: write `partition"),
        ("at 1s partition | a", "f:2: write `partition"),
        ("at 1s loss 20% a b c", "f:2: write `loss SHARE"),
        ("at 1s clock a 900000", "f:2: a clock is at most"),
        ("at 1s heal now", "f:2: write `heal`"),
        ("at 1s remove a nowhere", "f:2: write `remove DIRECTOR ADDRESS`"),
    ],
)
def test_errors_have_the_line_number(line: str, message: str) -> None:
    with pytest.raises(ScenarioError) as caught:
        parse(f"\n{line}", "f", DIRECTORS)
    assert str(caught.value).startswith(message)
