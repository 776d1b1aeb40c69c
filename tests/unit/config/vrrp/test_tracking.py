from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.config import expand, load
from pyvrrp.config.interfaces import InterfaceUse
from pyvrrp.config.language.parser import parse
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.source import Line
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.loaded import Loaded
from pyvrrp.config.vrrp.tracking import Definition, definitions, read_tracked_interfaces
from pyvrrp.errors import ConfigProblem
from pyvrrp.kernel.config_files import Files
from pyvrrp.model.notify import Notify
from pyvrrp.model.scripts import Command, VrrpScript
from pyvrrp.model.tracked import InitFile, LinkBeat, LinkDelay, Tracked, TrackFile, TrackProcess
from pyvrrp.time_units import MILLISECOND, SECOND
from tests.unit.config.helpers.files import loaded, only, source


def read(*lines: str, own: str | None = "eth0") -> tuple[tuple[Tracked, ...], list[ConfigProblem]]:
    problems = Problems(source("\n".join(lines)))
    children = [Statement(None, text.split(), Line(0, at, 1, text, text)) for at, text in enumerate(lines, 1)]
    block = Statement(None, ["track_interface"], children[0].line, children=children)
    uses: list[InterfaceUse] = []
    tracked = read_tracked_interfaces(block, "V", own, problems, uses)
    assert {entry.name for entry in tracked} <= {use.name for use in uses}
    return tracked, problems.found


@pytest.mark.parametrize(
    ("line", "weight", "reverse"),
    [
        ("eth1", 0, False),
        ("eth1 weight 0", 0, False),
        ("eth1 weight 253", 253, False),
        ("eth1 weight -10 reverse", -10, True),
        ("eth1 weight 0 reverse", 0, True),
    ],
)
def test_valid_lines(line: str, weight: int, reverse: bool) -> None:
    assert read(line) == ((Tracked(name="eth1", weight=weight, reverse=reverse),), [])


@pytest.mark.parametrize(
    ("line", "weight"),
    [
        ("eth1 weight 300", 0),
        ("eth1 weight abc", 0),
        ("eth1 weight", None),
        ("eth1 weight 254", 253),
        ("eth1 weight -254", -253),
        ("eth1 reverse", None),
        ("eth1 weight 5 foo", 5),
    ],
)
def test_problems_of_lines(line: str, weight: int | None) -> None:
    """keepalived does not track the interface if there is another word than `weight`."""
    tracked, problems = read(line)
    assert [entry.weight for entry in tracked] == ([] if weight is None else [weight])
    assert only(problems).effect


@pytest.mark.parametrize("number", ["high", "0x5", "½", "reverse"])
@pytest.mark.parametrize(
    ("block", "inside", "track"),
    [
        ("vrrp_script", "script /bin/true", "track_script"),
        ("track_file", "file /f", "track_file"),
        ("vrrp_track_process", "process nginx", "track_process"),
        ("vrrp_track_unit", "unit nginx.service", "track_unit"),
        ("bfd_instance", "neighbor_ip 192.0.2.2", "track_bfd"),
    ],
)
def test_without_a_valid_weight_nothing_is_reversed(number: str, block: str, inside: str, track: str) -> None:
    """Otherwise weight 0 is reversed, and the instance is in FAULT while the tracker is up."""
    instance = "vrrp_instance V {{\ninterface eth0\nvirtual_router_id 5\n{} {{\n{}\n}}\n}}\n"
    for weight, line in ((f"weight {number} reverse", "t"), ("weight 0", f"t weight {number} reverse")):
        text = f"{block} t {{\n{inside}\n{weight}\n}}\n" + instance.format(track, line)
        (tracked,) = getattr(loaded(text).config.vrrp_instances[0], track)
        assert not tracked.reverse, text


def test_without_a_valid_weight_a_tracked_interface_is_not_reversed() -> None:
    assert read("eth1 weight high reverse")[0] == (Tracked(name="eth1"),)
    assert read("eth1 weight 300 reverse")[0] == (Tracked(name="eth1"),)
    assert read("eth1 weight 5x reverse")[0] == (Tracked(name="eth1", weight=5, reverse=True),)


def test_the_interface_of_the_instance_and_repeated_lines_are_ignored() -> None:
    tracked, problems = read("eth0", "eth1", "eth1 weight 5")
    assert tracked == (Tracked(name="eth1"),)
    assert [problem.span.line for problem in problems] == [1, 3]
    assert read("eth0", own=None)[0] == (Tracked(name="eth0"),)


