"""The configuration files of dnsmasq say when it binds its addresses."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from pyvrrp.site.program_settings import binding, read_settings
from pyvrrp.site.programs import Binding
from tests.unit.observe.helpers.listeners import program

ONCE, DYNAMIC = "bind-interfaces\n", "bind-dynamic\n"


@pytest.mark.parametrize(
    ("arguments", "files", "expected"),
    [
        ("-C @/a --bind-interfaces", {}, Binding.ONCE),
        ("-C @/a -z", {}, Binding.ONCE),
        ("-C @/a --bind-dynamic", {}, Binding.DYNAMIC),
        ("-C @/a", {"a": ONCE}, Binding.ONCE),
        ("-C@/a", {"a": f"#{DYNAMIC}  {ONCE}"}, Binding.ONCE),
        ("--conf-file=@/a", {"a": DYNAMIC}, Binding.DYNAMIC),
        ("--conf-file @/a", {"a": "conf-file=@/a\nconf-file = @/b\n", "b": ONCE}, Binding.ONCE),
        ("-C @/a", {"a": "conf-dir=@/d/,*.conf\n", "d/x.conf": ONCE, "d/y": DYNAMIC}, Binding.ONCE),
        ("-C @/a -7 @/d,.old", {"d/x": ONCE, "d/x.old": DYNAMIC, "d/x~": DYNAMIC, "d/.x": DYNAMIC}, Binding.ONCE),
        ("-C @/a", {"a": f"# {ONCE}", "b": ONCE}, Binding.UNKNOWN),
        ("-C @/missing --conf-dir=@/missing", {}, Binding.UNKNOWN),
    ],
)
def test_dnsmasq(arguments: str, files: dict[str, str], expected: Binding, tmp_path: Path) -> None:
    (tmp_path / "d").mkdir()
    for name, text in files.items():
        (tmp_path / name).write_text(text.replace("@", str(tmp_path)))
    processes = [program("dnsmasq", *(word.replace("@", str(tmp_path)) for word in arguments.split()))]
    assert binding("dnsmasq", processes, read_settings("dnsmasq", processes)) is expected


def test_only_regular_files_are_read(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "fifo")
    assert not any(read_settings("dnsmasq", [program("dnsmasq", "-C", f"{tmp_path}/fifo")]).values())
