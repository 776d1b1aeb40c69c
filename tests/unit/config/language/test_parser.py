"""Blocks, braces and recovery after errors. The results are those of keepalived 2.2.7."""

from __future__ import annotations

import pytest

from pyvrrp.config.language.parser import parse
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.errors import ConfigProblem, ProblemClass, Severity
from tests.unit.config.helpers.files import loaded, only, reported, source

V = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\n%s\nvirtual_ipaddress {\n10.0.0.1\n}\n}\n"


SCRIPT = "vrrp_script check {\nscript /x\n}\n"


def outline(text: str) -> tuple[list[object], list[ConfigProblem]]:
    """The tree as nested lists of words, and the problems."""
    expanded = source(text)
    problems = Problems(expanded)

    def shape(statement: Statement) -> object:
        words = " ".join(statement.words)
        return [words, *map(shape, statement.children)] if statement.children else words

    return [shape(child) for child in parse(expanded, problems).children], problems.found


def test_blocks_of_keywords_and_of_data() -> None:
    tree, problems = outline(
        "vrrp_instance V {\nstate BACKUP\nvirtual_ipaddress {\n10.0.0.1 dev x\n}\n}\nuse_pid_dir\n"
    )
    assert tree == [["vrrp_instance V", "state BACKUP", ["virtual_ipaddress", "10.0.0.1 dev x"]], "use_pid_dir"]
    assert problems == []


@pytest.mark.parametrize(
    ("inside", "message", "suggestion"),
    [
        ('"priority 120"', "`priority 120` is one word, because it is in quotes", "delete the quotes"),
        ("'priority 120'", "`'priority` is not a keyword", "delete the quotes"),
        ('""', "`` is not a keyword", ""),
        ('virtual_ipaddress {\n"10.0.0.1/24 dev eth0"\n}', "`10.0.0.1/24 dev eth0` is one word", "delete the quotes"),
        ("priority \\\n120", "a `\\` at the end does not continue the line", "write it and the next line as one line"),
        (
            "priority 120 \\\n5",
            "a `\\` at the end does not continue the line",
            "write it and the next line as one line",
        ),
        ('notify_master \\\n"/bin/x a"', "a `\\` at the end", "write it and the next line as one line"),
        ('priority "120', "the quote is not closed", 'write a `"` at the end of the value'),
        ('authentication {\nauth_pass "abc\n}', "the quote is not closed", 'write a `"` at the end of the value'),
        (
            "virtual_ipaddress_excluded = {\n}",
            "`virtual_ipaddress_excluded` takes no",
            "write `virtual_ipaddress_excluded {`",
        ),
        ("track_script {\ncheck,\n}", "vrrp_script check, does not exist", "write `check`"),
        ("native_ipv6", "this address is IPv4, but native_ipv6 has made", "delete native_ipv6, on both directors"),
        ("=======", "`=======` is a merge conflict marker", "two versions were merged"),
        ("priority @PRIORITY@", "`@PRIORITY@` was not filled in: this file is a template", "write the value"),
        ("priority <%= @priority %>", "`<%= @priority %>` was not filled in", "write the value"),
        ("priority [[ .Priority ]]", "`[[ .Priority ]]` was not filled in", "write the value"),
        ("priority <your priority>", "`<your priority>` was not filled in", "write the value"),
        ("virtual_ipaddress {\n%vip%\n}", "`%vip%` was not filled in", "write the value"),
    ],
)
def test_the_cause_is_named(inside: str, message: str, suggestion: str) -> None:
    (problem,) = (
        problem
        for problem in loaded(SCRIPT + V % inside).problems
        if problem.severity in (Severity.ERROR, Severity.FATAL)
    )
    assert problem.message.startswith(message)
    assert (problem.suggestion or "").startswith(suggestion)


def test_the_words_of_a_placeholder_are_one_value() -> None:
    problems = loaded("vrrp_instance V {\ninterface <%= @device %>\nvirtual_router_id 5\n}\n").problems
    assert not [problem for problem in problems if "takes one argument" in problem.message]