def test_the_first_definition_of_a_name_is_used() -> None:
    text = "vrrp_script a {\n}\nvrrp_track_file f {\n}\nvrrp_script a {\n}\ntrack_file g {\n}\nbfd_instance b {\n}\n"
    expanded = source(text)
    made = {"track_files": [TrackFile(name="g", file="/g", weight=7), TrackFile(name="g", file="/h", weight=8)]}
    found = definitions(parse(expanded, Problems(expanded)), made)
    assert {block: names for block, names in found.items() if names} == {
        "vrrp_script": {"a": Definition(0, usable=False)},
        "track_file": {"f": Definition(1, usable=False), "g": Definition(3, weight=7)},
        "bfd_instance": {"b": Definition(4, usable=False)},
    }


def test_text_after_a_weight_is_reported_and_the_weight_is_used() -> None:
    (tracked,), (problem,) = read("eth1 weight -20;")
    assert (tracked.weight, problem.effect) == (-20, "-20 is used")


# ---- Blocks for tracked files, processes and links.

TRACKING_INSTANCE = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 1\n%s\nvirtual_ipaddress {\n10.0.0.1\n}\n}\n"


@pytest.mark.parametrize(
    ("inside", "changes"),
    [
        ("", {}),
        ("weight 5 reverse", {"weight": 5, "reverse": True}),
        ("weight 5\nweight 6", {"weight": 5}),
        ("weight 1\nweight 6", {"weight": 6}),
        ("init_file", {"init_file": InitFile()}),
        ("init_file 7 overwrite", {"init_file": InitFile(value=7, overwrite=True)}),
        ("init_file overwrite", {"init_file": InitFile(overwrite=True)}),
        ("init_file 999", {"init_file": InitFile(value=999)}),
    ],
)
def test_track_file(inside: str, changes: dict[str, Any]) -> None:
    found = loaded(f"track_file f {{\nfile /x\n{inside}\n}}\n").config.track_files
    assert found == (TrackFile(name="f", file="/x", **changes),)


@pytest.mark.parametrize(
    ("inside", "changes"),
    [
        ("process a", {}),
        ("process a b c", {"process": ("a", "b", "c")}),
        ("process a\nparam_match", {"param_match": "exact"}),
        ("process a\nparam_match partial", {"param_match": "partial"}),
        ("process a\nparam_match foo", {}),
        ("process a\nquorum 2\nquorum_max 3", {"quorum": 2, "quorum_max": 3}),
        ("process a\nquorum 2\nquorum_max 1", {"quorum": 2}),
        ("process a\nquorum_max 0", {"quorum_max": 0}),
        ("process a\ndelay 2", {"fork_delay": 2 * SECOND, "terminate_delay": 2 * SECOND}),
        ("process a\ndelay 2\nfork_delay 1", {"fork_delay": SECOND, "terminate_delay": 2 * SECOND}),
        ("process a\nfull_command", {"full_command": True}),
    ],
)
def test_track_process(inside: str, changes: dict[str, Any]) -> None:
    found = loaded(f"vrrp_track_process p {{\n{inside}\n}}\n").config.track_processes
    assert found == (TrackProcess(**({"name": "p", "process": ("a",)} | changes)),)


def test_links() -> None:
    text = "linkbeat_interfaces {\neth0\neth1 MII\neth2 FOO\n}\n"
    assert loaded(text).config.linkbeat_interfaces == (
        LinkBeat(interface="eth0"),
        LinkBeat(interface="eth1", method="MII"),
        LinkBeat(interface="eth2"),
    )


@pytest.mark.parametrize(
    ("line", "options", "delay"),
    [
        ("eth1 1.5 0.5", "", LinkDelay(interface="eth1", down=1500 * MILLISECOND, up=500 * MILLISECOND)),
        ("eth1 200", "", LinkDelay(interface="eth1", down=200 * SECOND)),
        ("eth1", "", LinkDelay(interface="eth1", down=0)),
        ("eth1 x", "", None),
        ("eth0 1 200", "", LinkDelay(interface="eth0", down=SECOND, up=200 * SECOND)),
        ("eth0 5 1", "down_timer_adverts 7", LinkDelay(interface="eth0", down=5 * SECOND, up=SECOND)),
        ("eth0 5 1", "down_timer_adverts 1", LinkDelay(interface="eth0", down=0, up=SECOND)),
    ],
)
def test_link_delays_are_limited(line: str, options: str, delay: LinkDelay | None) -> None:
    found = loaded(f"interface_up_down_delays {{\n{line}\n}}\n" + TRACKING_INSTANCE % options)
    assert found.config.interface_up_down_delays == (() if delay is None else (delay,))


