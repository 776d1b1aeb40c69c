from __future__ import annotations

import errno
import re
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.config.interfaces import InterfaceUse, absent_interfaces
from pyvrrp.config.load import ReloadCache
from pyvrrp.config.loaded import Loaded
from pyvrrp.core.notes import Level
from pyvrrp.errors import ConfigProblem, ProblemClass, Severity, Span
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.model.vrrp import Authentication, AuthType
from pyvrrp.runtime.exit_status import ExitStatus
from pyvrrp.runtime.options import Options
from pyvrrp.supervision import configuration
from pyvrrp.supervision.configuration import (
    check_interfaces,
    check_machine,
    dump_values,
    lasting_problems,
    log_lines,
    read,
    reload_refusal,
    start_status,
)
from pyvrrp.tools.outside_checks import count_addresses
from tests.unit.daemon.helpers.samples import VIRTUAL_SERVER, VRRP_INSTANCE

SPAN = Span("/etc/k.conf", 3, 5)


def problem(severity: Severity, kind: ProblemClass = ProblemClass.GENERAL, *, line: int = 3) -> ConfigProblem:
    span = SPAN if line else Span("/etc/k.conf", 0)
    return ConfigProblem(
        span=span, severity=severity, message="x is wrong", effect="ignored", suggestion="write y", kind=kind
    )


def test_a_problem_on_one_line() -> None:
    assert log_lines([problem(Severity.ERROR), problem(Severity.NOTICE, line=0)]) == [
        (Level.ERROR, "/etc/k.conf:3:5: error: x is wrong (ignored); write y"),
        (Level.NOTICE, "/etc/k.conf: notice: x is wrong (ignored); write y"),
    ]


def test_every_severity_has_a_level() -> None:
    assert [level for level, _ in log_lines(problem(severity) for severity in Severity)] == [
        Level.ERROR,
        Level.ERROR,
        Level.WARNING,
        Level.NOTICE,
        Level.NOTICE,
        Level.NOTICE,
    ]


def test_lasting_problems() -> None:
    texts = lasting_problems(problem(severity) for severity in Severity)
    assert [text.split(": ")[1] for text in texts] == ["fatal", "error"]


def test_a_missing_interface_is_no_problem_any_more_when_it_exists() -> None:
    uses = [InterfaceUse(name, problem(Severity.ERROR).span, "V") for name in ("lo", "missing0")]
    (text,) = lasting_problems(absent_interfaces(uses, (), dynamic=False))
    assert "interface missing0 does not exist" in text


REFERENCE = (Path(__file__).resolve().parents[3] / "examples/lvs-nat/director1/keepalived.conf").read_text()
WHOLE = [
    REFERENCE.rstrip().index("\n}\n\n", REFERENCE.index(word)) + 2 for word in ("vrrp_sync_group", "vrrp_instance")
]
"""Where the reference configuration could end and be a whole one."""


def refused(tmp_path: Path, text: str, running: Loaded | None = None) -> str | None:
    path = tmp_path / "keepalived.conf"
    path.write_text(text, encoding="latin-1")
    return reload_refusal(read(Options(config_file=str(path))), running)


@pytest.mark.slow
def test_an_incomplete_file_is_refused(tmp_path: Path) -> None:
    taken = [end for end in range(len(REFERENCE.rstrip())) if refused(tmp_path, REFERENCE[:end]) is None]
    assert taken
    for end in taken:  # between two blocks, a cut cannot be recognised
        assert any(whole <= end <= whole + 2 for whole in WHOLE), REFERENCE[:end]


FLAWED = [
    f"{REFERENCE}}}\n",
    REFERENCE.rstrip().removesuffix("}"),
    REFERENCE.replace("vrrp_instance", "group web {\nvirtual_server 192.0.2.80 80\n}\nvrrp_instance", 1),
    f'{REFERENCE}global_defs {{\nrouter_id "one\n}}\n',
    f"{REFERENCE}include /nonexistent/file.conf\n",
]
FLAWS = ["superfluous brace", "missing brace", "missing opening brace", "quote", "include"]


@pytest.mark.parametrize("text", FLAWED, ids=FLAWS)
def test_a_flaw_that_the_running_configuration_has_too_does_not_prevent_a_reload(tmp_path: Path, text: str) -> None:
    assert refused(tmp_path, text) is not None
    running = read(Options(config_file=str(tmp_path / "keepalived.conf")))
    longer = text.replace("virtual_ipaddress {", "virtual_ipaddress {\n192.0.2.99/24", 1)
    shorter = re.sub(r"\n *advert_int .*", "", text, count=1)
    for changed in (longer, shorter):
        assert changed != text
        assert refused(tmp_path, changed, running) is None
        assert refused(tmp_path, changed.replace(" {", "", 1), running) is not None


