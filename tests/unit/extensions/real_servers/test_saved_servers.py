"""`pyvrrp server --save`: what people wrote into the same file stays as it is."""

from __future__ import annotations

import os
from pathlib import Path
from unittest.mock import Mock

import pytest

from pyvrrp.observe.control import BadRequestError
from tests.unit.daemon.commands.helpers.running import SERVICE, Running

HTTP = "[192.0.2.10]:tcp:80"


HAND_WRITTEN = f"""# edited by hand: a server in quotes, and a service of its own
server_changes {{
\t"10.0.0.2:80"   weight 5 {HTTP}   # the new machine
\t10.0.0.7:80 weight 1 [192.0.2.99]:tcp:80
}}

{SERVICE.format(port=443)}# caf\xe9"""


@pytest.mark.parametrize("ending", ["\n", "\r\n"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "latin-1"])
def test_only_the_line_of_the_server_changes(tmp_path: Path, encoding: str, ending: str) -> None:
    before = HAND_WRITTEN.replace("\n", ending).encode(encoding)
    running = Running(tmp_path, before)
    running.saved.chmod(0o640)
    running.command("weight", "10.0.0.2:80", 7)
    after = before.replace(b'"10.0.0.2:80"   weight 5', b"10.0.0.2:80 weight 7")
    assert running.saved.read_bytes() == after
    running.command("add", "10.0.0.3:80", 2)
    running.command("remove", "10.0.0.1:80")
    last = f"\t10.0.0.7:80 weight 1 [192.0.2.99]:tcp:80{ending}"
    added = f"\t10.0.0.3:80 weight 2 {HTTP}{ending}\t10.0.0.1:80 removed {HTTP}{ending}"
    assert running.saved.read_bytes() == after.replace(last.encode(), (last + added).encode())
    assert running.saved.stat().st_mode & 0o777 == 0o640
    again = running.read_new()[0].config
    assert running.weights(again) == running.weights(running.config) == {"10.0.0.2:80": 7, "10.0.0.3:80": 2}
    assert len(again.virtual_servers) == 2


@pytest.mark.parametrize(
    "before",
    [None, b"", b"# a note", b"server_changes {\n}\n", f"server_changes {{ 10.0.0.1:80 weight 2 {HTTP} }}".encode()],
)
def test_a_block_is_added_where_no_line_can_be(tmp_path: Path, before: bytes | None) -> None:
    running = Running(tmp_path, before)
    running.command("add", "10.0.0.2:80", 4)
    running.command("weight", "10.0.0.1:80", 9)
    assert running.saved.read_bytes().startswith((before or b"# Written by")[:12])
    assert running.weights(running.read_new()[0].config) == {"10.0.0.1:80": 9, "10.0.0.2:80": 4}


def test_the_file_of_a_released_version(tmp_path: Path) -> None:
    """It has all weights before all removals."""
    before = f"""# Written by `pyvrrp server` with --save. The configuration includes it: include pyvrrp-servers.conf
server_changes {{
    10.0.0.2:80 weight 2 {HTTP}
    10.0.0.1:80 removed {HTTP}
}}
""".encode()
    running = Running(tmp_path, before)
    assert running.weights(running.config) == {"10.0.0.2:80": 2}
    running.command("add", "10.0.0.1:80", 1)
    running.command("remove", "10.0.0.2:80")
    assert running.saved.read_bytes() == before.replace(b"2:80 weight 2", b"2:80 removed").replace(
        b"1:80 removed", b"1:80 weight 1"
    )


@pytest.mark.parametrize(
    ("before", "include", "message"),
    [
        (f"server_changes {{\n${{TEN}}.1:80 weight 2 {HTTP}\n}}\n".encode(), "", "pyvrrp-servers.conf:2 has a setting"),
        (b"", f"server_changes {{\n10.0.0.1:80 weight 2 {HTTP}\n}}\n", "keepalived.conf:12 has a setting"),
        ("# Müller\n".encode("utf-16"), "", "it is saved as UTF-16"),
        (b"# one\r# two\r", "", "its lines end with a carriage return"),
        (b"virtual_server {\n", "", "a reload would be refused"),
    ],
)
def test_a_line_in_the_way_is_named(tmp_path: Path, before: bytes, include: str, message: str) -> None:
    running = Running(tmp_path, before, include=f"include pyvrrp-servers.conf\n{include}")
    weights = running.weights(running.config)
    with pytest.raises(BadRequestError, match=message):
        running.command("weight", "10.0.0.1:80", 8)
    assert (running.saved.read_bytes(), running.weights(running.config)) == (before, weights)


def test_a_link_stays(tmp_path: Path) -> None:
    (tmp_path / "managed").mkdir()
    target = tmp_path / "managed" / "servers"
    target.write_text("# managed\n")
    os.symlink(target, tmp_path / "pyvrrp-servers.conf")
    running = Running(tmp_path, None)
    running.command("weight", "10.0.0.1:80", 8)
    assert running.saved.is_symlink()
    assert target.read_text() == f"# managed\nserver_changes {{\n    10.0.0.1:80 weight 8 {HTTP}\n}}\n"


def test_a_refusal_after_the_rename_leaves_no_line(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    running = Running(tmp_path, b"# managed\n")
    monkeypatch.setattr(os, "chown", Mock(side_effect=PermissionError(1, "Operation not permitted")))
    with pytest.raises(BadRequestError, match="nothing was changed"):
        running.command("weight", "10.0.0.1:80", 8)
    assert running.saved.read_bytes() == b"# managed\n"
