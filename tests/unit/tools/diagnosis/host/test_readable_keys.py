"""doctor reports a key of auth_hmac, or the token of a cloud, that all users can read."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from pyvrrp.config import load
from pyvrrp.config.expand import expand
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.config_files import Files
from pyvrrp.supervision.configuration import read_key_files
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.configuration.failover import cloud_settings
from pyvrrp.tools.diagnosis.facts import Host
from pyvrrp.tools.diagnosis.findings.finding import with_command
from pyvrrp.tools.diagnosis.host.readable_keys import with_readable_keys
from tests.markers import leaks, secret

INSTANCE = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\n%s\nvirtual_ipaddress {\n192.0.2.10/24\n}\n}\n"
SIGNED = INSTANCE % "auth_hmac {\nkey 1 %s\nactive_key 1\n}"
CLOUD = INSTANCE.replace("192.0.2.10/24", "8.8.8.8/32") % "unicast_peer {\n10.0.0.2\n}\ncloud hetzner FOLDER/other"
HEX = "hex:" + secret().encode().hex().upper()


@pytest.fixture
def folder() -> Iterator[Path]:
    """All users may enter it, unlike `tmp_path`."""
    with TemporaryDirectory(dir="/tmp") as name:
        Path(name).chmod(0o755)
        yield Path(name)


def examine(folder: Path) -> list[ConfigProblem]:
    source = expand(str(folder / "main"), Files(), "director", {})
    loaded = read_key_files(load(source))
    case = Case(source.name, loaded, Host(read_key=read_key), source)
    return list(with_readable_keys(case, (*loaded.problems, *map(with_command, cloud_settings(case)))))


def read_key(path: str) -> tuple[str, bool]:
    return Path(path).read_text(), bool(Path(path).stat().st_mode & 0o044)


def write(folder: Path, **texts: str) -> None:
    for name, text in texts.items():
        (folder / name).write_text(text.replace("FOLDER", str(folder)))
        (folder / name).chmod(0o644)


@pytest.mark.parametrize(
    ("texts", "readable"),
    [
        ({"main": SIGNED % HEX}, "main"),
        ({"main": SIGNED % secret()}, "main"),
        ({"main": "include other\n", "other": SIGNED % HEX}, "other"),
        ({"main": "include other\n" + SIGNED % "$KEY", "other": f"$KEY={HEX}\n"}, "other"),
        ({"main": SIGNED % "file:FOLDER/other", "other": secret() + "\n"}, "other"),
        ({"main": CLOUD, "other": secret() + "\n"}, "other"),
    ],
)
def test_the_file_with_the_key_is_a_problem_that_its_command_cures(
    folder: Path, texts: dict[str, str], readable: str
) -> None:
    write(folder, **texts)
    (problem,) = examine(folder)
    assert (problem.check, problem.severity, problem.minor) == ("readable-key", Severity.WARNING, False)
    assert problem.message.endswith(f" {folder / readable}")
    assert leaks({"finding": repr(problem)}) == {}
    subprocess.run(["sh", "-c", problem.command], check=True)
    assert examine(folder) == []


def test_a_closed_folder_protects_the_key(folder: Path) -> None:
    write(folder, main=SIGNED % HEX)
    folder.chmod(0o700)
    assert examine(folder) == []


def test_a_readable_auth_pass_is_no_problem(folder: Path) -> None:
    write(folder, main=INSTANCE % "authentication {\nauth_type PASS\nauth_pass example\n}")
    assert examine(folder) == []


def test_a_token_that_only_its_group_can_read_is_no_problem(folder: Path) -> None:
    write(folder, main=CLOUD, other=secret())
    (folder / "other").chmod(0o640)
    assert [problem.minor for problem in examine(folder)] == [True]