@pytest.mark.slow
@pytest.mark.parametrize("text", FLAWED, ids=FLAWS)
def test_an_old_flaw_does_not_hide_that_a_file_is_incomplete(tmp_path: Path, text: str) -> None:
    refused(tmp_path, text)
    running = read(Options(config_file=str(tmp_path / "keepalived.conf")))
    for end in range(text.index("virtual_server 192.0.2.10 ") + 10, text.rindex("connect_port 15000"), 7):
        assert refused(tmp_path, text[:end], running) is not None, text[:end]


@pytest.mark.parametrize("how", ["/dev/null", "/nowhere", "executable"])
def test_an_included_file_can_be_switched_off(tmp_path: Path, how: str) -> None:
    part = tmp_path / "part.conf"
    if how == "executable":
        part.touch(0o755)
    else:
        part.symlink_to(how)
    assert refused(tmp_path, f"{REFERENCE}include part.conf\n") is None
    part.unlink()
    assert refused(tmp_path, f"{REFERENCE}include part.conf\n") is not None


def test_an_empty_file_stays_in_use(tmp_path: Path) -> None:
    """The daemon can run with the installed example, which has only comments: an upgrade reloads it."""
    path = tmp_path / "keepalived.conf"
    path.write_text("# nothing yet\n")
    empty = read(Options(config_file=str(path)))
    assert reload_refusal(empty, empty) is None
    assert reload_refusal(empty, replace(empty, statements=1)) is not None


@pytest.mark.parametrize(
    "text",
    [
        "",
        "\n# nothing\n",
        "<!DOCTYPE html>\n<html><body><h1>502 Bad Gateway</h1></body></html>\n",
        "vrrp:\n  instances:\n    - name: V\n",
        "\0" * 4096,
        "".join(chr(number % 256) for number in range(3000)),
        f"<<<<<<< HEAD\n{REFERENCE}=======\n>>>>>>> other\n",
        f"--- a\n+++ b\n@@ -1 +1 @@\n{REFERENCE}",
        f"{REFERENCE}\ninclude /nonexistent/file.conf\n",
    ],
    ids=["empty", "comments", "html", "yaml", "zeros", "binary", "merge", "diff", "include"],
)
def test_a_file_that_is_not_a_configuration_is_refused(tmp_path: Path, text: str) -> None:
    assert refused(tmp_path, text) is not None


@pytest.mark.parametrize("place", ["priority", "192.0.2.10"])
def test_two_versions_of_a_line_are_refused(tmp_path: Path, place: str) -> None:
    """Also inside a block, where an unknown word is no damage."""
    line = next(line for line in REFERENCE.splitlines(keepends=True) if place in line)
    merged = f"<<<<<<< HEAD\n{line}=======\n{line}>>>>>>> other\n"
    assert "two versions were merged" in str(refused(tmp_path, REFERENCE.replace(line, merged)))


@pytest.mark.parametrize("more", ["", "a_misspelled_word 3\n", "include /nonexistent/*.conf\n", "global_defs {\n}\n"])
def test_minor_problems_do_not_prevent_a_reload(tmp_path: Path, more: str) -> None:
    assert refused(tmp_path, f"{REFERENCE}\n{more}") is None


@pytest.mark.parametrize(
    ("problems", "wrong"),
    [
        ((), False),
        ((problem(Severity.ERROR, ProblemClass.UNKNOWN_KEYWORD),), False),
        ((problem(Severity.WARNING, ProblemClass.SECURITY),), False),
        ((problem(Severity.FATAL),), True),
        ((problem(Severity.ERROR, ProblemClass.MISSING_EOB),), True),
        ((problem(Severity.ERROR, ProblemClass.UNMATCHED_QUOTE),), True),
        ((replace(problem(Severity.WARNING), damage=True),), True),
    ],
)
def test_configurations_that_a_reload_refuses(problems: tuple[ConfigProblem, ...], wrong: bool) -> None:
    assert (reload_refusal(Loaded(Config(), problems)) is not None) is wrong


@pytest.mark.parametrize(
    ("problems", "status"),
    [
        ((), ExitStatus.OK),
        ((problem(Severity.ERROR, ProblemClass.MISSING_EOB),), ExitStatus.OK),
        ((problem(Severity.FATAL),), ExitStatus.CONFIG),
        ((problem(Severity.FATAL), problem(Severity.FATAL, ProblemClass.FILE_NOT_FOUND)), ExitStatus.NO_CONFIG),
    ],
)
def test_exit_status_of_a_start(problems: tuple[ConfigProblem, ...], status: ExitStatus) -> None:
    assert start_status(Loaded(Config(), problems)) is status


