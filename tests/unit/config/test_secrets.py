"""No output has the value of a keyword with the option `secret`, or the password of a URL.

The cases come from the schema, so they include a new keyword.
tests/topology/observe/test_secrets.py tests a running daemon.
"""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from pyvrrp.config import effective_values, secret_fields
from pyvrrp.config.agreement import settings_of_instance, settings_of_server
from pyvrrp.config.keywords import virtual_servers
from pyvrrp.config.language import schema, secret_lines
from pyvrrp.config.language.source import snippet
from pyvrrp.config.render import render
from pyvrrp.model.config import Config
from pyvrrp.record.object_json import to_graph
from pyvrrp.record.secrets import SecretMask
from pyvrrp.reload_plan.changes import compare
from pyvrrp.supervision.configuration import check_machine, dump_values, log_lines
from pyvrrp.url_passwords import hide_url_passwords
from tests.markers import MARKER, leaks, secret, secret_line, url
from tests.unit.config.helpers.files import loaded, source
from tests.unit.config.helpers.keyword_samples import ELSEWHERE, PLACES, SERVER
from tests.unit.config.helpers.keyword_table import known

KEYWORDS = known()
SECRET = [place for place, row in KEYWORDS.items() if row.secret]
WITH_URLS = [
    place for place, row in KEYWORDS.items() if row.is_command or row.word in ("path", "virtualhost", "process")
]


def around(path: str, word: str) -> str:
    return ELSEWHERE.get((path, word), PLACES[path])


def recorded(config: Config) -> str:
    mask = SecretMask(b"k" * 32)
    return mask.replace_url_passwords(json.dumps(to_graph(config, mask)))


def outputs(text: str, *others: str) -> dict[str, str]:
    """What users and other directors see of a configuration, and of reloads from and to the others."""
    found = loaded(text)
    config, configs = found.config, [loaded(other).config for other in ("", *others)]
    settings = [*map(settings_of_instance, config.vrrp_instances), *map(settings_of_server, config.virtual_servers)]
    return {
        "check": repr((found.problems, list(map(snippet, text.splitlines())))),
        "config": render(source(text), origins=True),
        "reload": repr([(compare(config, other), compare(other, config)) for other in configs]),
        "log of --dump-conf": hide_url_passwords("\n".join(dump_values(config))),
        "recording": recorded(config),
        "other directors": repr(settings),
    }


def assert_hidden_change(template: str, old_line: str, new_line: str) -> None:
    old, new = template % old_line, template % new_line
    assert leaks(outputs(old, new, template % "")) == {}
    before, after = loaded(old).config, loaded(new).config
    assert compare(before, after)[0] != ()
    assert recorded(before) != recorded(after)


@pytest.mark.parametrize(("path", "word"), SECRET)
def test_a_secret_is_hidden_and_its_change_counts(path: str, word: str) -> None:
    assert_hidden_change(around(path, word), *(secret_line(KEYWORDS[path, word], version) for version in (1, 2)))


@pytest.mark.parametrize(("path", "word"), WITH_URLS)
def test_the_password_of_a_url_is_hidden_and_its_change_counts(path: str, word: str) -> None:
    line = f'{word} "/bin/curl %s"' if KEYWORDS[path, word].is_command else f"{word} %s"
    assert_hidden_change(around(path, word), line % url(1), line % url(2))


@pytest.mark.parametrize(
    "line",
    [
        "KEYWORD VALUE",
        "KEYWORD=VALUE",
        "KEYWORD = VALUE",
        "KEYWORD: VALUE",
        "KEYWORD 2 VALUE VALUE;",
        'KEYWORD "VALUE',
        'KEYWORD"VALUE"',
        '"KEYWORD VALUE"',
        "KEYWORD\u00a0VALUE",
        "KEYWORD \u201cVALUE\u201d",
        "KEYWORD a#VALUE",
        "KEYWORD !VALUE",
        "}\nKEYWORD VALUE",
        "}\nvirtual_ipaddress {\nKEYWORD VALUE",
        "+KEYWORD VALUE",
        "KEYWORD $VALUE",
        "KEYWORD a$VALUE",
        "KEYWORD ${VALUE}",
        "KEYWORD ${WORD:-VALUE}",
        "KEYWORD {VALUE",
        "KEYWORD { VALUE }",
        "KEYWORD a}VALUE",
        "KEYWORD1 VALUE",
        "$WORD=VALUE\nKEYWORD=$WORD",
    ],
)
@pytest.mark.parametrize("value", [secret(), MARKER])
@pytest.mark.parametrize(("path", "word"), SECRET)
def test_a_line_with_a_mistake_shows_no_secret(path: str, word: str, line: str, value: str) -> None:
    text = around(path, word) % line.replace("KEYWORD", word).replace("VALUE", value)
    assert leaks({"check": repr(loaded(text).problems), "config": render(source(text), origins=True)}) == {}


