"""A reload is refused if a new error takes a tracker, the authentication, a real server or a check from its block."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.config.load import ReloadCache
from pyvrrp.config.loaded import Loaded
from pyvrrp.errors import Severity
from pyvrrp.model.config import Config
from pyvrrp.runtime.options import Options
from pyvrrp.supervision import configuration
from pyvrrp.supervision.reload.dropped import reload_refusal_for_removals
from tests.unit.config.helpers.files import source

PASSWORD = "authentication {\nauth_type PASS\nauth_pass s3cret\n}\n"
HMAC = f"auth_hmac {{\nkey 1 hex:{'ab' * 32}\nactive_key 1\n}}\n"
TCP = "TCP_CHECK {\nconnect_timeout 3\n}\n"
HTTP = "HTTP_GET {\nurl {\npath /ready\n}\n}\n"
MISC = 'MISC_CHECK {\nmisc_path "/bin/echo ok"\n}\n'
MISSING = "MISC_CHECK {\nmisc_path /missing\n}\n"
FIRST = f"real_server 10.0.0.21 80 {{\n{TCP}}}\n"
SECOND = f"real_server 10.0.0.22 80 {{\n{HTTP}{MISC}}}\n"
LAST = "real_server 10.0.0.23 80 {\nFILE_CHECK {\ntrack_file flag\n}\nBFD_CHECK {\nname link\n}\n}\n"
GOOD = f"""\
global_defs {{
script_user root
enable_script_security
}}
vrrp_script nginx {{
script "/bin/true nginx"
interval 2
}}
vrrp_script uplink {{
script /bin/false
}}
track_file flag {{
file /run/flag
}}
vrrp_track_process sshd {{
process sshd
}}
vrrp_track_unit proxy {{
unit haproxy.service
}}
bfd_instance link {{
neighbor_ip 192.0.2.254
}}
vrrp_sync_group pair {{
group {{
inside
outside
}}
track_process {{
sshd
}}
}}
vrrp_instance web {{
interface eth0
virtual_router_id 5
{PASSWORD}track_virtual_servers
track_gateway 192.0.2.254
track_script {{
nginx weight -20
uplink
}}
track_file {{
flag
}}
track_bfd {{
link
}}
track_unit {{
proxy
}}
track_interface {{
eth7 weight 5
}}
virtual_ipaddress {{
192.0.2.10
}}
}}
vrrp_instance inside {{
interface eth0
virtual_router_id 6
virtual_ipaddress {{
192.0.2.11
}}
{HMAC}}}
vrrp_instance outside {{
interface eth0
virtual_router_id 7
virtual_ipaddress {{
192.0.2.12
}}
}}
vrrp_instance single {{
interface eth0
virtual_router_id 8
virtual_ipaddress {{
192.0.2.13
}}
track_script {{
uplink # the only one
}}
}}
virtual_server 192.0.2.10 80 {{
lb_algo rr
lb_kind NAT
protocol TCP
{FIRST}{SECOND}{LAST}}}
virtual_server fd00::10 443 {{
lb_algo rr
lb_kind DR
protocol TCP
real_server FD00:0::0021 443 {{ PING_CHECK {{ }} }}
real_server fd00::22 {{ PING_CHECK {{ }} }}
}}
server_changes {{
[fd00::23]:443 weight 2 [fd00::10]:tcp:443
}}
"""


@pytest.fixture(autouse=True)
def without_forks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(configuration, "wait_for", lambda work, *arguments, **options: work())


def read(text: str) -> Loaded:
    expanded = source(text)
    return configuration.check_scripts(replace(load(expanded), source=expanded), 5)


def edited(*pairs: tuple[str, str], text: str = GOOD) -> str:
    for old, new in pairs:
        assert old in text
        text = text.replace(old, new, 1)
    return text


def parts(config: Config) -> Counter[tuple[object, ...]]:
    found: Counter[tuple[object, ...]] = Counter()
    for instance in config.vrrp_instances:
        router = instance.virtual_router_id
        found.update((router, kind, tracker.name) for kind, tracker in instance.tracked)
        words = ("authentication", "auth_hmac", "track_gateway", "track_virtual_servers")
        found.update((router, word) for word in words if getattr(instance, word))
    for pool in config.virtual_servers:
        for server in pool.real_servers:
            checks = (*server.checkers, *server.tracked_checks)
            found.update((str(server.endpoint), type(part).__name__) for part in (server, *checks))
    return found


def refusal(*pairs: tuple[str, str], running: str = GOOD) -> str | None:
    old, new = read(running), read(edited(*pairs, text=running))
    assert any(problem.severity is Severity.ERROR for problem in new.problems)
    assert configuration.reload_refusal(new, old) is None
    return reload_refusal_for_removals(old, new)


@pytest.mark.parametrize(
    ("old", "new", "lost"),
    [
        ('"/bin/true nginx"', "“/bin/true nginx”", "track_script nginx of web"),
        ("/bin/false", "/bin/flase", "track_script uplink of web and track_script uplink of single"),
        ("script_user root", "script_user rooot", "track_script nginx of web"),
        ("vrrp_script nginx", "vrrp_script ngnix", "track_script nginx of web"),
        ("nginx weight -20", "nginx -20", "track_script nginx of web"),
        ("track_script {\nuplink", "track_scripts {\nuplink", "track_script uplink of single"),
        ("uplink # the only one", "check_of_the_provider", "track_script uplink of single"),
        ("file /run/flag", "path /run/flag", "track_file flag of web"),
        ("neighbor_ip 192.0.2.254", "neighbor_ip 192.0.2,254", "track_bfd link of web"),
        ("unit haproxy", "units haproxy", "track_unit proxy of web"),
        ("eth7 weight 5", "eth7 wieght 5", "track_interface eth7 of web"),
        ("process sshd\n", "proces sshd\n", "track_process sshd of inside and track_process sshd of outside"),
        ("inside\noutside", "inside\noutsid", "track_process sshd of outside"),
        ("vrrp_sync_group pair", "vrrp_sync_group the pair", "track_process sshd of inside"),
        ("track_virtual_servers", "track_virtual_server", "track_virtual_servers of web"),
        ("track_gateway 192.0.2.254", "track_gateway 192.0.2,254", "track_gateway of web"),
        ("auth_type PASS", "auth_type pass", "the authentication of web"),
        ("auth_pass s3cret", "auth_pas s3cret", "the authentication of web"),
        ("auth_pass s3cret\n", "", "the authentication of web"),
        ("auth_hmac", "auth_hmca", "the authentication of inside"),
        ("10.0.0.21 80", "10.0.0,21 80", "real server 10.0.0.21:80 of 192.0.2.10:80"),
        ("10.0.0.21 80", "1O.O.O.21 80", "real server 10.0.0.21:80"),
        ("10.0.0.21 80", "10.0.0.321 80", "real server 10.0.0.21:80"),
        ("10.0.0.21 80", "10.0.0.21:80", "real server 10.0.0.21:80"),
        ("10.0.0.21 80", "10.0.0.2180", "real server 10.0.0.21:80"),
        ("10.0.0.21 80", "10.0.0.21 80800", "real server 10.0.0.21:80"),
        ("10.0.0.21 80", "$FIRST 80", "real server 10.0.0.21:80"),
        ("FD00:0::0021", "FD00:0:0021", "real server [fd00::21]:443"),
        ("real_server 10.0.0.23", "realserver 10.0.0.23", "real server 10.0.0.23:80"),
        (LAST, "inclde servers/*.conf\n", "real server 10.0.0.23:80"),
        (LAST, "~SEQ(i, 23, x) real_server 10.0.0.${i} 80 { }\n", "real server 10.0.0.23:80"),
        ("PING_CHECK { }", "PING_CHECK { } NEW_CHECK { }", "real server [fd00::22]:443"),
        ("443 weight 2", "443 weight two", "real server [fd00::23]:443"),
        ("/bin/echo", "/missing", "MISC_CHECK of 10.0.0.22:80"),
        ('misc_path "/bin/echo ok"', "misc_path", "MISC_CHECK of 10.0.0.22:80"),
        ("path /ready", "paht /ready", "HTTP_GET of 10.0.0.22:80"),
        (TCP, MISSING, "TCP_CHECK of 10.0.0.21:80"),
        ("track_file flag\n}\nBFD", "track_file flg\n}\nBFD", "FILE_CHECK of 10.0.0.23:80"),
        ("BFD_CHECK", "BFD_CHEK", "BFD_CHECK of 10.0.0.23:80"),
    ],
)
def test_a_mistake_that_removes_a_part_is_refused(old: str, new: str, lost: str) -> None:
    assert (refusal((old, new)) or "").startswith(f"a new error would remove {lost}")


def test_an_instance_with_a_new_name_is_the_same() -> None:
    found = refusal(("vrrp_instance web", "vrrp_instance shop"), ("auth_type PASS", "auth_type pass"))
    assert (found or "").startswith("a new error would remove the authentication of shop")


def test_a_saved_server_for_which_no_check_fits_any_more_is_not_dropped() -> None:
    script = "MISC_CHECK { misc_path /bin/true }"
    found = refusal(("PING_CHECK { }", script), ("PING_CHECK { }", script))
    assert (found or "").startswith("a new error would remove real server [fd00::23]:443")


def with_space(word: str) -> str:
    return f"{word[: len(word) // 2]} {word[len(word) // 2 :]}"


@pytest.mark.slow
@pytest.mark.parametrize(
    "typo",
    [
        pytest.param(lambda word: word[:-1], id="last letter"),
        pytest.param("“{}”".format, id="pasted quotes"),
        *(
            pytest.param(typo, id=name, marks=pytest.mark.release)
            for name, typo in {
                "first letter": lambda word: word[1:],
                "semicolon": "{};".format,
                "equals sign": "{} =".format,
                "no-break space": "{}\xa0".format,
                "parameter": "$X".format,
                "capitals": str.swapcase,
                "space": with_space,
            }.items()
        ),
    ],
)
def test_no_typo_with_an_error_removes_a_part_unnoticed(typo: Callable[[str], str]) -> None:
    """A reader fails here if its error does not say what it `removes`."""
    text = GOOD.partition("server_changes")[0]
    running, refused, unnoticed = read(text), 0, []
    # A valid new name or address of a block is an edit on purpose, even if other lines do not fit it.
    for found in re.finditer(r"(?m)^(?:vrrp_instance|virtual_server) .*|([^\s{}]+)", text):
        if not found[1]:
            continue
        new = read(text[: found.start()] + typo(found[1]) + text[found.end() :])
        has_errors = any(problem.severity is Severity.ERROR for problem in new.problems)
        if has_errors and parts(running.config) - parts(new.config):
            if configuration.reload_refusal(new, running) or reload_refusal_for_removals(running, new):
                refused += 1
            else:
                unnoticed.append(text[: found.start()].rpartition("\n")[2] + typo(found[1]))
    assert unnoticed == []
    assert refused > 20


NEW_SCRIPT = "vrrp_script nginx2 {\nscript /missing\n}\nvrrp_script uplink"


@pytest.mark.parametrize(
    "removal",
    [
        pytest.param(("nginx weight -20\n", ""), id="tracker"),
        pytest.param(("track_script {\nuplink # the only one\n}\n", ""), id="last tracker"),
        pytest.param(("inside\noutside", "inside"), id="member of a group"),
        pytest.param(("track_virtual_servers\n", ""), id="tracked pools"),
        pytest.param((PASSWORD, ""), id="password"),
        pytest.param((PASSWORD, HMAC), id="password for keys"),
        pytest.param((PASSWORD, PASSWORD + "version 3\n"), id="version 3"),
        pytest.param((FIRST, ""), id="server"),
        pytest.param((TCP, ""), id="last check"),
        pytest.param((HTTP, ""), id="one of two checks"),
    ],
)
@pytest.mark.parametrize(
    "mistakes",
    [
        pytest.param([("virtual_router_id 5\n", "virtual_router_id 5\ndont_care yes\nPriority 95\n")], id="keyword"),
        pytest.param([("virtual_router_id 8\n", "virtual_router_id 8\nnotify_master /missing\n")], id="notify"),
        pytest.param([("interval 2", "interval soon")], id="setting of a script"),
        pytest.param([("vrrp_script uplink", NEW_SCRIPT), ("uplink\n}", "uplink\nnginx2\n}")], id="new tracker"),
        pytest.param([("uplink\n}", "uplink\nundefined\n}")], id="undefined tracker"),
        pytest.param([("10.0.0.22 80 {\n", "10.0.0.22 80 {\nlb_kind nat\nweight heavy\n")], id="setting of a server"),
        pytest.param([(MISC, MISC + MISSING)], id="new check"),
        pytest.param([(LAST, f"{LAST}real_server 10.0.0.24 80 {{\n{MISSING}}}\n")], id="check of a new server"),
        *(
            pytest.param([(LAST, f"{LAST}{line} {{\n{TCP}}}\n")], id=line)
            for line in (
                "real_server 10.0.0,24 80",
                "real_server 10.0.0.24:80",
                "real_server 10.0.0.24 8o",
                "real_server 10.0.0.300 80",
                "real_server web4.example.com 80",
                "real_server  80",
                "real_server fd00::24 80",
                "real_server 10.0.0.22 80",
                "real_sever 10.0.0.24 80",
                "real_sever 10.0.0.21 8080",
            )
        ),
    ],
)
def test_a_removal_on_purpose_works_beside_an_unrelated_error(
    removal: tuple[str, str], mistakes: list[tuple[str, str]]
) -> None:
    assert refusal(removal, *mistakes) is None


def test_an_error_of_the_running_file_is_not_new_in_another_server() -> None:
    running = edited((TCP, TCP + MISSING))
    added = (LAST, f"{LAST}real_server 10.0.0.24 80 {{\n{MISSING}}}\n")
    assert refusal((TCP, ""), added, running=running) is None


def test_a_reload_keeps_the_text_for_the_errors_of_scripts(tmp_path: Path) -> None:
    """Only while there is an error: the text of a large file needs much memory."""
    path, memory = tmp_path / "keepalived.conf", ReloadCache()

    def reread(script: str) -> Loaded:
        path.write_text(edited(("/bin/false", script)))
        loaded = configuration.read(Options(config_file=str(path)), memory)
        return configuration.check_machine(replace(loaded, interfaces=()))

    running = reread("/bin/false")
    assert reread("/bin/true").source is None
    assert "track_script uplink of web" in (reload_refusal_for_removals(running, reread("/missing")) or "")
