"""The timeline of two directors shows the time in which clients were refused."""

from __future__ import annotations

import json
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.kernel.helpers.traffic_bed import VIP, TrafficBed, private, server, virtual
from tests.topology.helpers.daemons import pyvrrp
from tests.topology.helpers.lab import instance

pytestmark = [pytest.mark.uml, pytest.mark.root, pytest.mark.release]


def test_an_outage_through_a_restart_and_a_failover(tmp_path: Path) -> None:
    pool = virtual(server("rs1", more="TCP_CHECK {\n}"))
    with closing(TrafficBed(tmp_path, directors=2)) as bed:
        for name, priority in (("d1", 150), ("d2", 100)):
            bed.start(
                instance(priority=priority, interval=2, vips=(f"{VIP}/24",), more="keep_connections") + pool, name
            )
            bed.until(lambda: bed.directors["d1"].holds(VIP), what="d1 is master")
        bed.until(lambda: "copied from" in bed.daemons["d2"].log(), what="the directors are connected")

        def run(name: str, *words: str) -> str:
            return pyvrrp(*words, "--socket", bed.daemons[name].socket).stdout

        def outages(name: str) -> list[dict[str, Any]]:
            rows = map(json.loads, run(name, "events", "--timeline", "--json").splitlines())
            return [outage for row in rows for outage in row["outages"]]

        run("d2", "drain", "--force", private("rs1"))
        bed.until(lambda: "has no server for new clients" in run("d2", "events"), what="only the backup has no server")
        assert outages("d2") == []
        run("d2", "undrain", private("rs1"))

        bed.answers.die("rs1", "inet")
        bed.until(lambda: outages("d1"), what="the master shows the outage")
        with pytest.raises(ConnectionRefusedError):
            bed.connect()
        run("d1", "restart")
        run("d1", "failover", "--force")
        bed.until(lambda: bed.directors["d2"].holds(VIP), what="d2 is master")
        bed.answers.serve(bed.servers["rs1"], "inet")

        def is_over(name: str) -> bool:
            text = run(name, "events", "--timeline")
            return "80 served nobody" in text and [len(outage["directors"]) for outage in outages(name)] == [2]

        bed.until(lambda: is_over("d1") and is_over("d2"), what="both show one outage on two masters")
