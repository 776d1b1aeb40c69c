"""Logs, dump files, status, recordings and core files of a running daemon contain no password or key."""

from __future__ import annotations

import base64
import contextlib
import os
import signal
from pathlib import Path

import pytest

from pyvrrp.daemon.signals import signal_number
from tests.topology.daemons import OURS, pyvrrp
from tests.topology.lab import Lab, instance
from tests.waiting import until

pytestmark = pytest.mark.root

PASSWORDS = ("s3cr3tXY", "k" * 20 + "S3cretHmacKey", "tlsS3cret", "urlS3cret", "miscS3cret", "trackS3cret")
PASSWORD, KEY, TLS, URL, MISC, TRACK = PASSWORDS
FORMS = {
    form
    for text in (word.encode() for word in PASSWORDS)
    for form in (text, text.hex().encode(), base64.b64encode(text)[:-4])
}


def configuration(directory: Path) -> str:
    hmac = f'auth_hmac {{\n key 1 "{KEY}"\n active_key 1\n }}'
    return (
        f"""global_defs {{
    state_dump_file {directory}/state.data
    stats_dump_file {directory}/statistics.data
    json_dump_file {directory}/state.json
    script_user root
}}
SSL {{
    password {TLS}
}}
vrrp_script check {{
    script "/bin/false http://user:{TRACK}@192.0.2.1/"
    interval 1
    weight -5
}}
virtual_server 192.0.2.50 80 {{
    delay_loop 1
    protocol TCP
    real_server 192.0.2.1 81 {{
        HTTP_GET {{
            url {{
                path http://monitor:{URL}@192.0.2.1/status
            }}
            connect_timeout 1
            retry 0
        }}
        MISC_CHECK {{
            misc_path "/bin/false http://user:{MISC}@192.0.2.1/"
        }}
        SSL_GET {{
            url {{
                path /
            }}
            connect_timeout 1
        }}
    }}
}}
"""
        + instance(version=2, interval=1, password=PASSWORD, more="track_script {\n check\n }")
        + instance("VI_2", vrid=52, vips=("192.0.2.102/24",), more=hmac)
    )


def test_secrets_stay_in_the_configuration(lab: Lab, tmp_path: Path, state_directory: Path) -> None:
    output = tmp_path / "output"
    output.mkdir()
    lab.start("d1", OURS, configuration(output), flags=("-d", "--record", str(output / "recording")))
    daemon = lab.daemons["d1"]
    lab.until(lambda: len(lab.hosts["d1"].addresses()) >= 3, what="d1 is master")
    lab.until_started("d1")
    lab.until(lambda: "Misc check" in daemon.log(), what="a check has failed")
    for name, file in (("DATA", "state.data"), ("STATS", "statistics.data"), ("JSON", "state.json")):
        number = signal_number(name)
        assert number is not None
        os.kill(daemon.pid, number)
        until((output / file).exists, f"{file} is written")
    lab.until(lambda: any(file.stat().st_size for file in state_directory.glob("*/events-*.jsonl")), what="events")
    socket = f"/run/pyvrrp/{daemon.pid}.sock"
    for command in (("show",), ("show", "--json"), ("show", "VI_1"), ("events",), ("config", str(daemon.conf))):
        result = pyvrrp(*command, *([] if command[0] == "config" else ["--socket", socket]))
        assert result.stdout, result.stderr
        (output / "-".join(command).replace("/", "_")).write_text(result.stdout + result.stderr)
    for process in lab.hosts["d1"].processes():
        with contextlib.suppress(OSError):  # the process of a check has ended
            if b"pyvrrp" in (command := Path(f"/proc/{process}/cmdline").read_bytes()):
                (output / f"{process}.command").write_bytes(command + Path(f"/proc/{process}/environ").read_bytes())
    daemon.process.send_signal(signal.SIGTERM)
    daemon.process.wait(60)
    (output / "log").write_text(daemon.log())

    files = [*output.iterdir(), *state_directory.glob("*/*")]
    assert len(files) > 12
    leaks = {(file.name, form) for file in files for form in FORMS if form in file.read_bytes()}
    assert leaks == set()
