"""A pasted block starts the daemon only if `pyvrrp doctor --before-start` finds no problem."""

from __future__ import annotations

import re
import subprocess
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from pyvrrp.errors import Severity
from pyvrrp.kernel.sockets.listeners import Process
from pyvrrp.tools.diagnosis import doctor
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.firewalls import openings
from pyvrrp.tools.diagnosis.host.programs import automation, others, service
from pyvrrp.tools.diagnosis.neighbors import asking
from pyvrrp.tools.diagnosis.neighbors.network import hear
from pyvrrp.tools.diagnosis.pools import answers, pool_nat
from pyvrrp.tools.installation import unit_rename
from pyvrrp.tools.installation.report import next_steps
from tests.unit.cli.helpers.commands import VIP, init
from tests.unit.kernel.helpers.connection_table import fake_connections
from tests.unit.tools.diagnosis.helpers import clusters
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, pool, web
from tests.unit.tools.diagnosis.helpers.pool_directors import DR, NAT, director, names, without_traffic  # noqa: F401

ROOT = Path(__file__).parents[4]
START = "systemctl enable --now pyvrrp"


def commands_run(block: str, *, doctor_status: int) -> str:
    """Run a block in a shell whose programs only print their command lines."""
    programs = ("systemctl", "pyvrrpd", "service", "sysctl", "tee", "modprobe", "cp")
    stubs = [f'{name}() {{ echo {name} "$@"; }}' for name in programs]
    stubs.append(f'pyvrrp() {{ echo pyvrrp "$@"; [ $1 != doctor ] || return {doctor_status}; }}')
    script = "\n".join(("PATH=/nonexistent", *stubs, block))
    return subprocess.run(["sh", "-c", script], capture_output=True, text=True, check=False).stdout


def assert_doctor_decides(block: str) -> None:
    assert START in commands_run(block, doctor_status=0)
    assert not re.search("--now (pyvrrp|keepalived)|pyvrrpd|reload", commands_run(block, doctor_status=1)), block


def test_the_blocks_of_the_manual() -> None:
    text = "".join(page.read_text() for page in (ROOT / "README.md", *ROOT.glob("docs/**/*.md")))
    blocks = [block for block in re.findall(r"```sh\n(.*?)```", text, re.DOTALL) if START in block]
    assert blocks
    for block in blocks:
        assert_doctor_decides(block)


@pytest.mark.slow
@pytest.mark.parametrize(
    "options", ["", "--service nginx", "--server 192.0.2.21:80 --method DR", "--server 10.0.0.21:80 --method NAT"]
)
def test_the_step_of_init(options: str, tmp_path: Path) -> None:
    said = init(tmp_path / "a", tmp_path / "b", *VIP, *options.split()).stdout
    (step,) = (text for text in said.split("\n\n") if START in text)
    assert_doctor_decides("\n".join(re.findall(r"^ {5}(.*)", step, re.MULTILINE)))
    assert ("net.ipv4.ip_forward=1" in step) == ("NAT" in options)