def test_files_are_read_with_the_config_id(tmp_path: Path) -> None:
    conf = tmp_path / "k.conf"
    conf.write_text("@left instance L\n@right instance R\n")
    reading = read(Options(config_file=str(conf), config_id="right"))
    assert (reading.config.global_defs.instance, reading.problems) == ("R", ())


def test_a_missing_file_is_reported() -> None:
    reading = read(Options(config_file="/nowhere/k.conf"))
    assert start_status(reading) is ExitStatus.NO_CONFIG
    assert "/nowhere/k.conf" in log_lines(reading.problems)[0][1]
    assert "/nowhere/k.conf does not exist" in str(reload_refusal(reading))


@pytest.mark.parametrize("dynamic", [False, True])
def test_missing_devices_do_not_prevent_a_start(dynamic: bool) -> None:
    uses = (InterfaceUse("lo", SPAN, "vrrp_instance A"), InterfaceUse("no-such-dev", SPAN, "vrrp_instance B"))
    config = Config(global_defs=GlobalDefs(dynamic_interfaces=dynamic))
    reading = check_interfaces(Loaded(config, (), uses))
    assert start_status(reading) is ExitStatus.OK
    (found,) = reading.problems
    assert "no-such-dev" in found.message
    # A reload refuses an unknown device as a spelling mistake, except with dynamic_interfaces.
    assert (reload_refusal(reading, Loaded(config, ())) is None) is dynamic
    assert reload_refusal(reading, Loaded(config, (), uses)) is None


def test_the_dump_contains_no_secrets() -> None:
    instance = replace(VRRP_INSTANCE, authentication=Authentication(type=AuthType.PASS, password=b"hush"))
    text = "\n".join(dump_values(Config(vrrp_instances=(instance,))))
    assert "password = (not shown)" in text
    assert "hush" not in text


def test_the_dump_names_every_value() -> None:
    text = "\n".join(dump_values(Config(vrrp_instances=(VRRP_INSTANCE,), virtual_servers=(VIRTUAL_SERVER,))))
    assert text.startswith("configuration: Config\n  global_defs: GlobalDefs\n    router_id = none\n")
    assert "\n  vrrp_instances: VrrpInstance\n    name = A\n" in text
    assert "\n    virtual_ipaddress: VirtualAddress\n      interface = 192.0.2.10/24\n" in text
    assert "\n    state = BACKUP\n" in text
    assert "\n    unicast_peer = none\n" in text
    assert "scheduler = wlc" in text


def test_a_misc_check_without_a_usable_script_is_removed(tmp_path: Path) -> None:
    text = "".join(
        f"real_server 10.0.0.{number} 80 {{\nalpha\nMISC_CHECK {{\nmisc_path {script}\n}}\n}}\n"
        for number, script in ((1, "/bin/true"), (2, tmp_path / "absent"), (3, tmp_path))
    )
    file = tmp_path / "keepalived.conf"
    file.write_text(f"virtual_server 192.0.2.10 80 {{\nprotocol TCP\n{text}}}\n")
    reading = check_machine(read(Options(config_file=str(file))))
    (virtual,) = reading.config.virtual_servers
    assert [len(server.checkers) for server in virtual.real_servers] == [1, 0, 0]
    reported = [problem for problem in reading.problems if "misc_path" in problem.message]
    assert len(reported) == 2
    assert all("without another check, the server counts as up" in problem.effect for problem in reported)


def test_scripts_whose_disk_does_not_answer_are_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "keepalived.conf"
    server = "real_server 10.0.0.1 80 {\nMISC_CHECK {\nmisc_path /far/check\n}\n}\n"
    file.write_text(f"virtual_server 192.0.2.10 80 {{\nprotocol TCP\n{server}}}\n")
    monkeypatch.setattr(configuration, "script_problems", lambda *arguments, **options: time.sleep(600))
    reading = check_machine(read(Options(config_file=str(file))), patience=0.1)
    assert len(reading.config.virtual_servers[0].real_servers[0].checkers) == 1
    (problem,) = [
        problem for problem in reading.problems if "the scripts cannot be checked: no answer" in problem.message
    ]
    assert problem.severity is Severity.WARNING


