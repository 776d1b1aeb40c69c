"""Names of routing tables and others from the files of iproute2."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.config import expand, load
from pyvrrp.config.load import ReloadCache
from pyvrrp.config.routing.names import TABLES, Names
from pyvrrp.kernel.config_files import expand_pattern
from tests.unit.config.helpers.files import MAIN, MemoryFiles, loaded

ROUTE = "static_routes {\n10.9.0.0/16 dev eth0 no_track %s\n}\n"
INSTANCE = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\n%s\nvirtual_ipaddress {\n10.0.0.1\n}\n}\n"
USES = {
    "rt_tables": ROUTE % "table mine",
    "rt_protos": ROUTE % "protocol mine",
    "rt_scopes": ROUTE % "scope mine",
    "rt_realms": ROUTE % "realms mine",
    "rt_dsfield": ROUTE % "tos mine",
    "group": INSTANCE % "use_vmac group mine",
}


@pytest.mark.parametrize("file", USES)
@pytest.mark.parametrize("suffix", ["", ".d/a.conf"])
@pytest.mark.parametrize("directory", ["/etc/iproute2", "/usr/share/iproute2"])
def test_a_name_means_its_number(directory: str, suffix: str, file: str) -> None:
    files = MemoryFiles({MAIN: USES[file], f"{directory}/{file}{suffix}": "200 mine\n"})
    found = load(expand(MAIN, files, "host", {}))
    assert found.problems == ()
    assert found.config == loaded(USES[file].replace("mine", "200")).config


def test_which_file_takes_precedence() -> None:
    files = MemoryFiles(
        {
            "/etc/iproute2/rt_tables": "1 twice\n",
            "/etc/iproute2/rt_tables.d/a.conf": "2 twice\n",
            "/usr/share/iproute2/rt_tables.d/a.conf": "3 hidden\n",
            "/etc/iproute2/rt_tables.d/b.conf.old": "4 old\n",
        }
    )
    names = Names(files.read, files.glob)
    assert [names.number(TABLES, name) for name in ("twice", "hidden", "old")] == [1, None, None]


@pytest.mark.parametrize("mode", [0o644, 0o755])
def test_a_reload_of_the_same_configuration_reads_new_names(tmp_path: Path, mode: int) -> None:
    conf, drop_in, cache = tmp_path / "k.conf", tmp_path / "[a]/rt_tables.d/a.conf", ReloadCache()
    conf.write_text(f"global_defs {{\niproute_etc_dir {tmp_path}/[a]\n}}\n{USES['rt_tables']}")
    assert not load(expand_pattern(str(conf), None), cache).config.static_routes
    drop_in.parent.mkdir(parents=True)
    for number in (7, 8):
        drop_in.write_text(f"{number} mine\n")
        drop_in.chmod(mode)
        found = load(expand_pattern(str(conf), None), cache)
        assert [route.table for route in found.config.static_routes] == [number]
        assert load(expand_pattern(str(conf), None), cache) is found
