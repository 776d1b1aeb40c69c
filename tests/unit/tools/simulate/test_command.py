from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.tools.simulate.command import Options, simulate


def write(path: Path, priority: int, more: str = "", *, interface: str = "eth0") -> str:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(
        f"vrrp_script chk {{\nscript /bin/true\n}}\nvrrp_instance V {{\ninterface {interface}\nvirtual_router_id 51\n"
        f"priority {priority}\n{more}\nvirtual_ipaddress {{\n192.0.2.100/24\n}}\n}}\n"
    )
    return str(path)


@pytest.fixture
def files(tmp_path: Path) -> list[str]:
    track = "track_script {\nchk weight -2\n}"
    return [write(tmp_path / "a.conf", 150, track), write(tmp_path / "b.conf", 100, track)]


def test_two_files_without_options(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert simulate(Options(files=files)) == 0
    out = capsys.readouterr().out
    assert "* crash a" in out
    assert out.startswith("These directors work together: 192.0.2.100 had no master for 3.")
    assert "could not hear each other" in out.split("TIME")[0]
    assert max(map(len, out.splitlines())) <= 80


def test_a_takeover_is_no_time_with_two_masters(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert simulate(Options(files=files, steps=("10s crash a", "20s start a"))) == 0
    assert "both were master" not in capsys.readouterr().out


def test_the_start_and_a_reload_are_no_takeover(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert simulate(Options(files=files, steps=(f"10s reload a {files[0]}",), json_output=True)) == 0
    assert json.loads(capsys.readouterr().out)["services"][0]["takeovers"] == 0


@pytest.mark.parametrize(("name", "begin"), [("t.svg", "<svg"), ("t.html", "<!doctype html>")])
def test_json_and_timeline_file(
    files: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str], name: str, begin: str
) -> None:
    picture = tmp_path / name
    assert (
        simulate(Options(files=files, json_output=True, timeline=str(picture), steps=("10s stop a",), length="20s"))
        == 0
    )
    document = json.loads(capsys.readouterr().out)
    assert document["directors"] == ["a", "b"]
    assert document["services"][0]["spans"][-1]["holders"] == ["b"]
    assert picture.read_text().startswith(begin)
    assert "<svg" in picture.read_text()


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("t.png", "--timeline writes SVG or HTML, not PNG: use "),
        ("t.PDF", "not PDF"),
        ("no/t.svg", "No such file or directory"),
        (".", "Is a directory"),
    ],
)
def test_a_timeline_that_cannot_be_written(
    files: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str], name: str, message: str
) -> None:
    before = sorted(tmp_path.iterdir())
    assert simulate(Options(files=files, timeline=str(tmp_path / name), length="1s")) == 2
    assert message in capsys.readouterr().err
    assert sorted(tmp_path.iterdir()) == before