def test_the_brace_of_an_unknown_block_ends_the_enclosing_block() -> None:
    tree, problems = outline(V % "authenticatin {\nauth_type PASS\n}")
    assert tree == [["vrrp_instance V", "interface eth0", "virtual_router_id 5"]]
    problem = only(problems)
    assert problem.suggestion == "did you mean `authentication`? Change both directors"
    assert "lines 5 to 8 are ignored too" in problem.effect
    assert "ends `vrrp_instance V`" in problem.effect


def test_lines_of_an_unknown_block_belong_to_the_enclosing_block() -> None:
    real = "real_server 10.0.0.2 80 {\nTCP_CHEK {\nconnect_timeout 3\n}\nweight 5\n}\n"
    server = f"virtual_server 10.0.0.1 80 {{\n{real}quorum 2\n}}\n"
    tree, problems = outline(server)
    assert tree == [["virtual_server 10.0.0.1 80", ["real_server 10.0.0.2 80", "connect_timeout 3"], "weight 5"]]
    assert only(problems).suggestion == "did you mean `TCP_CHECK`?"
    assert "line 8" in only(problems).effect


def test_an_unknown_block_outside_of_blocks_is_ignored() -> None:
    tree, problems = outline("foo {\nbar {\nbaz\n}\n}\nuse_pid_dir\n")
    assert tree == ["use_pid_dir"]
    assert only(problems).message == "`foo` is not a keyword outside of a block"


@pytest.mark.parametrize(
    ("text", "kind", "line", "words"),
    [
        ("}\n", ProblemClass.UNEXPECTED_EOB, 1, "unexpected }"),
        (V % "}", ProblemClass.UNKNOWN_KEYWORD, 5, "`virtual_ipaddress` is not a keyword outside of a block"),
        (
            "vrrp_instance V\ninterface x\n}\n",
            ProblemClass.MISSING_BOB,
            1,
            "the { that opens `vrrp_instance V` is missing",
        ),
        ("{\n}\n", ProblemClass.UNEXPECTED_BOB, 1, "unexpected {: no block begins here"),
        ("global_defs {\n{\nrouter_id x\n}\n}\n", ProblemClass.UNEXPECTED_BOB, 2, "unexpected {: no block begins here"),
        ("use_pid_dir\nglobal_defs {\nrouter_id x\n", ProblemClass.MISSING_EOB, 2, "`global_defs` is not closed"),
    ],
)
def test_missing_and_unexpected_braces(text: str, kind: ProblemClass, line: int, words: str) -> None:
    found = outline(text)[1]
    assert found[0].kind is kind
    assert found[0].span.line == line
    assert words in found[0].message


def test_an_unclosed_block_is_found_by_indentation() -> None:
    text = """\
vrrp_instance V {
    state BACKUP
    authentication {
        auth_type PASS
    virtual_ipaddress {
        10.0.0.1
    }
}
"""
    found = outline(text)[1]
    assert [(problem.span.line, problem.kind) for problem in found] == [
        (5, ProblemClass.UNKNOWN_KEYWORD),
        (3, ProblemClass.MISSING_EOB),
    ]
    assert found[0].suggestion is not None
    assert "`authentication` (line 3)" in found[0].suggestion
    assert "`authentication` is not closed" in found[1].message


def test_lines_after_an_unclosed_list_belong_to_it() -> None:
    text = "vrrp_instance V {\nvirtual_ipaddress {\n10.0.0.1\ntrack_script {\nchk\n}\n}\n"
    tree, problems = outline(text)
    assert tree == [["vrrp_instance V", ["virtual_ipaddress", "10.0.0.1", "chk"]]]
    assert [(problem.span.line, problem.kind) for problem in problems] == [
        (4, ProblemClass.GENERAL),
        (2, ProblemClass.MISSING_EOB),
    ]


def test_a_block_opened_too_late_names_the_one_before() -> None:
    text = "vrrp_instance V {\ninterface eth0\nvrrp_instance W {\ninterface eth1\n}\n"
    found = outline(text)[1]
    assert found[0].suggestion is not None
    assert "`vrrp_instance V` (line 1)" in found[0].suggestion
    assert found[-1].kind is ProblemClass.MISSING_EOB
    assert found[-1].span.line == 1


