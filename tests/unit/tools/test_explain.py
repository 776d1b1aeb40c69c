from __future__ import annotations

import os
import subprocess

import pytest

from pyvrrp.tools.explain import (
    block_names,
    complete,
    entries,
    explain,
    keywords,
    list_keywords,
    render,
    render_all,
    suggestions,
)
from tests.unit.cli.helpers.commands import PYVRRP, run


def test_a_keyword_is_explained() -> None:
    reported = render(entries("advert_int")[0], 80)
    assert reported == (
        "advert_int SECONDS\n"
        "\n"
        "  The MASTER sends an advertisement every SECONDS, and a BACKUP takes over after\n"
        "  `down_timer_adverts` intervals of silence, by default three. Write the same\n"
        "  value on all directors of the virtual router.\n"
        "    version 2  whole seconds, 1 to 255\n"
        "    version 3  0.01 to 40.95 seconds, in steps of 0.01. A BACKUP counts in the\n"
        "               intervals of the MASTER\n"
        "\n"
        "  Where      vrrp_instance\n"
        "  Values     0.01 to 255, decimals allowed\n"
        "  Default    1 s\n"
        "  Example    advert_int 1\n"
    )


def test_a_block_is_explained_with_its_keywords(capsys: pytest.CaptureFixture[str]) -> None:
    assert explain("real_server") == 0
    reported = capsys.readouterr().out
    assert reported.startswith("real_server ADDRESS [PORT] { … }\n")
    assert "  Where      virtual_server\n" in reported
    assert "  Example    real_server 10.0.0.11 80 {\n                 weight 2\n" in reported
    assert "    Health checks\n      TCP_CHECK, HTTP_GET, SSL_GET, " in reported


def test_a_block_of_lines_says_what_they_are(capsys: pytest.CaptureFixture[str]) -> None:
    assert explain("vrrp_instance", "track_script") == 0
    assert "  Each line: NAME [weight N [reverse|noreverse]]\n" in capsys.readouterr().out


def test_include_is_explained(capsys: pytest.CaptureFixture[str]) -> None:
    assert explain("include") == 0
    assert capsys.readouterr().out.startswith("include PATTERN\n\n  Inserts the lines of another file here.")


def test_all_blocks_with_the_keyword_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    assert explain("track_file") == 0
    reported = capsys.readouterr().out
    for where in ("outside of blocks", "vrrp_instance", "vrrp_sync_group", "FILE_CHECK"):
        assert f"{where}:\n" in reported
    assert reported.endswith("More about one of them: pyvrrp explain BLOCK track_file\n")


@pytest.mark.parametrize("words", [("vrrp_script", "weight"), ("vrrp_script/weight",), ("vrrp_script weight",)])
def test_the_block_selects_the_meaning(words: tuple[str, ...], capsys: pytest.CaptureFixture[str]) -> None:
    assert explain(*words) == 0
    reported = capsys.readouterr().out
    assert "  Where      vrrp_script\n" in reported
    assert "A failed script" in reported


def test_old_and_new_names_refer_to_each_other(capsys: pytest.CaptureFixture[str]) -> None:
    explain("HTTP_GET", "nb_get_retry")
    assert "write `retry` instead" in capsys.readouterr().out
    explain("vrrp_track_file")
    assert "write `track_file` instead" in capsys.readouterr().out
    explain("vrrp_instance", "garp_extra_if")
    assert "old name: `vmac_garp_intvl`" in capsys.readouterr().out
    explain("TCP_CHECK", "retry")
    assert "old name" not in capsys.readouterr().out, "nb_get_retry has no effect there"


@pytest.mark.parametrize("width", [40, 80])
@pytest.mark.parametrize("word", keywords())
def test_every_explanation_fits_the_terminal(word: str, width: int) -> None:
    found = entries(word)
    for text in (render_all(word, found, width), *(render(entry, width) for entry in found)):
        examples = {line for entry in found for line in entry.row.help.example}
        for line in text.splitlines():
            fits = len(line) <= width or len(line.split()) == 1 or any(example in line for example in examples)
            assert fits or line.startswith("More about"), line
            assert line == line.rstrip()


