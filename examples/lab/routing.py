"""The routing daemons of the lab: BIRD or FRR, with the files in examples/ecmp."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from ecmp_topology import DIRECTORS, FILES
from topology import private_files

_AFTER_ZEBRA = ("sh", "-c", 'until [ -S /run/frr/zserv.api ]; do sleep 0.1; done; exec "$@"', "sh")
"""If bgpd starts before zebra, it connects 10 s later, and the neighbours that it has by then get no BFD session."""
DAEMONS = {
    "bird": (("bird", "-f", "-c", "/run/bird/bird.conf"),),
    "frr": (
        ("/usr/lib/frr/zebra", "-A", "127.0.0.1"),
        (*_AFTER_ZEBRA, "/usr/lib/frr/bgpd", "-A", "127.0.0.1"),
        (*_AFTER_ZEBRA, "/usr/lib/frr/bfdd", "-A", "127.0.0.1"),
    ),
}
AFTER = {
    "bird": (),
    "frr": ("sh", "-c", 'until [ "$(vtysh -c "show daemons" | wc -w)" = 3 ]; do sleep 0.2; done; vtysh -b'),
}
"""A command that configures the running daemons."""
EXAMPLE = DIRECTORS["director1"]
"""The director whose address is in the files."""


def prepare(kind: str, host: str, *, patient: bool) -> None:
    """Give the host a configuration and directories of its own.

    With `patient`, a silent neighbour counts as dead after a minute instead of a second, because a busy machine can
    stop the whole lab for some seconds.
    """
    role = "director" if host in DIRECTORS else "router"
    own = Path(private_files(host))
    shutil.rmtree(own, ignore_errors=True)
    if kind == "bird":
        places = {"run/bird": {"bird.conf": "bird/{}.conf"}}
    else:
        places = {"run/frr": {}, "etc/frr": {"frr.conf": "frr/{}.conf"}}
    for place, files in places.items():
        (own / place).mkdir(parents=True)
        os.makedirs(f"/{place}", exist_ok=True)
        for name, source in files.items():
            text = (FILES / source.format(role)).read_text()
            text = text.replace(EXAMPLE, DIRECTORS.get(host, EXAMPLE))
            (own / place / name).write_text(text.replace("multiplier 3", "multiplier 200") if patient else text)
        if kind == "frr":
            for path in (own / place, *(own / place).iterdir()):
                shutil.chown(path, "frr", "frr")