@pytest.mark.parametrize(
    ("inside", "suggestion"),
    [
        ("process /usr/sbin/nginx", "write `process nginx`"),
        ("process nginx", None),
        ("process /usr/sbin/nginx\nfull_command", None),
        ("process /usr/sbin/nginx -g x", None),
        # Longer than the kernel's name: the command line is read.
        ("process /usr/sbin/haproxy", "write `process haproxy`, or add `param_match initial`"),
        ("process /usr/sbin/haproxy\nparam_match initial", None),
        ("process /usr/sbin/haproxy\nfull_command", None),
    ],
)
def test_a_process_name_has_no_path(inside: str, suggestion: str | None) -> None:
    problems = loaded(f"vrrp_track_process p {{\n{inside}\n}}\n").problems
    assert [problem.suggestion for problem in problems] == ([] if suggestion is None else [suggestion])


@pytest.mark.parametrize(
    ("written", "unit", "suggestion"),
    [
        ("nginx", "nginx.service", None),
        ("nginx.service", "nginx.service", None),
        ("php8.2-fpm", "php8.2-fpm.service", None),
        ("libvirtd.socket", "libvirtd.socket", None),
        ("getty@tty1", "getty@tty1.service", None),
        ("/srv/data-1/", r"srv-data\x2d1.mount", None),
        ("/dev/sda", "dev-sda.device", None),
        ("/", "-.mount", None),
        ("/lib/systemd/system/a.timer", "lib-systemd-system-a.timer.mount", "write `unit a.timer`"),
        ("nginx,", "nginx\\x2c.service", "write `unit nginx`"),
        ("nginx.servce", "nginx.servce.service", "did you mean `unit nginx.service`?"),
        ("backup.Timer", "backup.Timer.service", "did you mean `unit backup.timer`?"),
        ("foo@.service", "foo@.service", "write `unit foo@INSTANCE.service`"),
        ("foo@", "foo@.service", "write `unit foo@INSTANCE.service`"),
    ],
)
def test_the_name_of_a_unit_is_completed_like_an_argument_of_systemctl(
    written: str, unit: str, suggestion: str | None
) -> None:
    found = loaded(
        f"vrrp_track_unit u {{\nunit {written}\n}}\nvrrp_instance V {{\ninterface eth0\nvirtual_router_id 5\n}}\n"
    )
    assert [entry.unit for entry in found.config.track_units] == [unit]
    suggestions = [problem.suggestion for problem in found.problems if problem.span.line == 2]
    assert suggestions == ([] if suggestion is None else [suggestion])


# ---- The keywords vrrp_script, track_script and notify.

SCRIPTS = """
vrrp_script full {
    script "/x/chk 'a b' c"
    interval 2
    timeout 3
    weight -20
    rise 2
    fall 3
    user nobody daemon
    init_fail
}
vrrp_script plain {
    script /x/plain
}
vrrp_script turned {
    script /x/turned
    weight 7 reverse
}
vrrp_script unused {
    script /x/unused
}
"""
INSTANCE = """
vrrp_instance %s {
    interface eth0
    virtual_router_id %d
    %s
    virtual_ipaddress {
        10.0.0.%d
    }
}
"""


def loaded_file(tmp_path: Path, text: str) -> Loaded:
    path = tmp_path / "k.conf"
    path.write_text(text)
    return load(expand(str(path), Files(), "host", {}))


def test_all_keywords_of_vrrp_script(tmp_path: Path) -> None:
    tracks = "track_script {\nfull\nplain\nturned\n}"
    config = loaded_file(tmp_path, SCRIPTS + INSTANCE % ("V", 1, tracks, 1)).config
    assert config.vrrp_scripts == (
        VrrpScript(
            name="full",
            script=Command(("/x/chk", "a b", "c"), "nobody", "daemon"),
            interval=2 * SECOND,
            timeout=3 * SECOND,
            weight=-20,
            rise=2,
            fall=3,
            init_fail=True,
        ),
        VrrpScript(name="plain", script=Command(("/x/plain",))),
        VrrpScript(name="turned", script=Command(("/x/turned",)), weight=7, reverse=True),
    ), "the unused one is left out"
    assert config.vrrp_instances[0].track_script == (
        Tracked(name="full", weight=-20),
        Tracked(name="plain"),
        Tracked(name="turned", weight=7, reverse=True),
    )


