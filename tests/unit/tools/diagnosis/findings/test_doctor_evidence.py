"""A guess of `pyvrrp doctor` is a notice, and what the daemon has observed counts more than a conclusion."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address, ip_interface
from typing import Any

import pytest

from pyvrrp.core.vrrp.snapshot import InstanceTracker, SeenPriority, TrackerSnapshot
from pyvrrp.errors import Severity
from pyvrrp.tools.diagnosis import doctor
from pyvrrp.tools.diagnosis.case import Case, Programs
from pyvrrp.tools.diagnosis.configuration.failover import gateways
from pyvrrp.tools.diagnosis.configuration.master_only import master_only
from pyvrrp.tools.diagnosis.configuration.scripts import long_sleeps, shell_errors, useless_scripts
from pyvrrp.tools.diagnosis.configuration.weights import small_weights
from pyvrrp.tools.diagnosis.examinations import Examination, diagnose
from pyvrrp.tools.diagnosis.facts import Route
from pyvrrp.tools.diagnosis.findings.evidence import clients_get_answers
from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall
from pyvrrp.tools.diagnosis.firewalls.iptables_rules import read_iptables
from pyvrrp.tools.diagnosis.host.director import return_paths
from pyvrrp.tools.diagnosis.pools import pool_traffic
from pyvrrp.tools.diagnosis.services.local_services import stopped_services
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS, MASTER, NOW, OTHER, READY
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import ETH1, HOST, pool, web

PROBLEM, NOTICE, NOTHING = [Severity.WARNING], [Severity.NOTICE], list[Severity]()
STOP = "systemctl stop keepalived"


def verdicts(case: Case, examination: Examination) -> list[Severity]:
    return [found.severity for found in diagnose(case, [examination])]


def tracking(script: str, options: str = "", more: str = "", first: str = "#!/bin/sh") -> Case:
    conf = f"vrrp_script chk {{\nscript /check\n{options}\n}}\n" + web(more=f"track_script {{\nchk\n}}\n{more}")
    return case_of(conf, HOST, Programs(read={"/check": f"{first}\n{script}\n"}.get))


def running(case: Case, *, is_up: bool = True, stderr: str = "", other: int | None = None, **state: Any) -> Case:
    """Adds the status of a daemon. `other` is the priority of a connected director."""
    assert EXAMPLE_STATUS.vrrp is not None
    result = InstanceTracker(kind="track_script", name="chk", is_up=is_up, failure="" if is_up else "fails")
    instance = replace(MASTER, **{"name": "web", "trackers": (result,), "seen_priority": None, **state})
    script = TrackerSnapshot(kind="track_script", name="chk", state="", stderr=stderr)
    others = None if other is None else (replace(OTHER, instances=(replace(READY, priority=other),)),)
    vrrp = replace(EXAMPLE_STATUS.vrrp, instances=(instance,), trackers=(script,))
    return replace(case, status=replace(EXAMPLE_STATUS, vrrp=vrrp, other_directors=others))


@pytest.mark.parametrize(
    ("script", "otherwise"),
    [("docker inspect gateway | grep -qx true", NOTICE), ("systemctl is-active gateway", PROBLEM)],
)
def test_a_succeeding_tracker_shows_that_its_service_runs(script: str, otherwise: list[Severity]) -> None:
    case = tracking(script)
    case.host = replace(HOST, settings={"gateway": {"/etc/gateway.conf": ""}}, sysctls={"net/ipv4/ip_nonlocal_bind": 0})
    assert verdicts(running(case), stopped_services) == NOTHING
    assert verdicts(running(case, is_up=False), stopped_services) == otherwise
    assert verdicts(case, stopped_services) == otherwise


def test_success_does_not_show_that_a_tracker_can_fail() -> None:
    assert verdicts(running(tracking("pidof web\nexit 0")), useless_scripts) == PROBLEM


@pytest.mark.parametrize(("state", "expected"), [("BACKUP", NOTHING), ("MASTER", PROBLEM)])
def test_a_check_that_a_backup_passes_is_not_only_for_masters(state: str, expected: list[Severity]) -> None:
    case = tracking("pidof haproxy", more='notify_backup "/bin/systemctl stop haproxy.socket"')
    assert verdicts(running(case, state=state), master_only) == expected


def test_a_backup_passes_a_request_to_the_vip_only_while_there_is_a_master() -> None:
    assert verdicts(running(tracking("curl -f http://192.0.2.10/"), state="BACKUP"), master_only) == PROBLEM


@pytest.mark.parametrize(("last_advert", "expected"), [(NOW, NOTHING), (1, PROBLEM), (None, PROBLEM)])
def test_arriving_advertisements_pass_rp_filter(last_advert: int | None, expected: list[Severity]) -> None:
    routes = {ip_address("192.0.2.2"): Route(device="eth1")}
    case = case_of(web(), replace(HOST, routes=routes, sysctls={"net/ipv4/conf/all/rp_filter": 1}))
    assert verdicts(running(case, state="BACKUP", last_advert=last_advert), return_paths) == expected


@pytest.mark.parametrize(
    ("action", "expected"),
    [
        *(
            (action, NOTHING)
            for action in ("exit -1", 'exit "2"', "exit", STOP, "killall keepalived", "pkill -9 pyvrrpd")
        ),
        *((action, NOTHING) for action in ("/etc/init.d/keepalived stop", "pyvrrp failover", "ip link set eth0 down")),
        ("/opt/give-up.sh", NOTICE),
        *((action, PROBLEM) for action in ("systemctl restart web", "killall -0 keepalived", "logger keepalived down")),
    ],
)
def test_a_check_that_ends_with_exit_0(action: str, expected: list[Severity]) -> None:
    assert verdicts(tracking(f"pidof web || {action}\nexit 0"), useless_scripts) == expected


def test_the_first_line_can_make_a_script_exit_at_an_error() -> None:
    assert verdicts(tracking("pidof web\nexit 0", first="#!/bin/sh -eu"), useless_scripts) == NOTHING


@pytest.mark.parametrize(
    ("search", "expected"),
    [
        ('"active (running)"', NOTHING),
        ("' active'", NOTHING),
        ("active | grep running", NOTHING),
        ("active | grep -v inactive", NOTHING),
        ("-q active", PROBLEM),
    ],
)
def test_a_search_for_active(search: str, expected: list[Severity]) -> None:
    assert verdicts(tracking(f"systemctl status web | grep {search}"), useless_scripts) == expected


@pytest.mark.parametrize(
    ("script", "options", "warns"),
    [
        (f"if ! pidof web; then\nweb\nsleep 2\npidof web || {STOP}\nfi", "interval 2", True),
        (f"if ! pidof web; then\nweb &\nsleep 2\nfi\npidof web || {STOP}", "interval 9\ntimeout 2", True),
        ("WAIT=1s\nsleep $WAIT; sleep 1.5\nkill $(cat /run/keepalived.pid)", "interval 2", True),
        (f"sleep 1\n{STOP}", "", True),
        (f"sleep 2\n{STOP}", "interval 2\ntimeout 6", False),
        (f"pidof web || {STOP}\nsleep 2", "", False),
        (f"if pidof web; then\nsleep 2\nelse\n{STOP}\nfi", "", False),
        (f"(sleep 2\n{STOP}) >/dev/null 2>&1 &", "", False),
        (f"# sleep 2\n{STOP}", "", False),
        ("pidof web || sleep 2\npidof web", "", False),
    ],
)
def test_a_check_that_times_out_before_it_stops_the_daemon(script: str, options: str, *, warns: bool) -> None:
    assert verdicts(tracking(script, options), long_sleeps) == [Severity.WARNING] * warns


@pytest.mark.parametrize(
    ("stderr", "expected"),
    [
        ("/check: 2: [[: not found", PROBLEM),
        ("/check: 2: [: 1: unexpected operator", PROBLEM),
        ("/check: line 2: killall: command not found", NOTICE),
        ("/check: line 2: [: -eq: unary operator expected", NOTICE),
        ("100   612  100   612    0     0   597k      0 --:--:-- --:--:--", NOTHING),
        ("mysql: [Warning] Using a password", NOTHING),
        ("", NOTHING),
    ],
)
def test_a_shell_error_of_a_succeeding_check(stderr: str, expected: list[Severity]) -> None:
    case = tracking("if [ $n == 0 ]; then exit 1; fi")
    assert verdicts(running(case, stderr=stderr), shell_errors) == expected
    assert verdicts(running(case, stderr=stderr, is_up=False), shell_errors) == NOTHING


@pytest.mark.parametrize(
    ("priority", "weight", "other", "expected"),
    [
        (150, 2, 102, PROBLEM),
        (101, 2, 102, NOTHING),
        (150, -50, 100, PROBLEM),
        (150, -51, 100, NOTHING),
        (150, 0, 100, NOTHING),
        (150, -51, 1, NOTHING),  # the other director is in maintenance
        (100, 2, 152, NOTICE),  # its weights are not known
        (100, 2, 103, NOTHING),
    ],
)
def test_weights_and_the_other_priority(priority: int, weight: int, other: int, expected: list[Severity]) -> None:
    case = tracking("pidof web", f"weight {weight}", f"priority {priority}")
    assert verdicts(running(case, other=other), small_weights) == expected


def test_a_finding_hides_the_password_in_a_url() -> None:
    (found,) = shell_errors(running(tracking("true"), stderr="/check: 2: http://u:SECRET@localhost/: not found"))
    assert "SECRET" not in found.message


def test_the_advised_weight_is_large_enough() -> None:
    (found,) = small_weights(running(tracking("pidof web", "weight 2", "priority 150"), other=102))
    assert "`weight -51`" in str(found.suggestion)


def test_a_backup_knows_the_priority_from_advertisements() -> None:
    seen = SeenPriority(address="192.0.2.2", highest=152, last=152, at=NOW)
    case = running(tracking("pidof web", "weight 2", "priority 100"), state="BACKUP", seen_priority=seen)
    assert verdicts(case, small_weights) == NOTICE


@pytest.mark.parametrize(("sleep", "expected"), [(1, NOTHING), (2, PROBLEM)])
def test_a_check_that_stops_the_daemon_needs_no_weight(sleep: int, expected: list[Severity]) -> None:
    case = tracking(f"pidof web || sleep {sleep}\npidof web || {STOP}", "interval 2\nweight 2", "priority 150")
    assert verdicts(running(case, other=102), small_weights) == expected


@pytest.mark.parametrize("comment", ["// the shared one", "//shared", "/* the shared one */", "\n// the shared one"])
def test_a_comment_in_the_style_of_c_is_one_notice(comment: str) -> None:
    assert verdicts(case_of(web(f"192.0.2.10/24 {comment}"), HOST), doctor._of_file) == NOTICE


def test_a_comment_that_removes_the_vip_is_a_problem() -> None:
    assert Severity.ERROR in verdicts(case_of(web("192.0.2.11/24\n192.0.2.10/24 // for dev"), HOST), doctor._of_file)


def inner(vip: str = "10.0.0.10/24") -> str:
    return web(vip).replace("web", "inner").replace("eth0", "eth1")


@pytest.mark.parametrize(
    ("conf", "expected"),
    [
        (web() + inner() + pool(), PROBLEM),
        (inner("10.0.0.10/32") + web() + pool(), PROBLEM),
        (web() + inner() + pool(vip="fwmark"), PROBLEM),
        (web("2001:db8::10/64") + inner("fe80::10/64") + pool(vip="2001:db8::10", server="fd00::5"), PROBLEM),
        (web() + inner() + pool("DR"), NOTICE),
        (web() + inner() + pool(server="192.0.2.21"), NOTICE),
        (web("192.0.2.10/24\n10.0.0.11/24 dev eth1") + inner() + pool(), NOTICE),
        (web() + inner() + pool() + "vrrp_sync_group g {\ngroup {\nweb\ninner\n}\n}\n", NOTHING),
    ],
    ids=["nat", "host-prefix", "mark", "link-local", "dr", "one-arm", "own-gateway", "group"],
)
def test_separate_instances_are_a_problem_if_a_nat_pool_needs_both(conf: str, expected: list[Severity]) -> None:
    eth1 = replace(ETH1, addresses=(*ETH1.addresses, ip_interface("fd00::1/64")))
    routes = {ip_address(server): Route(device="eth1") for server in ("10.0.0.5", "fd00::5")}
    host = replace(HOST, devices={**HOST.devices, "eth1": eth1}, routes=routes, sysctls={"net/ipv4/ip_forward": 1})
    assert verdicts(case_of(conf, host), gateways) == expected


def test_source_nat_needs_no_inner_instance() -> None:
    rules = read_iptables("*nat\n:POSTROUTING ACCEPT [0:0]\n-A POSTROUTING -o eth1 -j MASQUERADE\nCOMMIT\n", "ip")
    host = replace(HOST, routes={ip_address("10.0.0.5"): Route(device="eth1")}, sysctls={"net/ipv4/vs/conntrack": 1})
    conf = web() + inner() + pool()
    assert verdicts(case_of(conf, replace(host, firewall=Firewall(tuple(rules)))), gateways) == NOTHING
    assert verdicts(case_of(conf, replace(host, firewall=None)), gateways) == NOTICE


@pytest.mark.parametrize("answering", [0, 1, 2])
def test_only_answers_of_all_servers_contradict_a_finding(answering: int, monkeypatch: pytest.MonkeyPatch) -> None:
    servers = [ip_address("10.0.0.5"), ip_address("10.0.0.6")]
    monkeypatch.setattr(pool_traffic, "served_by", lambda case, wanted: wanted & set(servers[:answering]))
    assert clients_get_answers(servers)(case_of(web())) == (answering == len(servers))
    assert not clients_get_answers([])(case_of(web()))