def test_exit_status_if_there_were_two_masters(
    files: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    lonely = write(tmp_path / "c.conf", 90, "authentication {\nauth_type PASS\nauth_pass x\n}")
    assert simulate(Options(files=[files[0], lonely], length="10s")) == 1
    out = capsys.readouterr().out
    assert out.startswith("WRONG: 192.0.2.100 had two masters for too long. The last lines say why.\n")
    assert "WRONG: a and c were both master" in out


def test_scenario_from_a_file(files: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    scenario = tmp_path / "s.txt"
    scenario.write_text("at 10s partition d1 | d2\nat 20s heal\n")
    assert simulate(Options(files=files, scenario=str(scenario))) == 0
    assert "partition a | b" in capsys.readouterr().out


def test_scenario_from_an_editor_of_windows(
    files: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    scenario = tmp_path / "s.txt"
    scenario.write_bytes("at 10s stop a\r\n".encode("utf-8-sig"))
    assert simulate(Options(files=files, scenario=str(scenario))) == 0
    assert "* stop a" in capsys.readouterr().out
    scenario.write_bytes("at 10s stop a\r\n".encode("utf-16"))
    assert simulate(Options(files=files, scenario=str(scenario))) == 2
    assert "it is saved as UTF-16" in capsys.readouterr().err


def test_an_empty_scenario_has_no_steps(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert simulate(Options(files=files, scenario="/dev/null")) == 0
    assert "*" not in capsys.readouterr().out


@pytest.mark.slow
def test_chaos_for_an_hour(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert simulate(Options(files=files, chaos=5, length="1h", loss="1%", clocks=("a=100ppm",))) == 0
    assert "rows left out" in capsys.readouterr().out


def test_fail_shows_the_master_after_a_script_fails(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert simulate(Options(files=files, fail="chk")) == 0
    out = capsys.readouterr().out
    assert out.startswith("script chk on a: a stays master, 148 is still more than the 100 of b\n")
    assert simulate(Options(files=files, fail="a:eth0", json_output=True)) == 0
    assert json.loads(capsys.readouterr().out)[0]["on"] == "a"


def test_directors_are_named_after_directories_if_all_files_have_one_name(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    files = [write(tmp_path / name / "keepalived.conf", 100) for name in ("north", "south")]
    assert simulate(Options(files=files, length="5s")) == 0
    assert "\nnorth, south for" in capsys.readouterr().out
    assert simulate(Options(files=[f"x={files[0]}", f"y={files[0]}"], length="5s")) == 0
    assert "\nx, y for" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("wishes", "message"),
    [
        ({"steps": ("10s explode a",)}, "'explode' is not a step"),
        ({"steps": ("10s link a eth7 down",)}, "a has no such interface; there are eth0"),
        ({"steps": ("10s partition a | b on lan",)}, "there is no such segment; there are eth0"),
        ({"steps": ("10s script a chkk fails",)}, "a tracks no such script; there are chk"),
        ({"steps": ("10s remove a 10.9.9.9",)}, "a has no such virtual address; there are 192.0.2.100"),
        ({"addresses": ("a:eth7=10.0.0.5",)}, "`a:eth7`: a has no such interface; there are eth0"),
        ({"segments": ("lan=a:eth7",)}, "`a:eth7`: a has no such interface; there are eth0"),
        ({"scenario": "/nonexistent"}, "/nonexistent: No such file"),
        ({"length": "x"}, "'x' is not a duration"),
        ({"fail": "x"}, "no tracker or interface is called 'x'"),
        ({"clocks": ("z=5",)}, "write --clock DIRECTOR=PPM"),
        ({"clocks": ("a=fast",)}, "'fast' is not a clock error in millionths"),
        ({"clocks": ("a=-1000000",)}, "a clock is at most 500000 ppm fast or slow"),
        ({"chaos": 1, "every": "0"}, "--every must be more than 0"),
        ({"addresses": ("a:eth0=nowhere",)}, "write --address"),
        ({"segments": ("lan=q",)}, "'q' is not DIRECTOR:INTERFACE"),
        ({"segments": ("q",)}, "'q' is not DIRECTOR:INTERFACE"),
    ],
)
def test_wrong_arguments_are_reported(
    files: list[str], wishes: dict[str, object], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert simulate(Options(files=files, **wishes)) == 2  # type: ignore[arg-type]
    assert message in capsys.readouterr().err


def test_files_without_instances_are_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    empty = tmp_path / "empty.conf"
    empty.write_text("global_defs {\n}\n")
    for file in (str(empty), str(tmp_path / "absent.conf")):
        assert simulate(Options(files=[file])) == 2
    assert "there is no vrrp_instance in it" in capsys.readouterr().err


def test_a_file_that_cannot_be_reached_is_no_violation(capsys: pytest.CaptureFixture[str]) -> None:
    assert simulate(Options(files=["x" * 300])) == 2
    assert "File name too long" in capsys.readouterr().err


def test_a_file_can_be_a_pipe(files: list[str]) -> None:
    reader, writer = os.pipe()
    os.write(writer, Path(files[1]).read_bytes())
    os.close(writer)
    try:
        assert simulate(Options(files=[files[0], f"/dev/fd/{reader}"])) == 0
    finally:
        os.close(reader)


def verdict(capsys: pytest.CaptureFixture[str], **options: Any) -> str:
    assert simulate(Options(**options)) == 0
    return " ".join(capsys.readouterr().out.partition("a, b for ")[0].split())


NOBODY = "Nobody has 192.0.2.100 at the end."
NO_FAILURE = "No failure was simulated, so this run does not test a failover."
ADD_ONE = "Add one with --at, or run without options to get the default failures."
TOO_SHORT = "The simulation ended before the last step: give --for a longer time."


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        (("10s crash a", "11s crash b"), NOBODY),
        (("10s stop b", "11s link a eth0 down"), NOBODY),
        (("30s crash a",), NOBODY),
        (("10s script a chk fails",), "a has 192.0.2.100 at the end, although its track_script chk is down."),
        ((), f"{NO_FAILURE} {ADD_ONE}"),
        (("1m crash a",), f"{NO_FAILURE} {TOO_SHORT}"),
        (("10s crash a", "1m crash b"), TOO_SHORT),
    ],
)
def test_runs_that_do_not_show_a_working_pair(
    files: list[str], capsys: pytest.CaptureFixture[str], steps: tuple[str, ...], expected: str
) -> None:
    assert verdict(capsys, files=files, steps=steps, length="30s") == expected


def test_chaos_that_ends_before_its_first_fault(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert verdict(capsys, files=files, chaos=1, every="10h", length="20s").startswith(NO_FAILURE)


@pytest.mark.parametrize(
    ("service", "steps", "is_broken"),
    [
        ("192.0.2.100 80", ("10s servers a down",), True),
        ("fwmark 1", ("10s servers a down",), True),
        ("192.0.2.200 80", ("10s servers a down",), False),
        ("192.0.2.100 80", ("10s servers b down",), False),
        ("192.0.2.100 80", ("10s servers a down", "20s servers a up"), False),
    ],
)
def test_a_master_without_its_real_servers(
    files: list[str], capsys: pytest.CaptureFixture[str], service: str, steps: tuple[str, ...], is_broken: bool
) -> None:
    for file in map(Path, files):
        file.write_text(file.read_text() + f"virtual_server {service} {{\nreal_server 10.0.0.1 80 {{\n}}\n}}\n")
    broken = "a has 192.0.2.100 at the end, although it cannot reach its real servers."
    assert verdict(capsys, files=files, steps=steps).startswith(broken if is_broken else "These directors work")


def test_an_address_that_a_reload_removes_is_not_missed(
    files: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    other = tmp_path / "other.conf"
    other.write_text(Path(files[0]).read_text().replace("192.0.2.100", "192.0.2.101"))
    steps = (f"1s reload a {other}", f"1s reload b {other}")
    assert verdict(capsys, files=files, steps=steps).startswith("These directors work together")


def test_takeovers_are_counted(files: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    simulate(Options(files=files, steps=("10s crash a", "20s start a"), json_output=True))
    assert json.loads(capsys.readouterr().out)["services"][0]["takeovers"] == 2