@pytest.mark.parametrize(
    "line",
    [
        "$PW = VALUE",
        "$PW =VALUE",
        "$PW VALUE",
        "$ PW=VALUE",
        "$$PW=VALUE",
        "${PW}=VALUE",
        "$(PW)=VALUE",
        "$MY-PW=VALUE",
        "$PW: VALUE",
        "$PW:VALUE",
        "$PW:=VALUE",
        "$PW\u00a0=VALUE",
        '$PW = "a VALUE"',
        "$PW = a{VALUE}",
        "$PW = a#VALUE",
        "$PW = a$VALUE",
        "PW=VALUE",
        "export PW=VALUE",
        "@^other $PW = VALUE",
    ],
)
def test_a_mistyped_definition_of_a_parameter_shows_no_secret(line: str) -> None:
    text = line.replace("VALUE", MARKER) + "\n" + PLACES["vrrp_instance/authentication"] % "auth_pass $PW"
    problems = loaded(text).problems
    assert 1 in [problem.span.line for problem in problems]
    assert leaks({"check": repr(problems), "config": render(source(text), origins=True)}) == {}


@pytest.mark.parametrize("line", ["$K VALUE", "${K} VALUE", "$UNDEFINED VALUE", '$K "VALUE', "$K VALUE VALUE"])
def test_a_parameter_in_the_place_of_the_keyword_shows_no_secret(line: str) -> None:
    text = "$K=auth_pass\n" + PLACES["vrrp_instance/authentication"] % line.replace("VALUE", secret())
    problems = loaded(text).problems
    assert problems
    assert leaks({"check": repr(problems), "config": render(source(text), origins=True)}) == {}


@pytest.mark.parametrize(
    "word",
    ["auth_password", "auth_passwd", "authpass", "auth-pass", "AUTH_PASS", "pasword", "auth pass", "pass", "auth_pwd"],
)
def test_a_misspelled_keyword_shows_no_secret(word: str) -> None:
    assert leaks(outputs(PLACES["vrrp_instance/authentication"] % f"{word} {secret()}")) == {}


@pytest.mark.parametrize(
    "block",
    [
        "authentication {\nauth_type PASS VALUE\n}",
        "authentication {\nauth_type AH VALUE\n}",
        "authentication {\nauth_type VALUE\n}",
        "authentication {\nauth_pass\nVALUE\n}",
        "authentication {\nauth_type PSK VALUE\n}",
        "authentication {\nauth_secret VALUE\n}",
        "authentication { VALUE }",
        "authentication{VALUE}",
        "authentication PASS VALUE",
        "auth_hmac {\nkye 1 VALUE\n}",
        "auth_hmac {\nkey 1\na/VALUE\n}",
    ],
)
def test_a_short_secret_is_recognized_by_its_place(block: str) -> None:
    text = PLACES["vrrp_instance"] % block.replace("VALUE", MARKER)
    problems = loaded(text).problems
    assert problems
    assert leaks({"check": repr(problems), "config": render(source(text), origins=True)}) == {}


@pytest.mark.parametrize(
    "line",
    [
        "authentication {",
        "authentication { auth_type PASS }",
        "auth_type AH # old",
        "$VIP dev eth0",
        "$VIP/24 label eth0:1",
        "$BLOCK {",
        "${PREFIX}::1/64 dev eth0",
        "FE80::1/64",
        "priorty=100",
        "include /etc/keepalived/sites/Frontend2/main_instance",
    ],
)
def test_a_line_without_a_secret_stays_readable(line: str) -> None:
    assert snippet(line) == line


@pytest.mark.parametrize(
    ("line", "word"), [("auth_type PSK", "PSK"), ("auth_type PAS", "PAS"), ("auth_method PASS", "auth_method")]
)
def test_a_wrong_word_that_is_no_secret_is_named(line: str, word: str) -> None:
    problems = loaded(PLACES["vrrp_instance/authentication"] % line).problems
    assert any(f"`{word}`" in problem.message and word in problem.span.text for problem in problems)


@pytest.mark.parametrize("comment", ["# the key is the priority", "! authentication ignores the priority"])
def test_a_comment_hides_no_word_of_a_message(comment: str) -> None:
    problems = loaded(PLACES["vrrp_instance"] % f"priorty 100 {comment}").problems
    assert "did you mean `priority`?" in [problem.suggestion for problem in problems]


BASE64 = f"/{MARKER}Ab3/dEf+Zq7xWv9kLmN0pQr5/u_T-v9kYz="


