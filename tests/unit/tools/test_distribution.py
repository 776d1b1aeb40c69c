"""Messages name the commands and packages of the system that they run on."""

from __future__ import annotations

import os
import platform
import runpy
import sys
from types import SimpleNamespace

import pytest

from pyvrrp.tools import distribution
from pyvrrp.tools.diagnosis.facts import Host, Module
from pyvrrp.tools.diagnosis.findings.finding import missing_module

ROCKY = {"ID": "rocky", "ID_LIKE": "rhel centos fedora"}
UBUNTU = {"ID": "ubuntu", "ID_LIKE": "debian"}


def run_on(monkeypatch: pytest.MonkeyPatch, release: dict[str, str]) -> None:
    monkeypatch.setattr(platform, "freedesktop_os_release", lambda: release)


@pytest.mark.parametrize(
    ("release", "command"),
    [
        (ROCKY, "dnf install nftables"),
        (UBUNTU, "apt-get install nftables"),
        ({"ID": "raspbian", "ID_LIKE": "debian"}, "apt-get install nftables"),
        ({"ID": "alpine"}, "apk add nftables"),
        ({"ID": "linux"}, ""),
    ],
)
def test_the_command_that_installs(release: dict[str, str], command: str, monkeypatch: pytest.MonkeyPatch) -> None:
    run_on(monkeypatch, release)
    assert distribution.this_distribution().install("nftables") == command


@pytest.mark.parametrize(
    ("release", "fix"),
    [
        (ROCKY, f"dnf install kernel-modules-extra-{os.uname().release}"),
        ({"ID": "debian"}, "full kernel package"),
    ],
)
def test_doctor_names_the_package_of_a_module(
    release: dict[str, str], fix: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    run_on(monkeypatch, release)
    (found,) = missing_module("vmac", "macvlan", Host(modules={"macvlan": Module.ABSENT}), "no device")
    assert fix in str(found.suggestion)


@pytest.mark.parametrize(
    ("kernel", "fix"),
    [
        ("5.15.0-25-generic", "apt-get install linux-modules-extra-5.15.0-25-generic"),
        ("6.8.0-90-generic", "apt-get install linux-modules-extra-6.8.0-90-generic"),
        ("6.14.0-1009-aws", "apt-get install linux-modules-extra-6.14.0-1009-aws"),
        ("6.15.0-4-generic", "full kernel package"),
        ("7.0.0-14-generic", "full kernel package"),
    ],
)
def test_only_older_kernels_of_ubuntu_have_extra_modules(
    kernel: str, fix: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    run_on(monkeypatch, UBUNTU)
    monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(release=kernel))
    assert fix in runpy.run_path(distribution.__file__)["module_hint"]()


def test_rhel_has_no_single_place_for_network_settings(monkeypatch: pytest.MonkeyPatch) -> None:
    run_on(monkeypatch, ROCKY)
    assert distribution.this_distribution().network_settings == "", "RHEL 10 has no network-scripts"


def test_a_python_package_is_installed_for_this_python(monkeypatch: pytest.MonkeyPatch) -> None:
    assert sys.executable in distribution.install_python_package("scapy")
    monkeypatch.setattr(sys, "prefix", "/usr")
    monkeypatch.setattr(sys, "base_prefix", "/usr")
    run_on(monkeypatch, UBUNTU)
    assert distribution.install_python_package("scapy") == "apt-get install python3-scapy"
    run_on(monkeypatch, ROCKY)
    assert distribution.install_python_package("scapy") == f"{sys.executable} -m pip install scapy"