def test_a_missing_argument_stops_the_daemon_where_it_stops_keepalived() -> None:
    problem = only(outline("child_wait_time\n")[1])
    assert (problem.severity, problem.kind) == (Severity.FATAL, ProblemClass.MISSING_PARAMETER)
    problem = only(outline("instance\n")[1])
    assert (problem.severity, problem.kind) == (Severity.ERROR, ProblemClass.GENERAL)


def test_a_value_out_of_range_is_reported_with_the_default() -> None:
    problem = only(outline("child_wait_time x\n")[1])
    assert (problem.span.column, problem.span.length) == (17, 1)
    assert problem.effect == "`child_wait_time` is ignored; the default is used: 5 s"


@pytest.mark.parametrize(
    "text",
    [
        "global_defs {\nvrrp_garp_interval 0\n}",
        "global_defs {\nvrrp_gna_interval 0.0\n}",
        "global_defs {\nvrrp_startup_delay 0\n}",
        "global_defs {\nvrrp_rt_priority 0\n}",
        "virtual_server 10.0.0.1 80 {\npersistence_timeout 0\n}",
        "vrrp_track_process p {\ndelay 0\nprocess x\n}",
    ],
)
def test_a_zero_that_is_refused_but_is_the_default_does_no_harm(text: str) -> None:
    _, problems = outline(text)
    problem = next(problem for problem in problems if problem.span.line == 2)
    assert (problem.severity, problem.kind) == (Severity.NOTICE, ProblemClass.INVALID_NUMBER)
    assert problem.message.endswith(" is the default")
    assert problem.suggestion == "delete the line"


def test_words_in_a_block_of_a_check_are_checked() -> None:
    check = "real_server 10.0.0.2 80 {\nBFD_CHECK {\nname b\nalpha maybe\n}\n}\n"
    found = outline(f"virtual_server 10.0.0.1 80 {{\n{check}}}\n")[1]
    assert reported(found) == [
        (5, Severity.ERROR, "`maybe` is neither on nor off"),
    ]


@pytest.mark.parametrize(
    ("block", "word", "cure"),
    [
        ("vrrp_instance V", "nopreempt", "delete the line"),
        ("global_defs", "v3_checksum_as_v2", "delete the line, on both directors"),
    ],
)
def test_a_keyword_that_cannot_be_switched_off(block: str, word: str, cure: str) -> None:
    problem = only(outline(f"{block} {{\n{word} off\n}}\n")[1])
    assert (problem.effect, problem.suggestion) == (f"`{word}` is on", cure)


def test_a_value_instead_of_a_block_is_one_problem() -> None:
    found = only(outline("global_defs {\nnotification_email root@localhost\n}\n}\n")[1])
    assert found.suggestion == "write `notification_email { root@localhost }`"
    assert found.damage, "a running daemon refuses the file"


def test_a_block_without_a_required_keyword_is_reported() -> None:
    found = outline("vrrp_script chk {\n}\n")[1]
    assert found[-1].message == "`vrrp_script chk` has no script"
    found = outline("global_defs {\nnotification_email {\n}\n}\n")[1]
    assert found[-1].message == "`notification_email` is empty"


@pytest.mark.parametrize(
    ("text", "severity", "message"),
    [
        ("instance a\ninstance b\n", Severity.ERROR, "`instance` is repeated"),
        ("instance a b\n", Severity.NOTICE, "`instance` takes one argument"),
        (
            V % "" + "vrrp_sync_group G {\ngroup V {\nV\n}\n}\n",
            Severity.ERROR,
            "`group` takes no arguments, only a block",
        ),
    ],
)
def test_ignored_words(text: str, severity: Severity, message: str) -> None:
    assert (severity, message) in [(severity, message) for _, severity, message in reported(outline(text)[1])]


def test_two_keywords_on_one_line() -> None:
    found = loaded(V % "authentication { auth_type PASS auth_pass geheim }").problems
    cures = [problem.suggestion for problem in found if problem.severity is Severity.WARNING]
    assert cures == ["write `auth_pass` on a line of its own, on both directors"]