@pytest.mark.parametrize("value", [secret(), secret().encode().hex(), f"hex:{secret().encode().hex()}", BASE64])
@pytest.mark.parametrize(
    "block",
    [
        "{\nkye 1 VALUE\n}",
        "{\nkey1 VALUE\n}",
        "{\n1 VALUE\n}",
        "{\nkey 1\nVALUE\n}",
        "{\nactive_key VALUE\n}",
        "key 1 VALUE",
        "VALUE",
    ],
)
def test_a_key_without_its_keyword_is_hidden(block: str, value: str) -> None:
    text = PLACES["vrrp_instance"] % f"auth_hmac {block.replace('VALUE', value)}"
    assert loaded(text).problems
    assert leaks(outputs(text)) == {}


def test_a_digest_is_no_key() -> None:
    line = f"digest {'a1' * 16} x"
    assert snippet(line) == line


def test_a_masked_url_keeps_the_columns_of_its_line() -> None:
    assert snippet('script "curl http://a@b.org:it\'s@[::1]/" x') == 'script "curl http://a@b.org:****@[::1]/" x'


@pytest.fixture
def secret_helo_name(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Add the option `secret` to the description of a keyword, and change nothing else."""
    (row,) = (line for line in virtual_servers.TEXT.splitlines() if line.startswith("helo_name "))
    monkeypatch.setattr(virtual_servers, "TEXT", virtual_servers.TEXT.replace(row, f"{row}; secret 1"))
    caches = (schema.schema, schema.secret_words, secret_lines._is_secret, secret_fields._of_class)
    for cached in (*caches, effective_values._keywords):
        cached.cache_clear()
    yield
    for cached in (*caches, effective_values._keywords):
        cached.cache_clear()


@pytest.mark.usefixtures("secret_helo_name")
def test_the_option_alone_hides_another_keyword() -> None:
    assert_hidden_change(PLACES[f"{SERVER}/SMTP_CHECK"], f"helo_name {secret(1)}", f"helo_name {secret(2)}")


@pytest.mark.parametrize("password", ["scr1pt", "pr1ority", "We1ght"])
def test_a_password_without_its_keyword_is_hidden_although_it_resembles_a_keyword(password: str) -> None:
    problems = loaded(PLACES["vrrp_instance"] % f"authentication {{\nauth_pass\n{password}\n}}").problems
    assert problems
    assert password not in repr(problems)


@pytest.mark.parametrize(("path", "word"), [place for place in WITH_URLS if place[1] != "virtualhost"])
def test_arguments_and_queries_are_only_in_the_configuration_and_its_dump(path: str, word: str) -> None:
    line = f'{word} "/bin/curl -u a:%s"' if KEYWORDS[path, word].is_command else f"{word} /a?b=%s"
    old, new = (around(path, word) % (line % secret(version)) for version in (1, 2))
    found = outputs(old, new, around(path, word) % "")
    assert leaks(found).keys() <= {"check", "config", "log of --dump-conf"}
    assert compare(loaded(old).config, loaded(new).config)[0] != ()
    assert recorded(loaded(old).config) != recorded(loaded(new).config)


@pytest.mark.parametrize(
    "line",
    [
        "script /bin/check -p VALUE",
        'script "/bin/check" -pVALUE',
        'script "/bin/check -pVALUE | grep ok"',
        "script \"/bin/check --password='a VALUE' && true\"",
        'script "/bin/check -p VALUE$x > /dev/null"',
        'script "/bin/check -p `VALUE`"',
        'script "PASSWORD=VALUE /bin/check"',
        "script \"'/bin/true -pVALUE'\"",
        'script "/bin/true -pVALUE',
        'scirpt "/bin/true -pVALUE"',
        'script="/bin/true -pVALUE"',
        "script \u201c/bin/true -pVALUE\u201d",
        '}\nscript "/bin/true -pVALUE"',
        '}\nvrrp_script b { script "/bin/true -pVALUE" }',
        "}\nvrrp_instance V {\nnotify /bin/true -pVALUE",
        "}\nvrrp_instance V {\nnotify /bin/true root VALUE",
        '}\nvrrp_instance V {\nvirtual_ipaddress {\nnotify "/bin/true -pVALUE"\n}',
    ],
)
def test_the_daemon_logs_no_argument_of_a_command_with_a_mistake(line: str) -> None:
    text = (
        PLACES["vrrp_instance"] % "track_script {\na\n}"
        + "\nvrrp_script a {\n"
        + line.replace("VALUE", MARKER)
        + "\n}\n"
    )
    lines = [line for _, line in log_lines(check_machine(loaded(text)).problems)]
    assert lines
    assert leaks({"log": "\n".join(lines)}) == {}