@pytest.mark.parametrize(("address", "fitting"), [("10.0.{}.{}", 255), ("fe80::{}:{}", 255)])
def test_addresses_that_are_not_advertised_are_reported(tmp_path: Path, address: str, fitting: int) -> None:
    def found(count: int) -> list[str]:
        path = tmp_path / "keepalived.conf"
        lines = "\n".join(address.format(number // 250, number % 250) for number in range(count))
        name = "vrrp_instance V {\ninterface no-such-dev\nvirtual_router_id 5\n"
        path.write_text(f"{name}virtual_ipaddress {{\n{lines}\n}}\n}}\n")
        return [problem.message for problem in count_addresses(read(Options(config_file=str(path)))).problems]

    assert found(fitting) == []
    assert found(300) == [f"V has 300 addresses, but an advertisement has room for {fitting}"]


SHORTAGE = """
import resource, sys
from pathlib import Path
from pyvrrp.config.load import ReloadCache
from pyvrrp.supervision.configuration import read
from pyvrrp.runtime.options import Options

def write(servers):
    text = "virtual_server 10.0.%d.%d 80 {\\n lvs_sched rr\\n protocol TCP\\n real_server 127.0.0.1 80 {\\n }\\n}\\n"
    Path(sys.argv[1]).write_text("".join(text % divmod(number, 256) for number in range(servers)))

options, cache = Options(config_file=sys.argv[1]), ReloadCache()
write(1)
read(options, cache)
size = int(Path("/proc/self/statm").read_text().split()[0]) * resource.getpagesize()
resource.setrlimit(resource.RLIMIT_AS, (size + (8 << 20), size + (8 << 20)))
write(8000)
try:
    read(options, cache)
except MemoryError:
    pass
else:
    raise AssertionError("there is enough memory")
write(2)
assert len(read(options, cache).config.virtual_servers) == 2
"""


@pytest.mark.slow
def test_without_memory_for_a_larger_file_the_next_one_is_read(tmp_path: Path) -> None:
    command = [sys.executable, "-c", SHORTAGE, str(tmp_path / "conf")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, done.stderr


def test_without_memory_for_a_copy_a_larger_file_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse() -> int:
        raise OSError(errno.ENOMEM, "Cannot allocate memory")

    conf, cache = tmp_path / "conf", ReloadCache()
    conf.write_text("global_defs {\n}\n")
    read(Options(config_file=str(conf)), cache)
    conf.write_text("global_defs {\n router_id a\n}\n")
    monkeypatch.setattr(configuration, "_MORE_LINES", 0)
    monkeypatch.setattr("os.fork", refuse)
    with pytest.raises(MemoryError):
        read(Options(config_file=str(conf)), cache)


def test_too_many_processes_are_no_lack_of_memory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse() -> int:
        raise OSError(errno.EAGAIN, "Resource temporarily unavailable")

    conf, cache = tmp_path / "conf", ReloadCache(lines=1)
    conf.write_text("global_defs {\n router_id a\n}\n")
    monkeypatch.setattr(configuration, "_MORE_LINES", 0)
    monkeypatch.setattr("os.fork", refuse)
    assert read(Options(config_file=str(conf)), cache).config.global_defs.router_id == "a"


MEASURE_MEMORY = """
import re, sys
from pyvrrp.supervision.configuration import read
from pyvrrp.runtime.options import Options

def memory(name):
    return int(re.search(rf"{name}:\\s+(\\d+)", open("/proc/self/status").read())[1])

before = memory("VmRSS")
loaded = read(Options(config_file=sys.argv[1]))
assert len(loaded.config.virtual_servers) == 2500 and not loaded.problems
print((memory("VmRSS") - before) / (memory("VmHWM") - before))
"""


@pytest.mark.slow
def test_the_memory_for_parsing_a_large_file_is_returned(tmp_path: Path) -> None:
    """Python returns only whole arenas. With gaps between the statements, 70 % of the peak and more stay in use."""
    real = " real_server 10.{}.{}.{} 80 {{\n  weight 1\n  TCP_CHECK {{\n   connect_timeout 3\n  }}\n }}\n"
    options = " delay_loop 120\n lb_algo rr\n lb_kind NAT\n protocol TCP\n"
    with (tmp_path / "site.conf").open("w") as file:
        for high, low in (divmod(number, 250) for number in range(2500)):
            servers = "".join(real.format(high, low, number) for number in range(1, 16))
            file.write(f"virtual_server 172.16.{high}.{low} 80 {{\n{options}{servers}}}\n")
    command = [sys.executable, "-c", MEASURE_MEMORY, file.name]
    kept = (float(subprocess.check_output(command)) for _ in range(5))  # it varies from 20 to 55 % by chance
    assert any(share < 0.62 for share in kept)