@pytest.mark.parametrize(
    ("renamed", "is_running", "is_enabled", "expected"),
    [
        (False, False, False, [START]),
        (False, True, True, ["pyvrrp restart"]),
        (True, True, True, ["systemctl restart keepalived"]),
        (True, False, False, ["systemctl enable keepalived", "systemctl restart keepalived"]),
    ],
)
def test_the_step_of_install(
    renamed: bool,
    is_running: bool,
    is_enabled: bool,
    expected: list[str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """It is one line, with only the commands that this machine needs."""
    monkeypatch.setattr(unit_rename, "running_unit", lambda *_: unit_rename.OWN if is_running else None)
    monkeypatch.setattr(unit_rename, "boot_links", lambda *_: [tmp_path] if is_enabled else [])
    (tmp_path / "pyvrrpd").touch()
    next_steps(tmp_path, renamed=renamed)
    (line,) = re.findall(r"(?m)^    (.*)", capsys.readouterr().out)
    reload, *commands = commands_run(line, doctor_status=0).splitlines()
    assert reload == "systemctl daemon-reload"
    assert [command for command in commands if "doctor" not in command] == expected
    assert commands_run(line, doctor_status=1).count("systemctl") == 1, "after a problem, nothing is started"


@pytest.mark.parametrize("before_start", [False, True])
def test_the_ports_of_the_master_do_not_decide(before_start: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    ask = Mock(return_value=())
    monkeypatch.setattr(asking, "ask", ask)
    case = case_of(clusters.block(), HOST)
    network = clusters.Network(clusters.advert("192.0.2.100"))
    case.host = replace(HOST, heard=hear(case, network, 2.5))
    case.before_start = before_start
    asking.ask_vips(case)
    assert ask.called is not before_start


def test_what_the_start_corrects_is_no_problem() -> None:
    units = frozenset({"keepalived.service", "ucarp.service"})
    case = case_of(web(), replace(HOST, starts_at_boot=True, enabled_units=units))

    def problems() -> list[str]:
        found = (*service(case), *others(case))
        return [finding.message.split()[0] for finding in found if finding.severity is not Severity.NOTICE]

    assert problems() == ["pyvrrpd", "keepalived.service"]
    case.before_start = True
    assert problems() == []


def test_the_notices_before_a_start_have_a_command_only_for_the_name() -> None:
    """The next commands of the block replace keepalived. Without --as-keepalived, they do not take its name."""
    process = Process(name="keepalived", pid=7, unit="keepalived.service")
    units = frozenset({"keepalived.service"})
    for processes in ((), (process,)):
        host = replace(HOST, processes=processes, enabled_units=units, first_comments=lambda _: "# Ansible managed")
        case = case_of(web(), host)
        case.before_start = True
        found = [(finding.severity, finding.command) for finding in (*others(case), *automation(case))]
        take_name = "pyvrrp install --as-keepalived --yes && systemctl daemon-reload"
        assert found == [(Severity.NOTICE, ""), (Severity.NOTICE, take_name)]


def master_without_gateway(conf: str, monkeypatch: pytest.MonkeyPatch, version: int = 4) -> Case:
    """It has the VIP of the service, but none in the network of the real server, which therefore answers no client."""

    async def ping(probe: object, source: object) -> bool:
        return source is None

    monkeypatch.setattr(answers, "_answers", ping)
    case = director(conf, "", version=version, is_master=True)
    inside = director(conf, "", version=version).host.devices["eth1"]
    case.host = replace(case.host, devices={**case.host.devices, "eth1": inside})
    return case


@pytest.mark.parametrize("version", [4, 6])
def test_a_gateway_that_the_reload_adds_is_no_problem(version: int, monkeypatch: pytest.MonkeyPatch) -> None:
    case = master_without_gateway(NAT, monkeypatch, version)
    (found,) = answers.judge_return_path(case)
    assert found.command.endswith("254"), "the gateway is the VIP of the file, not the director's own address"
    case.before_start = True
    assert names(answers.judge_return_path(case)) == ""
    assert "--before-start does not test the return path" in "".join(pool_nat.untested(case))


@pytest.mark.parametrize(
    ("conf", "command"),
    [(web() + pool(), "ip route show default"), (pool(), "ip route replace default via 10.0.0.1")],
    ids=["pair", "single director"],
)
def test_only_a_single_director_advises_its_own_address(
    conf: str, command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert [found.command for found in answers.judge_return_path(master_without_gateway(conf, monkeypatch))] == [
        command
    ]


def test_clients_of_the_earlier_file_do_not_decide(monkeypatch: pytest.MonkeyPatch) -> None:
    row = ["TCP", "C6336464", "9C40", "C000020A", "0050", "0A000005", "0050", "SYN_RECV", "50"]
    fake_connections(monkeypatch, [row] * 3)
    case = director(DR, "", is_master=True)
    assert names(answers.judge_answers(case)) == "real-server-answers"
    case.before_start = True
    assert names(answers.judge_answers(case)) == ""


@pytest.mark.parametrize(
    ("version", "rule", "expected"),
    [
        (4, "INPUT -p igmp -j DROP", "(firewall)"),
        (4, "OUTPUT -p igmp -j DROP", "(firewall)"),
        (6, "INPUT -p ipv6-icmp -m icmp6 --icmpv6-type 130 -j DROP", "(firewall)"),
        (4, "INPUT -p 112 -j DROP", "firewall"),
        (6, "INPUT -p ipv6-icmp -m icmp6 --icmpv6-type 135 -j DROP", "firewall"),
    ],
)
def test_what_only_some_switches_need_is_a_notice(version: int, rule: str, expected: str) -> None:
    found = list(openings.firewall(director(web(more="version 3"), rule, version=version)))
    assert names(found) == expected
    assert found[0].command


@pytest.mark.parametrize("severity", [Severity.WARNING, Severity.UNCHECKED, Severity.NOTICE])
@pytest.mark.parametrize("before_start", [False, True])
def test_the_last_line_says_how_to_start_anyway(
    severity: Severity,
    before_start: bool,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    found = [finding("a", f"finding {number}", severity=severity) for number in range(20)]
    monkeypatch.setattr(doctor, "gather", lambda: HOST)
    monkeypatch.setattr(doctor, "_running", lambda *_: (None, None))
    monkeypatch.setattr(doctor, "_examine_director", lambda *_: (found, None))
    monkeypatch.setattr(doctor, "_width", lambda _: 80)
    monkeypatch.setenv("LINES", "24")
    file = tmp_path / "keepalived.conf"
    file.write_text(web())
    options = {"listen": 0, "json_output": False, "config_id": None, "netns": None}
    status = doctor.check_director(str(file), before_start=before_start, **options)
    lines = capsys.readouterr().out.splitlines()
    assert (lines[-1] == "# To start pyvrrpd anyway, start it without this check.") is (before_start and status == 1)
    assert len(lines) <= 22, "the answer in the first line stays on the screen"
