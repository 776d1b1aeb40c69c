"""Each command warns if it uses only the last value of an option."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import pytest
import typer

from pyvrrp.cli import compat
from pyvrrp.cli.parser import app
from pyvrrp.tools import genhash
from tests.unit.cli.helpers.commands import VIP, init


def test_each_option_keeps_its_values_or_warns(capsys: pytest.CaptureFixture[str]) -> None:
    """The command lines are only parsed."""
    commands = typer.main.get_command(app).commands
    warned = set()
    for command in (leaf for one in commands.values() for leaf in getattr(one, "commands", {"": one}).values()):
        for option in (one for one in command.params if one.param_type_name == "option"):
            takes_value = not (option.is_flag or option.count)
            words = [option.opts[0], "1", option.opts[-1], "2"] if takes_value else option.opts * 2
            with suppress(typer.BadParameter):
                command.make_context(command.name, words)
            warns = "only its last value" in capsys.readouterr().err
            assert warns == (takes_value and not option.multiple), (command.name, option.opts)
            if warns:
                warned.add(command.name)
    assert warned >= {"init", "show", "failover", "diff"}


def test_the_command_runs_and_prints_no_value(tmp_path: Path) -> None:
    done = init(tmp_path / "a", *VIP, "--password", "one", "--password=two")
    assert done.exit_code == 0
    assert done.stderr == "pyvrrp init: warning: --password is given more than once, and only its last value is used\n"
    assert "auth_pass two" in (tmp_path / "a").read_text()


@pytest.mark.parametrize(
    ("words", "as_keepalived", "warns"),
    [("-f a --use-f=b", False, True), ("-fa -fb", True, False), ("-f b -f b -DD --log-detail", False, False)],
)
def test_the_daemon(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], words: str, as_keepalived: bool, warns: bool
) -> None:
    monkeypatch.setattr("pyvrrp.daemon.start.start", lambda options, _: int(Path(options.config_file).name != "b"))
    assert compat.run(words.split(), as_keepalived=as_keepalived) == 0
    warning = "pyvrrpd: warning: --use-file is given more than once, and only its last value is used\n"
    assert capsys.readouterr().err == (warning if warns else "")


def test_genhash(capsys: pytest.CaptureFixture[str]) -> None:
    assert genhash.parse(["-s127.0.0.1", "-p80", "-vv", "-u/a", "--url=/b"]).url.path == "/b"
    assert capsys.readouterr() == (
        "",
        "genhash: warning: -u is given more than once, and only its last value is used\n",
    )