@pytest.mark.parametrize(
    ("word", "meant"), [("virtual_rotuer_id", "virtual_router_id"), ("preempt_dealy", "preempt_delay")]
)
def test_an_unknown_word_has_suggestions_and_an_exit_status(
    word: str, meant: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert explain(word) == 1
    captured = capsys.readouterr()
    assert captured.out == ""
    assert meant in captured.err


def test_a_keyword_in_the_wrong_block_lists_the_right_blocks(capsys: pytest.CaptureFixture[str]) -> None:
    assert explain("global_defs", "priority") == 1
    assert "`priority` is not a keyword of global_defs, but of vrrp_instance" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("words", "keyword"),
    [
        ("sticky", "persistence_timeout"),
        ("Sticky session", "persistence_timeout"),
        ("failback", "nopreempt"),
        ("maglev", "lb_algo"),
    ],
)
def test_other_words_are_searched_in_descriptions(words: str, keyword: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert explain(*words.split()) == 1
    assert words.lower() in " ".join(capsys.readouterr().err.partition(f"\n  {keyword}\n")[2].lower().split())


@pytest.mark.parametrize("word", ["xyzzy", "(.*", "a", "", "   "])
def test_a_search_without_a_result(word: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert explain(word) == 1
    assert len(capsys.readouterr().err.splitlines()) == 1


def test_a_part_of_a_word_is_enough() -> None:
    assert "garp_master_delay" in suggestions("master_delay")
    assert "TCP_CHECK" in suggestions("check")
    assert suggestions("prio")[0] == "priority"
    assert len(suggestions("check")) == 5


def test_unrelated_words_are_not_suggested() -> None:
    assert suggestions("priorty") == ["priority"]
    assert suggestions("interfac") == ["interface", "interfaces", "interface_up_down_delays"]
    assert suggestions("foo") == suggestions("xyzzy") == []


def test_control_characters_in_an_unknown_word_are_escaped(capsys: pytest.CaptureFixture[str]) -> None:
    assert explain("\x1b[2J") == 1
    assert explain("\x1b[2J", "priority") == 1
    assert "\x1b" not in capsys.readouterr().err


def test_the_list_begins_with_the_blocks(capsys: pytest.CaptureFixture[str]) -> None:
    assert list_keywords() == 0
    blocks, _, words = capsys.readouterr().out.partition("\n\nAll keywords:\n")
    assert blocks.startswith("Blocks of keepalived.conf:\n  vrrp_instance ")
    assert "\n  virtual_server " in blocks
    assert max(map(len, blocks.splitlines())) <= 80
    assert sorted(words.split()) == sorted(keywords())


def test_every_block_is_reached() -> None:
    names = [name for names in block_names().values() for name in names]
    assert len(names) == len(set(names))
    assert {"vrrp_instance/authentication", "virtual_server/real_server/HTTP_GET/url"} <= set(names)


def test_completion() -> None:
    assert complete("garp_master_r") == ["garp_master_refresh", "garp_master_refresh_repeat", "garp_master_repeat"]
    assert complete("in", ["vrrp_script"]) == ["init_fail", "interval"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "last", "offered"), [("advert_i", "2", ["advert_int"]), ("vrrp_script ini", "3", ["init_fail"])]
)
def test_the_shell_completes_keywords(line: str, last: str, offered: list[str]) -> None:
    done = subprocess.run(
        PYVRRP,
        env=os.environ
        | {"_PYVRRP_COMPLETE": "complete_bash", "COMP_WORDS": f"pyvrrp explain {line}", "COMP_CWORD": last},
        capture_output=True,
        text=True,
        check=False,
        timeout=60,
    )
    assert done.stdout.split() == offered


def test_the_command_line() -> None:
    assert run("explain", "priority").returncode == 0
    assert run("explain", "vrrp_instance", "priority").returncode == 0
    done = run("explain", "prioritty")
    assert (done.returncode, done.stdout) == (1, "")
    assert "priority" in done.stderr
    alone = run()
    assert "explain" in alone.stdout
    assert "Traceback" not in alone.stderr
