"""The rights that doctor and the log miss in a container or a confined service."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.process.confinement import Confinement
from pyvrrp.kernel.process.rights import NUMBERS
from pyvrrp.kernel.sysctl import LinuxSysctls, has_read_only_sysctls
from pyvrrp.model.scripts import Command, VrrpScript
from pyvrrp.supervision import configuration
from pyvrrp.tools.diagnosis.facts import Device, Host
from pyvrrp.tools.diagnosis.findings.finding import finding, set_sysctls
from pyvrrp.tools.diagnosis.host.rights import for_the_host, rights
from tests.unit.tools.diagnosis.helpers.examined import case_of, examine

CONTAINER = Confinement(lacking=frozenset(NUMBERS) - {"CAP_NET_ADMIN", "CAP_NET_RAW"}, has_read_only_sysctls=True)
ROUTERS = {"net/ipv6/conf/default/accept_ra": 1, "net/ipv6/conf/eth0/accept_ra": 1}


def file(more: str = "", definitions: str = "", vip: str = "192.0.2.10/24") -> str:
    instance = f"interface eth0\nvirtual_router_id 5\n{more}\nvirtual_ipaddress {{\n{vip}\n}}"
    return f"global_defs {{\n{definitions}\n}}\nvrrp_instance web {{\n{instance}\n}}\n"


def found(text: str, confinement: Confinement = CONTAINER, **facts) -> tuple[ConfigProblem, ...]:
    devices = {name: Device(name=name) for name in ("eth0", "eth1")}
    return examine(text, Host(devices=devices, confinement=lambda pid: confinement, **facts), [rights])


@pytest.mark.parametrize(
    ("text", "option", "severity"),
    [
        (file("notify /bin/true nobody"), "--cap-add SETUID --cap-add SETGID", Severity.WARNING),
        (file("notify /bin/true", "script_user nobody"), "--cap-add SETUID", Severity.WARNING),
        (file("", "startup_script /bin/true nobody"), "--cap-add SETUID", Severity.WARNING),
        (file("", "notify_fifo /run/fifo nobody"), "--cap-add CHOWN", Severity.WARNING),
        (file() + "net_namespace_ipvs other\n", "--cap-add SYS_ADMIN", Severity.WARNING),
        (file("keep_connections"), "--cap-add NET_BIND_SERVICE", Severity.WARNING),
        (file("", "vrrp_priority -5"), "--cap-add SYS_NICE", Severity.NOTICE),
        (file("", "vrrp_rt_priority 5"), "--cap-add SYS_NICE", Severity.NOTICE),
        (file("", "vrrp_no_swap"), "--cap-add IPC_LOCK", Severity.NOTICE),
    ],
)
def test_a_missing_capability_is_named_with_its_option(text: str, option: str, severity: Severity) -> None:
    (problem,) = found(text)
    assert option in problem.suggestion
    assert problem.severity is severity
    assert found(text, Confinement()) == ()


@pytest.mark.parametrize("text", [file(), file("use_vmac"), file("notify /bin/true root"), file("", "vrrp_priority 5")])
def test_rights_that_the_file_does_not_need_are_not_demanded(text: str) -> None:
    assert found(text) == ()


def test_the_rights_of_a_user_say_nothing_about_the_daemon() -> None:
    nothing = Confinement(lacking=frozenset(NUMBERS))
    assert "--cap-add NET_ADMIN --cap-add NET_RAW" in found(file(), nothing)[0].suggestion
    assert found(file(), nothing, is_root=False) == ()


def test_a_user_namespace_needs_a_higher_limit() -> None:
    text, lxc = file("", "vrrp_rt_priority 5"), CONTAINER._replace(is_in_user_namespace=True)
    assert "lxc.prlimit" in found(text, lxc)[0].suggestion
    assert found(text, lxc._replace(raised_limits=frozenset({"realtime priority"}))) == ()


def test_the_command_for_rp_filter_keeps_the_filter_of_other_devices() -> None:
    path = "net/ipv4/conf/{}/rp_filter".format
    sysctls = {path("all"): 1, path("default"): 0, path("eth0"): 0, path("eth1"): 2}
    (problem,) = found(file("use_vmac"), sysctls=sysctls)
    assert problem.command == set_sysctls((path("default"), 1), (path("eth0"), 1), (path("all"), 0))
    assert found(file("use_vmac", vip="fe80::10/64"), sysctls=sysctls) == ()
    assert found(file("use_vmac"), Confinement(), sysctls=sysctls) == ()
    assert found(file("use_vmac\nvmac_xmit_base"), sysctls=sysctls) == ()


def test_router_advertisements_are_a_problem_when_a_vmac_has_got_one() -> None:
    (notice,) = found(file("use_vmac"), sysctls=ROUTERS)
    assert notice.severity is Severity.NOTICE
    assert "default.accept_ra=0 net.ipv6.conf.eth0.accept_ra=1" in notice.command
    (problem,) = found(file("use_vmac"), sysctls=ROUTERS, advertised_defaults=frozenset({"vrrp.5"}))
    assert problem.severity is Severity.WARNING
    assert found(file("use_vmac"), sysctls=ROUTERS | {"net/ipv6/conf/default/forwarding": 1}) == ()


def test_only_a_vmac_with_ipv6_needs_it_on_new_devices() -> None:
    sysctls = {"net/ipv6/conf/default/disable_ipv6": 1}
    (problem,) = found(file("use_vmac", vip="fe80::10/64"), sysctls=sysctls)
    assert "default.disable_ipv6=0" in problem.command
    assert found(file("use_vmac"), sysctls=sysctls) == ()


@pytest.mark.parametrize("error", [OSError, ValueError, MemoryError])
def test_a_failed_check_of_the_rights_aborts_no_reload(error: type[Exception], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(LinuxSysctls, "devices", Mock(side_effect=error))
    [(_, text)] = configuration.missing_right_lines(case_of(file()).config)
    assert "cannot be checked" in text


@pytest.mark.parametrize(
    ("command", "is_named"), [("killall -0 nginx", True), ("pidof x", True), ("docker ps -q", False)]
)
def test_a_container_with_all_rights_logs_that_it_sees_no_process(
    command: str, is_named: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyvrrp.supervision.missing_rights.read_confinement", Confinement)
    monkeypatch.setattr("pyvrrp.kernel.process.process_namespaces.sees_only_own_container", lambda: True)
    script = VrrpScript(name="web", script=Command(tuple(command.split())))
    lines = configuration.missing_right_lines(replace(case_of(file()).config, vrrp_scripts=(script,)))
    assert any("--pid host" in text for _, text in lines) == is_named


def test_in_a_container_sysctls_are_for_the_host() -> None:
    findings = [finding("forwarding", "", "", command) for command in ("sysctl -w a=1", "pyvrrp reload")]
    marked = for_the_host(case_of(file(), Host(confinement=lambda pid: CONTAINER)), findings)
    assert [problem.machine for problem in marked] == ["the host of this container", ""]
    assert for_the_host(case_of(file(), Host(confinement=lambda pid: Confinement())), findings) == findings


@pytest.mark.parametrize(
    ("mounts", "is_read_only"),
    [
        (["/proc rw"], False),
        (["/proc rw", "/proc/sys ro"], True),
        (["/proc rw", "/proc/sys ro", "/proc/sys/net rw"], False),
        (["/proc rw", "/proc/sys/net rw", "/proc/sys ro"], False),  # LXC moves the first one into the second
        (["/proc rw", "/proc/sys ro", "/proc rw"], False),
    ],
)
def test_the_mount_of_the_network_settings_counts(mounts: list[str], is_read_only: bool) -> None:
    text = "".join(f"proc {mount.replace(' ', ' proc ')},nosuid 0 0\n" for mount in mounts)
    assert has_read_only_sysctls(text) is is_read_only