def test_the_weight_in_the_instance_overrides_the_default(tmp_path: Path) -> None:
    tracks = "track_script {\nfull weight 5\nplain weight 9 reverse\nturned weight 3 noreverse\nnosuch\n}"
    found = loaded_file(tmp_path, SCRIPTS + INSTANCE % ("V", 1, tracks, 1))
    assert found.config.vrrp_instances[0].track_script == (
        Tracked(name="full", weight=5),
        Tracked(name="plain", weight=9, reverse=True),
        Tracked(name="turned", weight=3),
    )
    assert [problem.message for problem in found.problems if "nosuch" in problem.message] == [
        "vrrp_script nosuch does not exist"
    ]


def test_another_weight_does_not_change_whether_it_is_reversed(tmp_path: Path) -> None:
    """keepalived 2.2.7 prints `turned weight 3 reverse` in keepalived.data."""
    found = loaded_file(tmp_path, SCRIPTS + INSTANCE % ("V", 1, "track_script {\nturned weight 3\n}", 1))
    assert found.config.vrrp_instances[0].track_script == (Tracked(name="turned", weight=3, reverse=True),)


def test_a_script_that_is_defined_later_is_not_tracked(tmp_path: Path) -> None:
    config = loaded_file(tmp_path, INSTANCE % ("V", 1, "track_script {\nplain\n}", 1) + SCRIPTS).config
    assert config.vrrp_instances[0].track_script == ()
    assert config.vrrp_scripts == ()


def test_members_track_the_scripts_of_the_group(tmp_path: Path) -> None:
    members = INSTANCE % ("V", 1, "track_script {\nplain\n}", 1) + INSTANCE % ("W", 2, "", 2)
    group = """
vrrp_sync_group G {
    group {
        V
        W
    }
    track_script {
        full
        plain weight 4
    }
    track_interface {
        eth0
        eth1
    }
    notify /x/group
}
"""
    config = loaded_file(tmp_path, SCRIPTS + members + group).config
    both = (Tracked(name="full", weight=-20), Tracked(name="plain", weight=4))
    for instance in config.vrrp_instances:
        assert sorted(instance.track_script, key=lambda one: one.name) == sorted(both, key=lambda one: one.name)
        assert [entry.name for entry in instance.track_interface] == ["eth1"]
    assert config.vrrp_sync_groups[0].notify == Notify(notify=Command(("/x/group",)))


def test_notify(tmp_path: Path) -> None:
    words = 'notify_master "/x/up a" nobody\nnotify_master /x/other\nnotify_deleted\nnotify /x/all'
    config = loaded_file(tmp_path, INSTANCE % ("V", 1, words, 1)).config
    assert config.vrrp_instances[0].notify == Notify(
        notify_master=Command(("/x/up", "a"), "nobody"), notify=Command(("/x/all",)), reports_deleted=True
    )


def test_refused_commands_are_removed(tmp_path: Path) -> None:
    tracks = "track_script {\nfull\nplain\n}\nnotify_master /x/up\nnotify_backup /x/down"
    reading = loaded_file(tmp_path, SCRIPTS + INSTANCE % ("V", 1, tracks, 1))
    assert {use.user for use in reading.scripts} >= {"script of full", "notify_master of V"}
    refused = {use.command for use in reading.scripts if use.user in ("script of full", "notify_master of V")}
    config = reading.without_commands(refused).config
    assert [script.name for script in config.vrrp_scripts] == ["plain"]
    instance = config.vrrp_instances[0]
    assert [track.name for track in instance.track_script] == ["plain"]
    assert instance.notify == Notify(notify_backup=Command(("/x/down",)))
    assert replace(Loaded(config), scripts=()).config == config


def test_weights_out_of_range(tmp_path: Path) -> None:
    """As in keepalived: that of a vrrp_script is used, that of a line is not."""
    scripts = "vrrp_script a {\nscript /x/a\nweight 300\n}\nvrrp_script b {\nscript /x/b\nweight 7\n}\n"
    found = loaded_file(tmp_path, scripts + INSTANCE % ("V", 1, "track_script {\na\nb weight -300\n}", 1))
    assert found.config.vrrp_instances[0].track_script == (Tracked(name="a", weight=300), Tracked(name="b", weight=7))
    effects = [problem.effect for problem in found.problems if "out of range" in problem.message]
    assert effects == ["300 is used", "7 is used"]
