"""A pasted block starts the daemon only if `pyvrrp doctor --before-start` finds no problem."""

from __future__ import annotations

import re
import subprocess
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from pyvrrp.errors import Severity
from pyvrrp.tools.diagnosis import asking
from pyvrrp.tools.diagnosis.network import hear
from pyvrrp.tools.diagnosis.programs import others, service
from pyvrrp.tools.install import _print_next_steps
from tests.unit.cli import clusters
from tests.unit.cli.commands import VIP, init
from tests.unit.cli.examined import case_of
from tests.unit.cli.hosts import HOST, web

ROOT = Path(__file__).parents[3]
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


@pytest.mark.parametrize(
    "options", ["", "--service nginx", "--server 192.0.2.21:80 --method DR", "--server 10.0.0.21:80 --method NAT"]
)
def test_the_step_of_init(options: str, tmp_path: Path) -> None:
    said = init(tmp_path / "a", tmp_path / "b", *VIP, *options.split()).stdout
    (step,) = (text for text in said.split("\n\n") if START in text)
    assert_doctor_decides("\n".join(re.findall(r"^ {5}(.*)", step, re.MULTILINE)))
    assert ("net.ipv4.ip_forward=1" in step) == ("NAT" in options)


@pytest.mark.parametrize("renamed", [False, True])
def test_the_step_of_install(renamed: bool, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "pyvrrpd").touch()
    _print_next_steps(tmp_path, renamed=renamed)
    after_reload = capsys.readouterr().out.partition("systemctl daemon-reload\n")[2]
    block = after_reload.partition("\n\n")[0]
    assert_doctor_decides(block)
    assert "systemctl restart" not in commands_run(block, doctor_status=1), "that starts a stopped service"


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

    assert problems() == ["pyvrrpd", "keepalived.service", "ucarp.service"]
    case.before_start = True
    assert problems() == ["ucarp.service"]
