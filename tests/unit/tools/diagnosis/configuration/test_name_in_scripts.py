"""Without the name keepalived, a script that needs it for a failover stops the start."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from pyvrrp.errors import Severity
from pyvrrp.tools.diagnosis import doctor, examinations
from pyvrrp.tools.diagnosis.case import Programs
from pyvrrp.tools.installation import system_files
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web

CHECK = "vrrp_script chk {\nscript /bin/site\n}\n" + web(more="track_script {\nchk\n}")
NOTIFY = web(more="notify_fault /bin/site")
ENDING = [
    "killall keepalived",
    "/usr/bin/pkill -9 keepalived",
    "kill $(pidof keepalived)",
    'pid=$(pgrep -o keepalived)\nkill -TERM "$pid"',
    "ps -ef | grep keepalived | awk '{print $2}' | xargs kill",
    "systemctl status keepalived\nsystemctl restart keepalived.service",
    "logger down && systemctl disable --now keepalived",
    "systemctl start keepalived",
    "service keepalived stop",
    "/etc/init.d/keepalived restart",
    "NAME=keepalived\nsystemctl stop $NAME",
    "/etc/keepalived/give-up.sh",
    "pkill keepalive",
    "kill $(ps -ef | grep [k]eepalived | awk '{print $2}')",
    "start-stop-daemon --stop --name keepalived",
    "for name in nginx keepalived; do systemctl stop $name; done",
    'echo "attempt #2" && killall -v keepalived',
    'echo "$(date) $(killall keepalived)"',
    "curl -s localhost || killall keepalived",
    "cat <<EOF >/run/state\ndown\nEOF\nkillall keepalived",
    "cat <<EOF | sh\nkillall keepalived\nEOF",
    'os.system("killall keepalived")',
]


def severities(conf: str, script: str, unlike: tuple[str, ...] = ("process", "unit", "init")) -> list[Severity]:
    files = {"/bin/site": f"#!/bin/sh\n{script}\n", "/etc/keepalived/give-up.sh": "#!/bin/sh\nkillall keepalived\n"}
    case = case_of(conf, HOST, Programs(read=files.get, unlike_keepalived=unlike))
    return [found.severity for found in doctor._of_file(case) if "does not find pyvrrp" in found.message]


@pytest.mark.parametrize("conf", [CHECK, NOTIFY], ids=["check", "notify"])
@pytest.mark.parametrize("script", ENDING)
def test_a_script_that_ends_keepalived_needs_the_name(conf: str, script: str) -> None:
    assert severities(conf, script) == [Severity.WARNING]
    assert severities(conf, script, unlike=()) == []


@pytest.mark.parametrize(
    "script",
    [
        'echo "$3 $(pidof keepalived)" >>/run/states',
        "systemctl status keepalived >>/run/states",
        "killall -0 keepalived && systemctl restart nginx",
        "pkill -USR1 keepalived",
    ],
)
def test_only_a_check_depends_on_finding_keepalived(script: str) -> None:
    assert severities(NOTIFY, script) == [Severity.NOTICE]
    assert severities(CHECK, script) == [Severity.WARNING]


@pytest.mark.parametrize("conf", [CHECK, NOTIFY], ids=["check", "notify"])
@pytest.mark.parametrize(
    "script",
    [
        'logger "run systemctl restart keepalived"',
        'echo "$(date) service keepalived stop" >>/run/states',
        'echo "`date` (web) the service is down, keepalived will stop" >>/run/states',
        'echo failover | mail -s "service keepalived restart" root',
        'curl -d "text=service down on keepalived master, start failover" http://chat/',
        'MSG="service keepalived stop"\nlog "$MSG"',
        "cat <<EOF | sendmail root\nTo go back, run: systemctl restart keepalived\nEOF",
        "exit 1  # was: killall keepalived",
        "pkill pyvrrpd || pkill keepalived",
    ],
)
def test_a_message_or_a_script_for_both_daemons_stops_no_start(conf: str, script: str) -> None:
    assert severities(conf, script) == [Severity.NOTICE]


@pytest.mark.parametrize(
    "script",
    [
        "systemctl start nginx >>/var/log/keepalived 2>&1",
        "ps aux | grep nginx | grep -v keepalived | awk '{print $2}' | xargs kill",
        "ps aux | grep nginx | grep -Ev 'grep|keepalived'",
        'ps aux | egrep -iv "keepalived|grep" | grep -c nginx',
        "ps aux | grep nginx | grep -v -e grep -e keepalived",
        "ps aux | /bin/grep --invert-match '[k]eepalived' | grep -q nginx",
        "ps -C nginx | logger -t keepalived",
        "for file in /etc/keepalived/*; do pkill -f $file; done",
    ],
)
def test_the_name_can_mean_something_else(script: str) -> None:
    assert severities(CHECK, script) == []


@pytest.mark.parametrize(
    "script",
    [
        "ps aux | grep -v grep | grep -q keepalived",
        "ps aux | grep keepalived | grep -Ev 'grep|keepalived -t'",
        "ps aux | grep -E 'nginx|keepalived' | grep -v grep",
    ],
)
def test_a_search_counts_beside_one_that_leaves_lines_out(script: str) -> None:
    assert severities(CHECK, script) == [Severity.WARNING]


def test_a_script_counts_only_if_an_instance_or_its_group_tracks_it() -> None:
    unused = "vrrp_script chk {\nscript /bin/site\n}\n" + web()
    assert severities(unused, "killall keepalived") == [Severity.NOTICE]
    (name,) = re.findall(r"vrrp_instance (\S+)", unused)
    group = f"vrrp_sync_group G {{\ngroup {{\n{name}\n}}\ntrack_script {{\nchk\n}}\n}}\n"
    assert severities(unused + group, "killall keepalived") == [Severity.WARNING]


def test_the_service_gives_the_process_its_name(monkeypatch: pytest.MonkeyPatch) -> None:
    """On RHEL, the PATH of sudo has only the real keepalived."""
    monkeypatch.setattr(system_files, "has_name_keepalived", lambda: True)
    monkeypatch.setattr(system_files, "leads_to_pyvrrp", lambda path: False)
    assert "process" not in examinations._programs().unlike_keepalived


@pytest.mark.parametrize("page", ["replace-keepalived.md", "databases.md"])
def test_the_steps_of_the_manual_take_the_name(page: str) -> None:
    text = (Path(__file__).parents[5] / "docs" / page).read_text().partition("\n## Replace")[2]
    first = re.findall(r"```sh\n(.*?)```", text, re.DOTALL)[0].strip()
    assert first.startswith("pyvrrp doctor --before-start --as-keepalived && pyvrrp install --as-keepalived --yes &&")