def test_an_unclosed_quote_is_damage_also_if_it_explains_another_problem() -> None:
    assert only(loaded('global_defs {\nrouter_id "one\n}\n').problems).damage


def test_text_after_an_unclosed_quote_is_ignored_up_to_the_end_of_the_line() -> None:
    found = loaded(V % 'notify_master "/x y').problems
    assert [problem.kind for problem in found if problem.kind] == [ProblemClass.UNMATCHED_QUOTE]


# ---- Unknown keywords.


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("vvrp_sync_group\n", "did you mean `vrrp_sync_group`?"),
        ("global_defs {\nlvs_id x\n}\n", "write `router_id`"),
        ("global_defs {\nrouter_id=x\n}\n", "write `router_id x`"),
        ("group web {\n}\n", "write only `virtual_server ADDRESS PORT {`"),
        ("global_defs {\ndelay_loop 6\n}\n", "`delay_loop` belongs in"),
        ("global_defs {\ndelay_lop 6\n}\n", "did you mean `delay_loop` (in"),
        ("\u00a0\n", "delete the no-break space (U+00A0)"),
        ("\x1b[32m# a comment\x1b[0m\n", "without the colors of the terminal"),
        ("global_defs {\nrouter\u200b_id x\n}\n", "delete the zero width space (U+200B)"),
    ],
)
def test_suggestions(text: str, advice: str) -> None:
    problem = only(loaded(text).problems)
    assert (problem.severity, problem.kind) == (Severity.ERROR, ProblemClass.UNKNOWN_KEYWORD)
    assert problem.suggestion is not None
    assert advice in problem.suggestion


def test_an_old_keyword_that_nothing_needs() -> None:
    problem = only(loaded("global_defs {\nnat_mask 255.0.0.0\n}\n").problems)
    assert (problem.severity, problem.kind) == (Severity.NOTICE, ProblemClass.UNKNOWN_KEYWORD)


def test_the_message_names_the_block_and_the_word() -> None:
    problem = only(loaded("global_defs {\n  qqqq 1\n}\n").problems)
    assert problem.message == "`qqqq` is not a keyword of global_defs"
    assert (problem.span.line, problem.span.column, problem.span.length) == (2, 3, 4)
    assert problem.suggestion is None


@pytest.mark.parametrize(
    ("inside", "advice"),
    [
        ("fwmark 5\nreal_server 10.0.0.2 80 {\n}", "write `virtual_server fwmark N {`, without an address"),
        ("real_server 10.0.0.2 80 {\nHTTPS_GET {\nurl {\n}\n}\n}", "write `SSL_GET`"),
        ("real_server 10.0.0.2 80 {\nICMP_CHECK {\n}\n}", "write `PING_CHECK`"),
        ("real_server 10.0.0.2 80 {\nTCP_CHECK {\nport 80\n}\n}", "write `connect_port`"),
        ("real_server 10.0.0.2 80 {\nMISC_CHECK {\nmisc_path /x\ninterval 5\n}\n}", "write `delay_loop`"),
        ("real_server 10.0.0.2 80 {\nTCP_CHECK {\ninterval 3\n}\n}", "write `delay_loop`"),
    ],
)
def test_other_names_for_what_a_virtual_server_has(inside: str, advice: str) -> None:
    text = f"virtual_server 10.0.0.1 80 {{\nlb_algo rr\nlb_kind NAT\nprotocol TCP\n{inside}\n}}\n"
    problem = next(problem for problem in loaded(text).problems if problem.kind is ProblemClass.UNKNOWN_KEYWORD)
    assert problem.suggestion == advice


def test_data_before_the_brace_belongs_into_the_block() -> None:
    text = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\nvirtual_ipaddress 10.0.0.1\n}\n"
    advice = [problem.suggestion for problem in loaded(text).problems if problem.span.line == 4]
    assert [problem for problem in advice if problem] == ["write `virtual_ipaddress { 10.0.0.1 }`"]
